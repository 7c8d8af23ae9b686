"""A response that depends on writes in flight is sent only after they commit, and never if they fail.

A transaction sees earlier writes, including those in flight. These tests hold back the proposals of a real node, like a
network that passes heartbeats but no entries, and then decide their outcome.
"""

import asyncio
import random
from dataclasses import dataclass

import pytest
from support.harness.node import running_node
from support.harness.raft_node import running_raft_node

from strongroom_cluster.errors import ProposalDiskFull, ProposalRejected, ProposalTimedOut
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import LogFull, StorageError

pytestmark = pytest.mark.integration

MISMATCH = "check-and-set parameter did not match the current version"


class HeldProposals:
    """Holds back a node's proposals. `decide` commits the oldest one, or fails it with an error."""

    def __init__(self, log) -> None:
        self._propose = log.propose
        self.is_holding = False
        self.waiting: list[tuple[bytes, asyncio.Future[int]]] = []
        log.propose = self.propose

    def propose(self, command: bytes) -> asyncio.Future[int]:
        if not self.is_holding:
            return self._propose(command)
        acknowledged = asyncio.get_running_loop().create_future()
        self.waiting.append((command, acknowledged))
        return acknowledged

    async def until(self, count: int = 1) -> None:
        async with asyncio.timeout(60):
            while len(self.waiting) < count:
                await asyncio.sleep(0.001)

    async def decide(self, error: Exception | None = None) -> None:
        command, acknowledged = self.waiting.pop(0)
        if error is None:
            acknowledged.set_result(await self._propose(command))
        else:
            acknowledged.set_exception(error)


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as raft_node:
        await raft_node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        await raft_node.request("update", "kv/data/x", data={"v": 1})
        yield raft_node


@pytest.fixture
async def held(node):
    proposals = HeldProposals(node.store.log)
    yield proposals
    proposals.is_holding = False
    while proposals.waiting:
        await proposals.decide()


def start_cas_write(node, version: int, value: int = 0):
    """Start a check-and-set write that replaces `version`."""
    return asyncio.ensure_future(node.request("update", "kv/data/x", options={"cas": version}, data={"v": value}))


async def describe_outcome(pending) -> str:
    """Wait for a request, and describe the result that its client would see."""
    async with asyncio.timeout(60):
        try:
            response = await pending
        except (RequestError, StorageError) as error:
            return "; ".join(getattr(error, "messages", ())) or type(error).__name__
    return "done" if response is None or response.data is None else f"version {response.data.get('version')}"


async def test_cas_mismatch_waits_until_the_conflicting_write_commits(node, held):
    held.is_holding = True
    first = start_cas_write(node, 1)
    await held.until()
    second = start_cas_write(node, 1)
    done, _ = await asyncio.wait([second], timeout=0.2)
    assert not done
    held.is_holding = False
    await held.decide()
    assert [await describe_outcome(first), await describe_outcome(second)] == ["version 2", MISMATCH]


@pytest.mark.parametrize("error", [ProposalRejected("no"), ProposalTimedOut("who knows")], ids=["refused", "undecided"])
async def test_request_that_depended_on_a_failed_write_is_retried(node, held, error):
    held.is_holding = True
    first = start_cas_write(node, 1)
    await held.until()
    second = start_cas_write(node, 1)
    await asyncio.sleep(0)
    held.is_holding = False
    await held.decide(error)
    assert await describe_outcome(first) in {"LogBusy", "CommitUnknown"}
    assert await describe_outcome(second) == "version 2"


async def test_request_that_read_a_write_in_flight_also_fails_when_the_log_is_full(node, held):
    held.is_holding = True
    first = start_cas_write(node, 1)
    await held.until()
    second = start_cas_write(node, 1)
    await asyncio.sleep(0)
    await held.decide(ProposalDiskFull("no space"))
    assert [await describe_outcome(first), await describe_outcome(second)] == [LogFull.__name__] * 2


async def test_request_that_depends_on_a_write_in_flight_also_fails_with_log_full_on_local_storage():
    async with running_node() as local_node:
        await local_node.request("update", "secret/data/x", data={"v": 1})
        held = HeldProposals(local_node.core.store.log)
        held.is_holding = True
        body = {"options": {"cas": 1}, "data": {}}
        pending = [asyncio.ensure_future(local_node.request("update", "secret/data/x", **body)) for _ in range(2)]
        await held.until()
        assert not (await asyncio.wait(pending, timeout=0.1))[0]
        held.is_holding = False
        await held.decide(ProposalDiskFull("no space"))
        assert [await describe_outcome(request) for request in pending] == [LogFull.__name__] * 2


NEW = {"options": {"cas": 0}, "data": {}}
SIBLINGS = {
    "a mount that is there": ("update", "sys/mounts/more", {"type": "kv"}, "update", {"type": "kv"}, "done"),
    "a secret that is there": ("update", "kv/data/new", NEW, "update", NEW, "version 1"),
    "a secret that is gone": ("delete", "kv/data/x", {}, "patch", {"data": {"w": 2}}, "version 2"),
}


@pytest.mark.parametrize("case", SIBLINGS)
async def test_request_is_retried_if_its_error_was_caused_by_an_in_flight_write_that_then_failed(node, held, case):
    first_operation, path, first_body, second_operation, second_body, expected = SIBLINGS[case]
    held.is_holding = True
    lost = asyncio.ensure_future(node.request(first_operation, path, **first_body))
    await held.until()
    pending = asyncio.ensure_future(node.request(second_operation, path, **second_body))
    await asyncio.sleep(0.01)
    held.is_holding = False
    await held.decide(ProposalRejected("no"))
    assert await describe_outcome(lost) == "LogBusy"
    assert await describe_outcome(pending) == expected


async def test_read_only_request_does_not_wait_for_writes_in_flight(node, held):
    held.is_holding = True
    first = start_cas_write(node, 1)
    await held.until()
    async with asyncio.timeout(60):
        assert (await node.request("read", "kv/data/x")).data["metadata"]["version"] == 1
    held.is_holding = False
    await held.decide()
    await describe_outcome(first)


@dataclass
class Mismatch:
    """A CAS mismatch on `version`, for a request that ran between the positions `began` and `ended` of the history."""

    version: int
    began: int
    ended: int


@pytest.mark.parametrize("seed", range(4))
async def test_concurrent_cas_writes_to_one_key_are_linearizable(node, held, seed):
    """A mismatch is correct if another version was current at some point during the request."""
    rng = random.Random(seed)
    history = [1]  # the current version after each decided proposal
    mismatches: list[Mismatch] = []
    replaced: list[int] = []

    async def run_client() -> None:
        for _ in range(12):
            await asyncio.sleep(rng.random() / 500)
            version, began = history[-1], len(history) - 1
            result = await describe_outcome(start_cas_write(node, version))
            if result == MISMATCH:
                mismatches.append(Mismatch(version, began, len(history)))
            elif result.startswith("version"):
                replaced.append(int(result.split()[1]))

    async def run_network() -> None:
        while True:
            await held.until()
            await asyncio.sleep(rng.random() / 300)
            error = rng.choice([None, None, ProposalRejected("no"), ProposalTimedOut("who knows")])
            await held.decide(error)
            history.append((await node.request("read", "kv/data/x")).data["metadata"]["version"])

    held.is_holding = True
    network_task = asyncio.ensure_future(run_network())
    await asyncio.gather(*(run_client() for _ in range(6)))
    network_task.cancel()
    await asyncio.gather(network_task, return_exceptions=True)
    held.is_holding = False
    assert sorted(replaced) == sorted(set(replaced))
    assert mismatches
    assert replaced
    for mismatch in mismatches:
        assert set(history[mismatch.began : mismatch.ended + 1]) != {mismatch.version}, mismatch
