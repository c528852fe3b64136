"""What the members of a cluster say of themselves: logs, alarms, hashes."""

import asyncio
import re
import time
from collections.abc import Iterator, Mapping

from cluster.supervisor import LocalCluster, State
from etcdshim.pb import rpc_pb2
from tests.robustness.client import Client
from tests.robustness.load import PATIENCE

# Besides errors: what a member has found wrong and put right by itself.
_MENDED = (
    r"state\.(?:differs|wrong|unproven)|value\.bad_fragment|heal\.(?:corrupt|lost)|scrub\.damaged"
)
_BAD = re.compile(
    rf"^(?:\S+ \S+ (?:ERROR|CRITICAL|WARNING (?:{_MENDED})).*|Traceback .*)", re.MULTILINE
)
_TAKEN = re.compile(r"^\S+ \S+ WARNING state\.taken ", re.MULTILINE)
_PROVEN = re.compile(r"^\S+ \S+ WARNING state\.proven ", re.MULTILINE)
_PAUSE_SECONDS = 0.1


class Logs:
    """Reads on where it stopped."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.states_taken = 0
        self.states_proven = 0  # these, and those that members started with
        self._cluster = cluster
        self._read = dict.fromkeys(cluster.names, 0)

    def findings(self) -> Iterator[str]:
        """Nodes that have ended, and what they have logged since the last time that is an error."""
        for name in self._cluster.names:
            if self._cluster.state(name) is State.GONE:
                yield f"{name} ended by itself: {self._cluster.last_log_line(name)}"
            with self._cluster.log_path(name).open("rb") as file:
                file.seek(self._read[name])
                text = file.read()
            text = text[: text.rfind(b"\n") + 1]  # the last line may not be whole yet
            self._read[name] += len(text)
            lines = text.decode(errors="replace")
            self.states_taken += len(_TAKEN.findall(lines))
            self.states_proven += len(_PROVEN.findall(lines))
            yield from (f"{name} logged: {line}" for line in bad_lines(lines))


def bad_lines(log: str) -> list[str]:
    return _BAD.findall(log)


async def alarms(clients: Mapping[str, Client]) -> list[str]:
    """One line for each that a member tells of."""
    request = rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.GET)
    found = []
    for name, client in clients.items():
        answer = await client.maintenance.Alarm(request, timeout=PATIENCE)
        found += [f"{name} tells of an alarm: {alarm}".strip() for alarm in answer.alarms]
    return found


async def hashes(clients: Mapping[str, Client], revision: int) -> dict[str, int]:
    """HashKV of every member at one revision, once all have compacted equally much."""
    request = rpc_pb2.HashKVRequest(revision=revision)
    deadline = time.monotonic() + PATIENCE
    while True:
        answers = {
            name: await client.maintenance.HashKV(request, timeout=PATIENCE)
            for name, client in clients.items()
        }
        compacted = {name: answer.compact_revision for name, answer in answers.items()}
        if len(set(compacted.values())) == 1:
            return {name: answer.hash for name, answer in answers.items()}
        assert time.monotonic() < deadline, f"members compacted to {compacted}"
        await asyncio.sleep(_PAUSE_SECONDS)


def differing(found: Mapping[str, int], revision: int) -> Iterator[str]:
    """One line if not all hashes are equal."""
    if len(set(found.values())) > 1:
        shown = ", ".join(f"{name} {value:08x}" for name, value in found.items())
        yield f"members differ at revision {revision}: {shown}"
