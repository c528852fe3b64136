"""What one seed's world is like: drawn from the seed, printable, and changeable by hand.

Swarm testing: each seed draws which classes of faults are on at all, because a mixture of
everything hides what a few of them together would show.
"""

import random
from dataclasses import dataclass, fields, replace
from typing import Any

from racos.core.engine import ENGINES, LANES, data_fragments_max
from racos.node.integrity.comparison import Comparing
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.checkpoint import Flushes
from racos.node.log.cleaner import Space
from racos.node.ports import Options as NodeOptions
from racos.node.requests.batcher import Limits

FAR_NODE = 1

type Setting = int | float | str | tuple[str, ...]

FAULTS = (
    "loss",  # frames vanish, connections stay
    "duplicate",  # frames come twice
    "reorder",  # frames overtake each other
    "partition",  # groups cannot hear each other, either way
    "one_way",  # one direction of some links is dead
    "clog",  # a link delivers nothing for a while, then everything
    "reset",  # connections break and come back
    "power",  # a node loses power: what was not synced is lost, torn or reordered
    "kill",  # a process dies: its disk's cache survives
    "power_all",  # all nodes lose power at one moment
    "storm",  # nodes are killed again before they caught up
    "slow_disk",  # one node's syncs take long
    "hang",  # one sync takes up to some seconds, while its node goes on answering
    "sync_error",  # a sync fails: the node must die
    "pause",  # SIGSTOP for a while
    "rate",  # clocks run at half to double speed
    "adversary",  # the network tries to split votes
    "rot",  # bits of synced fragments flip, on f nodes at most
    "decay",  # with rot, on the same nodes: of any synced byte of the log; sectors go bad
    "shortage",  # of memory: for a while nothing can be read from the log, on any number of nodes
    "io_error",  # likewise, with the error of a bad sector
    "wipe",  # a node dies and its disk is empty when it starts again, on f nodes at a time
    "damage",  # likewise, but a bit of what it synced has flipped: it puts all of that aside
    "full",  # the disks of some nodes have next to no space left for a while
    "replace",  # a member is removed, dead or not, and one with an empty disk put in its place
    "grow",  # members come and go, and with them the number of those with a vote
    "away",  # one node after the other is dead for so long that it takes the state of another
    "narrow",  # links carry so little for a while that frames queue up, and take many ticks each
    "differ",  # the state of one node at a time goes wrong behind its back
)
# Drawn apart: see `_timed`, `_lossy`, `_replacing`, `_filled`, `_narrowed` and `_served`.
_GROWING = 0.05  # of the seeds
_DIFFERING = 0.1  # of those that are fit for it
_APART = (
    "rot",
    "decay",
    "shortage",
    "io_error",
    "wipe",
    "damage",
    "replace",
    "full",
    "away",
    "grow",
    "narrow",
    "hang",
    "differ",
)


@dataclass(frozen=True, slots=True)
class Options:
    """Times in virtual seconds, sizes in bytes."""

    seed: int
    engine: str = LANES
    nodes: int = 3
    faults_max: int = 1  # f
    data: int = 2  # k
    seconds: float = 4.0  # of the phase in which anything may fail
    calls: int = 1000  # the phase ends earlier after so many
    messages: int = 10_000  # or after so many delivered messages: more of the same teach little
    faults: tuple[str, ...] = ()
    fault_every: float = 0.5  # mean time between two faults of one class
    clients: int = 5
    watchers: int = 3
    holders: int = 0  # clients that grant leases, keep them alive, attach keys, revoke, abandon
    ttl: int = 1  # of their leases, in seconds: from 1 to this
    controllers: int = 0  # clients that use the store as Kubernetes does
    compact_seconds: float = 2.0  # from one of their compactions to the next
    archivists: int = 0  # clients that take backups and lists, slowly
    think: float = 0.02  # mean pause of a client between two operations
    keys: int = 8
    reads: float = 0.4  # share of operations
    readers: int = 0  # of the clients, those that only read
    bursts: float = 0.0  # share of writes: a put that comes with those of all clients that are idle
    deadline: float = 0.0  # after which clients give a write up, as its node knows; 0: none
    batch: int = 1000  # commands
    swaps: float = 0.0  # share of transactions that are a compare-and-swap and nothing else
    orders: float = 0.0  # share of writes whose guard asks if values are greater or less than one
    users: int = 0  # besides root; 0: nobody is asked who they are
    large: float = 0.2  # share of values above the inline limit
    large_bytes: int = 4000
    inline_limit: int = 256
    compactions: float = 0.02  # share of operations
    defrag_every: float = 0.0  # mean time between two defragmentations; 0: there are none
    no_space_every: float = 0.0  # likewise, between two switches of the alarm NOSPACE
    delay: float = 0.0005  # mean of one message
    far: float = 0.0  # so much longer take messages from and to the node n1
    sync: float = 0.001  # mean of one sync
    turn: float = 0.0001  # from an input to the turn that handles it and all that came meanwhile
    timer: float = 0.02  # from one timer's turn to the next, by the node's own clock
    loss: float = 0.05
    duplicate: float = 0.05
    segment_bytes: int = 1 << 20
    history_bytes: int = 1 << 20  # of the log, kept for nodes that are away
    grace_seconds: float = 2.0  # in which values that nobody refers to are still served
    rounds_max: int = 64  # W
    suspect_after: float = 0.25
    drift: float = 0.0  # of clocks, for which read leases allow; 0: there are none
    runaway: float = 1.0  # times that drift is how far clocks really run off: above 1, reads err
    lane_off_after: float = 5.0  # longer than most runs: no lane is switched off
    lane_off_after_break: float = 5.0  # of its connection; likewise
    earlier: int = 0  # so many nodes say that their version knows no lost vetoes
    scrub_pause: float = 600.0  # from one scrub to the next: longer than any run, so there is one
    scrub_rate: int = 8 << 20  # bytes per second
    compare_every: float = 2.0  # from one word about its state to a node's next
    request_seconds: float = 1.5
    flush_seconds: float = 30.0  # from one flush of the index to the next
    indexes: int = 0  # nodes with the real index; the others have a shelf in memory
    cache_bytes: int = 256 << 10  # of values in a node's memory
    part_bytes: int = 512 << 10  # of a state on its way to another node
    cold: int = 0  # 1: at the heal the power of all fails, so the quorum has nothing but its disks
    late_notes: float = 1.0  # times as long as usual does a log not hear what was decided
    live_within: float = 12.0  # after the heal everything must be settled in this time

    def on(self, fault: str) -> bool:
        return fault in self.faults

    @property
    def loses_disks(self) -> bool:
        """Whether nodes may lose their memory: then all take the vow of `racos.core.vow`, which the
        queue engine does not know."""
        return self.engine == LANES and any(map(self.on, ("wipe", "damage", "replace", "grow")))

    @property
    def grows(self) -> bool:
        """Whether members come and go; the queue engine has the same ones for ever."""
        return self.engine == LANES and self.on("grow")

    @property
    def differs(self) -> bool:
        """Whether states go wrong; the queue engine replaces none. All nodes are needed in the end,
        and an odd number of them, so that one of two states has a majority."""
        may_lack = any(map(self.on, ("rot", "replace", "grow")))
        is_fit = self.engine == LANES and self.nodes > 1 and self.nodes % 2 == 1 and not may_lack
        return is_fit and self.on("differ")

    def of_node(self) -> NodeOptions:
        """What a node's driver is told of them."""
        return NodeOptions(
            self.inline_limit,
            self.cache_bytes,
            Limits(batch_commands=self.batch, request_seconds=self.request_seconds),
            space=Space(history_bytes=self.history_bytes, grace_seconds=self.grace_seconds),
            scrubbing=Scrubbing(self.scrub_rate, self.scrub_pause),
            flushes=Flushes(seconds=self.flush_seconds),
            comparing=Comparing(self.compare_every),
            engine=self.engine,
            part_bytes=self.part_bytes,
        )

    def text(self) -> str:
        """All that differs from the defaults, for the eye."""
        return _differences(self, Options(self.seed))

    def settings(self) -> str:
        """What differs from the seed's own options, as `--set` takes it."""
        return _differences(self, draw(self.seed))


def _differences(options: Options, usual: Options) -> str:
    parts = []
    for name in Options.__slots__:
        value = getattr(options, name)
        if value != getattr(usual, name):
            parts.append(f"{name}={_shown(value)}")
    return ",".join(parts)


def _shown(value: Setting) -> str:
    if isinstance(value, tuple):
        return "+".join(value) or "none"
    return value if isinstance(value, str) else f"{value:.9g}"


_SERVED = 0.12  # share of the worlds that are like an afternoon of Kubernetes
SHAPES = ((1, 0), (2, 0), (3, 1), (3, 1), (3, 1), (4, 1), (5, 2), (5, 2), (5, 1), (7, 3))


def draw(seed: int) -> Options:
    """The options of a seed."""
    source = random.Random(f"options {seed}")
    nodes, faults_max = source.choice(SHAPES)
    usual = nodes - faults_max
    data = usual if source.random() < 0.7 else source.randint(1, usual)
    share = source.choice((0.0, 0.15, 0.3, 0.5))
    faults = tuple(fault for fault in FAULTS if fault not in _APART and source.random() < share)
    options = Options(
        seed=seed,
        nodes=nodes,
        faults_max=faults_max,
        data=data,
        seconds=source.choice((2.0, 4.0, 6.0)),
        faults=faults,
        fault_every=source.choice((0.2, 0.5, 1.0, 2.0)),
        calls=source.choice((300, 1000)),
        clients=source.randint(2, 8),
        watchers=source.randint(1, 4),
        think=source.choice((0.002, 0.01, 0.03, 0.1)),
        keys=source.choice((2, 5, 20)),
        reads=source.choice((0.2, 0.5, 0.7)),
        large=source.choice((0.0, 0.1, 0.4, 0.8)),
        large_bytes=source.choice((600, 4000, 20000)),
        compactions=source.choice((0.0, 0.01, 0.05)),
        delay=source.choice((0.0001, 0.0005, 0.005, 0.02)),
        sync=source.choice((0.0001, 0.001, 0.01)),
        loss=source.choice((0.01, 0.05, 0.2)),
        duplicate=source.choice((0.01, 0.1, 0.5)),
        segment_bytes=source.choice((16 << 10, 256 << 10, 1 << 20)),
        rounds_max=source.choice((8, 32, 128)),
        suspect_after=source.choice((0.1, 0.25, 0.5)),
    )
    options = _filled(_replacing(_lossy(_forgetful(_timed(options)))))
    # A source of its own, so that all else about a seed stays as it was before there were epochs.
    lanes = random.Random(f"lanes {seed}")
    if lanes.random() < 0.5:
        options = replace(options, lane_off_after=lanes.choice((0.1, 0.3, 1.0)))
        options = replace(options, earlier=lanes.choice((0, 0, 0, 1, nodes)))
    elif lanes.random() < 0.5:
        options = replace(options, lane_off_after_break=options.suspect_after)  # as servers do
    options = _narrowed(_shared(_growing(_leased(_stored(_kind(options, source))))))
    options = _archived(_crowded(_stretched(_hanging(_decaying(_signed(_swapping(options)))))))
    return _spaceless(_differing(_ordering(_chilled(options))))


def _spaceless(options: Options) -> Options:
    """In a part of the worlds the alarm NOSPACE comes and goes."""
    source = random.Random(f"spaceless {options.seed}")
    if source.random() >= 0.08 or _is_long(options.seed):
        return options
    return replace(options, no_space_every=source.choice((0.02, 0.2)))


def _differing(options: Options) -> Options:
    """In a part of the worlds states go wrong."""
    source = random.Random(f"differing {options.seed}")
    if source.random() >= _DIFFERING or _is_long(options.seed):
        return options
    every = source.choice((0.1, 0.5, 2.0))
    other = replace(options, faults=(*options.faults, "differ"), compare_every=every)
    return other if other.differs else options


def _kind(options: Options, source: random.Random) -> Options:
    """What is hardest in this world, if anything is."""
    kind = source.random()
    if random.Random(f"kind {options.seed}").random() < _SERVED or _is_long(options.seed):
        return _served(options)
    if kind < 0.25:
        return _contended(options, source)
    if kind < 0.45:
        return _worn(options, source)
    return _asked(options) if kind < 0.6 else options


def _leased(options: Options) -> Options:
    """In a part of the worlds replicas read without asking the others, as far as clocks allow it.
    Most clients only read: those that write are soon stuck where a partition leaves them."""
    source = random.Random(f"leases {options.seed}")
    if source.random() >= 0.1 or options.nodes == 1 or options.controllers:
        return options
    hard = ("partition", "rate")
    return replace(
        options,
        drift=source.choice((0.01, 0.1, 0.3)),
        faults=tuple(fault for fault in FAULTS if fault in hard or fault in options.faults),
        fault_every=0.4,
        seconds=6.0,
        calls=3000,
        messages=30_000,
        clients=12,
        readers=8,
        think=0.01,
        keys=2,
        reads=0.3,
    )


def _shared(options: Options) -> Options:
    """In a part of the worlds clients share a connection, and their puts come in bursts."""
    source = random.Random(f"bursts {options.seed}")
    return replace(options, bursts=0.3) if source.random() < 0.15 else options


def _crowded(options: Options) -> Options:
    """In a part of the worlds more writes wait than batches take, and their clients give up."""
    source = random.Random(f"crowd {options.seed}")
    if source.random() >= 0.06 or options.controllers or options.readers:
        return options
    round_seconds = 2 * (options.delay + options.turn) + options.sync
    return replace(
        options,
        clients=10 * options.nodes,
        think=0.002,
        reads=0.2,
        batch=source.choice((1, 2, 3)),
        deadline=round(source.choice((8, 20)) * round_seconds, 4),  # as it is printed
    )


def _archived(options: Options) -> Options:
    """In a part of the worlds backups and lists outlast compactions, and no cache helps them."""
    source = random.Random(f"archives {options.seed}")
    if source.random() >= 0.15 or not options.large or _is_long(options.seed):
        return options
    return replace(options, archivists=2, compactions=0.05, grace_seconds=0.5, cache_bytes=2000)


def _swapping(options: Options) -> Options:
    """In a part of the worlds most transactions are such as take the short way."""
    source = random.Random(f"swaps {options.seed}")
    return replace(options, swaps=0.8) if source.random() < 0.4 else options


def _ordering(options: Options) -> Options:
    """In a part of the worlds with large values, replicas often need them to apply a write."""
    source = random.Random(f"orders {options.seed}")
    if source.random() >= 0.1 or not options.large or options.controllers:
        return options
    # Long literals make states large: in tiny parts one would take a far node too long.
    parts = max(options.part_bytes, 5000 if options.far else 0)
    cache = source.choice((2000, options.cache_bytes))
    return replace(options, orders=0.4, cache_bytes=cache, part_bytes=parts)


def _signed(options: Options) -> Options:
    """In a part of the worlds clients are users, whose permissions change."""
    source = random.Random(f"users {options.seed}")
    if source.random() >= 0.15:
        return options
    return replace(options, users=source.randint(1, 3), bursts=source.choice((0.0, 0.3)))


def _is_long(seed: int) -> bool:
    """Whether it is one of the worlds with tens of thousands of slots, which take a minute."""
    return seed % 500 == 499


def _stored(options: Options) -> Options:
    """What states lie on, and in how many parts they travel."""
    source = random.Random(f"stored {options.seed}")
    if options.controllers:
        indexes = source.choice((0, options.nodes, options.nodes, options.nodes))
        return replace(options, indexes=indexes, part_bytes=source.choice((300, 1000, 5000)))
    indexes = source.randint(1, options.nodes) if source.random() < 0.15 else 0
    return replace(options, indexes=indexes, part_bytes=source.choice((300, 5000, 512 << 10)))


def _served(options: Options) -> Options:
    """An afternoon of Kubernetes, in which states are hardest: much is written, under
    compare-and-swap and with leases, and dropped again; nodes that come back take the state of
    another in many parts, while that goes on."""
    source = random.Random(f"served {options.seed}")
    is_long = _is_long(options.seed)
    nodes, faults_max = (5, 2) if source.random() < 0.2 and not is_long else (3, 1)
    others = tuple(fault for fault in ("kill", "power", "slow_disk") if source.random() < 0.2)
    return replace(
        options,
        nodes=nodes,
        faults_max=faults_max,
        data=nodes - faults_max,
        seconds=120.0 if is_long else 5.0,
        calls=100_000 if is_long else 5000,
        messages=200_000 if is_long else 25_000,
        faults=(*others, "away"),
        fault_every=2.0,
        clients=1,
        holders=1,
        controllers=10,
        compact_seconds=source.choice((0.5, 2.0)),
        ttl=3,
        think=source.choice((0.01, 0.02)),
        keys=source.choice((50, 300)),
        reads=0.4,
        large=source.choice((0.1, 0.4)),
        large_bytes=600,
        delay=source.choice((0.0001, 0.0005, 0.002)),
        sync=source.choice((0.0001, 0.001)),
        segment_bytes=16 << 10,
        history_bytes=0,
        grace_seconds=0.5,
        rounds_max=source.choice((8, 32)),
        flush_seconds=source.choice((0.1, 0.5, 2.0)),
    )


def _forgetful(options: Options) -> Options:
    """In a part of the worlds logs keep next to nothing, and much dies."""
    source = random.Random(f"space {options.seed}")
    if source.random() >= 0.4:
        return options
    return replace(
        options,
        segment_bytes=16 << 10,
        history_bytes=source.choice((0, 16 << 10, 64 << 10)),
        grace_seconds=source.choice((0.5, 2.0)),
        compactions=0.05,
    )


def _timed(options: Options) -> Options:
    """How busy the machines are (how much gathers before a turn, how late timers come), who holds
    leases, and whether disks rot: drawn apart, so that the seeds' other options stayed what they
    were before these came."""
    source = random.Random(f"pace {options.seed}")
    rot = ("rot",) if source.random() < 0.2 else ()
    scrubbing = random.Random(f"scrub {options.seed}").choice((0.1, 0.5)) if rot else 600.0
    is_slow = rot and random.Random(f"scrub rate {options.seed}").random() < 0.5
    large = max(options.large, 0.4) if rot else options.large  # so that there are fragments
    flushing = random.Random(f"index {options.seed}").choice((0.02, 0.3, 30.0))
    return replace(
        options,
        faults=options.faults + rot,
        large=large,
        flush_seconds=flushing,
        scrub_pause=scrubbing,
        scrub_rate=200_000 if is_slow else options.scrub_rate,  # writes go on during a pass
        turn=source.choice((0.0001, 0.0005, 0.002)),
        timer=source.choice((0.02, 0.04)),
        holders=source.choice((0, 0, 2, 4)),
        ttl=source.choice((1, 1, 2)),
    )


def _lossy(options: Options) -> Options:
    """In a part of the worlds disks are lost; none rots there then, as f losses are enough. Windows
    are small: nodes take part again soon, and others can lose their disks next."""
    source = random.Random(f"memory {options.seed}")
    lost = tuple(fault for fault in ("wipe", "damage") if source.random() < 0.1)
    if not lost or not options.faults_max:
        return options
    kept = tuple(fault for fault in options.faults if fault != "rot")
    return replace(
        options,
        faults=kept + lost,
        seconds=8.0,
        messages=20_000,
        rounds_max=source.choice((4, 4, 8, 32)),
    )


def _growing(options: Options) -> Options:
    """In some worlds the number of members changes; what counts on one number is left out there."""
    if random.Random(f"growing {options.seed}").random() >= _GROWING or _is_long(options.seed):
        return options
    others = ("adversary", "replace", "away")
    return replace(
        options,
        nodes=5,
        faults_max=2,
        data=3,
        faults=(*[fault for fault in options.faults if fault not in others], "grow"),
        calls=min(options.calls, 800),
        rounds_max=min(options.rounds_max, 32),
    )


def _replacing(options: Options) -> Options:
    """In a part of the worlds members are replaced. Windows are small, as with lost disks."""
    source = random.Random(f"members {options.seed}")
    if source.random() >= 0.12 or not options.faults_max or options.on("rot"):
        return options
    return replace(
        options,
        faults=(*options.faults, "replace"),
        seconds=8.0,
        messages=20_000,
        rounds_max=min(options.rounds_max, source.choice((4, 8, 32))),
    )


def _filled(options: Options) -> Options:
    """In a part of the worlds disks become full."""
    if random.Random(f"full {options.seed}").random() >= 0.15:
        return options
    return replace(options, faults=(*options.faults, "full"))


def _decaying(options: Options) -> Options:
    """In half of the worlds where fragments rot, so does the rest of the log. In half of them, and
    of those that lose disks, memory is short now and then. In some others disks fail for a
    moment."""
    source = random.Random(f"decay {options.seed}")
    may = {"decay": options.on("rot"), "shortage": options.on("rot") or options.loses_disks}
    more = [fault for fault, is_met in may.items() if source.random() < 0.5 and is_met]
    if not options.on("rot") and options.large and source.random() < 0.1:
        more.append("io_error")  # not with rot: no drop is checked then
    return replace(options, faults=(*options.faults, *more))


def _hanging(options: Options) -> Options:
    """In a part of the worlds syncs hang."""
    if random.Random(f"hang {options.seed}").random() >= 0.15:
        return options
    return replace(options, faults=(*options.faults, "hang"))


def _chilled(options: Options) -> Options:
    """In a part of the worlds with faults, what only the dead had synced is known to nobody. In
    half of them decisions are noted late, so that the cut takes many."""
    source = random.Random(f"cold {options.seed}")
    if source.random() >= 0.3 or not options.faults:
        return options
    return replace(options, cold=1, late_notes=source.choice((1.0, 1.0, 10.0, 25.0)))


def _stretched(options: Options) -> Options:
    """In a part of the worlds one node is far from the others. Not where states are hardest: in
    their tiny parts one would be out of date before it has come."""
    source = random.Random(f"far {options.seed}")
    if source.random() >= 0.12 or options.nodes < 3 or options.controllers:
        return options
    return replace(options, far=source.choice((0.005, 0.02)))


def _narrowed(options: Options) -> Options:
    """In a part of the worlds links become narrow."""
    if random.Random(f"narrow {options.seed}").random() >= 0.15:
        return options
    return replace(options, faults=(*options.faults, "narrow"))


def _asked(options: Options) -> Options:
    """The world in which fresh reads are hardest: many of them, over a slow and unruly network."""
    return replace(
        options,
        faults=tuple(fault for fault in FAULTS if fault == "reorder" or fault in options.faults),
        clients=8,
        think=0.002,
        reads=0.6,
        delay=0.005,
        sync=0.0001,
        calls=500,
    )


def _worn(options: Options, source: random.Random) -> Options:
    """The world in which durability is hardest: power fails all the time, and syncs take longer
    than everything else, so that much is under way whenever it does.
    """
    hard = ("power", "slow_disk")
    return replace(
        options,
        faults=tuple(fault for fault in FAULTS if fault in hard or fault in options.faults),
        fault_every=0.1,
        think=source.choice((0.001, 0.005)),
        reads=0.2,
        delay=0.0001,
        sync=source.choice((0.003, 0.01)),
        rounds_max=source.choice((4, 8)),
        calls=500,
    )


def _contended(options: Options, source: random.Random) -> Options:
    """The world in which agreement is hardest: a hostile network, large values, short patience."""
    return replace(
        options,
        faults=tuple(fault for fault in FAULTS if fault == "adversary" or fault in options.faults),
        think=0.005,
        delay=0.0005,
        sync=0.0005,
        suspect_after=0.1,
        large=source.choice((0.0, 0.9)),
        calls=300,
    )


def changed(options: Options, text: str) -> Options:
    """The options with `name=value,..` applied. Raises ValueError with what is wrong."""
    for part in filter(None, text.split(",")):
        name, equals, value = part.partition("=")
        if not equals or name not in Options.__slots__:
            raise ValueError(f"no option {part!r}; there are {', '.join(Options.__slots__)}")
        options = with_option(options, name, _parsed(name, value))
    k_max = data_fragments_max(options.engine, options.nodes, options.faults_max)
    return options if options.data <= k_max else with_option(options, "data", k_max)


def with_option(options: Options, name: str, value: Setting) -> Options:
    """The options with one of them changed."""
    changes: dict[str, Any] = {name: value}
    return replace(options, **changes)


def _parsed(name: str, value: str) -> Setting:
    if name == "faults":
        wanted = tuple(filter(None, value.replace("none", "").split("+")))
        unknown = [fault for fault in wanted if fault not in FAULTS]
        if unknown:
            raise ValueError(f"no fault class {unknown[0]!r}; there are {', '.join(FAULTS)}")
        return wanted
    if name == "engine":
        if value not in ENGINES:
            raise ValueError(f"no engine {value!r}; there are {', '.join(ENGINES)}")
        return value
    default = next(field.default for field in fields(Options) if field.name == name)
    is_whole = not isinstance(default, float)
    try:
        number = int(value) if is_whole else float(value)
    except ValueError:
        wanted_text = "a whole number" if is_whole else "a number"
        raise ValueError(f"{name} must be {wanted_text}, not {value!r}") from None
    if not (is_whole or number >= 0):  # time would run backwards, and the run never end
        raise ValueError(f"{name} must be 0 or more, not {value}")
    return number
