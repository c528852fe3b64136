"""The number of members changes. While large values are coded anew, or just as that ends, disks
fill up, members are killed, and the log of one rots. Once there is room the change comes to its
end, and f of the new number can be done without."""

import asyncio
import random
import time
from contextlib import suppress

import pytest

from cluster.members import ask
from cluster.spec import ClusterError
from cluster.supervisor import State
from etcdshim.pb import rpc_pb2 as pb
from racos.storage.identity import read_identity
from tests.robustness.campaign import SEED, amount
from tests.robustness.faults import kill
from tests.robustness.load import PATIENCE, Load, Mix
from tests.robustness.members import bad_lines
from tests.robustness.mishaps import DISK_BYTES, MIB, WHOLE_SECONDS, overwrite
from tests.robustness.small_disk import SmallDiskCluster
from tests.robustness.verify import assert_sound, endpoints

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(amount(True, False), reason="takes minutes: RACOS_CAMPAIGN=1"),
]

CODED = Mix(gets=0, swaps=0, deletes=0, sizes=(256, 30_000), keys=300)
FLAGS = (f"--segment-bytes={MIB}", "--quota-auto-disarm", f"--heal-rate={4 * MIB}")
WORK = ("racos_values_to_recode", "racos_fragments_missing", "racos_silent", "racos_alarms")


def ask_for(cluster, voters):
    """The change begins: the last members leave, or more are started."""
    first = cluster.endpoint("n1")
    ids = {each.name: each.id for each in read_identity(cluster.disk("n1").inside).members}
    for name in cluster.names[voters:]:
        request = pb.MemberRemoveRequest(ID=ids[name])
        with suppress(ClusterError):  # it is still leaving, or the one that was asked is killed
            ask(cluster, first, lambda stub, _, request=request: stub.MemberRemove(request))
    for _ in range(voters - len(cluster.names)):
        name = cluster.add()
        request = pb.MemberAddRequest(peerURLs=[cluster.peer_url(name)])
        ask(cluster, first, lambda stub, _, request=request: stub.MemberAdd(request))
        cluster.give_disk(name, DISK_BYTES)
        cluster.start(name)


def wait_for_recoding(cluster, voters, batches_left):
    deadline = time.monotonic() + PATIENCE
    while (
        cluster.figure("n1", "racos_voters") != voters
        or cluster.figure("n1", "racos_values_to_recode") > batches_left
    ):
        assert time.monotonic() < deadline, "the votes do not change"


async def interrupt(cluster, draw, rotten):
    full = draw.sample(cluster.names, draw.randint(1, len(cluster.names)))
    for name in full:
        cluster.disk(name).fill(draw.choice((0, 0, MIB)))
    for name in rotten * draw.randint(1, 5):
        segment = draw.choice(sorted(cluster.disk(name).inside.glob("log/*.log")))
        with suppress(OSError):  # removed by now; or a hole, on a full disk
            overwrite(segment, draw.random(), draw.randbytes(2))
    await asyncio.sleep(draw.choice((0, 0.3, 2)))
    killed = draw.sample(cluster.names, draw.choice((0, 1, len(cluster.names))))
    print(f"full: {full}; rotten: {rotten}; killed: {killed}")
    for name in killed:
        with suppress(ClusterError):  # it has left
            cluster.kill(name)
    if draw.random() < 0.5:
        start_members(cluster)
    await asyncio.sleep(2 * draw.random())
    for name in full:
        cluster.disk(name).give_back()


def has_left(cluster, name):
    return "this member was removed" in cluster.log_path(name).read_text(errors="replace")


def start_members(cluster):
    for name in cluster.names:
        if cluster.state(name) is State.GONE and not has_left(cluster, name):
            cluster.start(name)


def unfinished(cluster, voters):
    def is_whole(name):
        figures = [cluster.figure(name, each) for each in ("racos_voters", *WORK)]
        return cluster.is_ready(name) and figures == [voters] + [0] * len(WORK)

    staying, leaving = cluster.names[:voters], cluster.names[voters:]
    return [name for name in staying if not is_whole(name)] + [
        name for name in leaving if not has_left(cluster, name)
    ]


@pytest.mark.parametrize("batches_left", [0, 3, 1000])
@pytest.mark.parametrize(("founders", "voters"), [(1, 3), (3, 5), (5, 3), (3, 1)])
async def test_the_change_ends_and_nothing_is_lost(founders, voters, batches_left):
    draw = random.Random(f"{SEED} {founders} {voters} {batches_left}")
    disks = {f"n{number + 1}": DISK_BYTES for number in range(founders)}
    with SmallDiskCluster(founders, disks, FLAGS) as cluster:
        async with Load(endpoints(cluster), mix=CODED) as load:
            await load.more_puts(300 // founders, cluster.names, PATIENCE)
        asking = asyncio.create_task(asyncio.to_thread(ask_for, cluster, voters))
        await asyncio.to_thread(wait_for_recoding, cluster, voters, batches_left)
        await asyncio.sleep(draw.choice((0, 0, 0.05, 0.5)) * draw.random())
        staying = cluster.names[:voters]
        rotten = draw.sample(staying, draw.randrange(2) if min(founders, voters) > 1 else 0)
        await interrupt(cluster, draw, rotten)
        await asking
        deadline = time.monotonic() + WHOLE_SECONDS
        while names := await asyncio.to_thread(unfinished, cluster, voters):
            assert time.monotonic() < deadline, f"not at the end: {names}"
            start_members(cluster)
            await asyncio.sleep(0.5)
        # Rot that nobody has met yet is one of the f faults.
        sound = [name for name in staying if name not in rotten]
        dead = rotten + draw.sample(sound, voters // 2 - len(rotten))
        await kill(cluster, dead)
        await assert_sound(cluster, load.operations, [name for name in sound if name not in dead])
        for name in cluster.names:
            for line in bad_lines(cluster.log_path(name).read_text(errors="replace")):
                is_of_rot = name in rotten or (rotten and "value.bad_fragment" in line)
                assert is_of_rot, f"{name} logged: {line}"
                assert not line.startswith("Traceback"), name
