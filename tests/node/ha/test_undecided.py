"""What is computed over writes whose fate nobody knows yet is told when they are decided, and never if they did not happen.

A request sees in its transaction what others have written before it, on its way or not. The log here is that of a real node; the test
holds back what is proposed to it, as a network does that lets heartbeats through and no entries, and then says how it ends.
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


class Held:
    """The proposals of a node, while they are held back. `decide` lets one happen, or ends it with an error."""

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
    async with running_raft_node(tmp_path / "n0") as made:
        await made.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        await made.request("update", "kv/data/x", data={"v": 1})
        yield made


@pytest.fixture
async def held(node):
    made = Held(node.store.log)
    yield made
    made.is_holding = False
    while made.waiting:
        await made.decide()


def replace(node, version: int, value: int = 0):
    """Begin to replace exactly that version."""
    return asyncio.ensure_future(node.request("update", "kv/data/x", options={"cas": version}, data={"v": value}))


async def outcome(asked) -> str:
    """What a client would be told."""
    async with asyncio.timeout(60):
        try:
            answer = await asked
        except (RequestError, StorageError) as error:
            return "; ".join(getattr(error, "messages", ())) or type(error).__name__
    return "done" if answer is None or answer.data is None else f"version {answer.data.get('version')}"


async def test_a_refusal_waits_until_what_it_rests_on_is_decided(node, held):
    held.is_holding = True
    first = replace(node, 1)
    await held.until()
    second = replace(node, 1)
    done, _ = await asyncio.wait([second], timeout=0.2)
    assert not done
    held.is_holding = False
    await held.decide()
    assert [await outcome(first), await outcome(second)] == ["version 2", MISMATCH]


@pytest.mark.parametrize("error", [ProposalRejected("no"), ProposalTimedOut("who knows")], ids=["refused", "undecided"])
async def test_what_rests_on_a_write_that_never_happened_is_computed_again(node, held, error):
    held.is_holding = True
    first = replace(node, 1)
    await held.until()
    second = replace(node, 1)
    await asyncio.sleep(0)
    held.is_holding = False
    await held.decide(error)
    assert await outcome(first) in {"LogBusy", "CommitUnknown"}
    assert await outcome(second) == "version 2"


async def test_without_space_the_refusal_is_the_same_503(node, held):
    held.is_holding = True
    first = replace(node, 1)
    await held.until()
    second = replace(node, 1)
    await asyncio.sleep(0)
    await held.decide(ProposalDiskFull("no space"))
    assert [await outcome(first), await outcome(second)] == [LogFull.__name__] * 2


async def test_a_node_without_others_does_the_same():
    async with running_node() as alone:
        await alone.request("update", "secret/data/x", data={"v": 1})
        held = Held(alone.core.store.log)
        held.is_holding = True
        again = {"options": {"cas": 1}, "data": {}}
        asked = [asyncio.ensure_future(alone.request("update", "secret/data/x", **again)) for _ in range(2)]
        await held.until()
        assert not (await asyncio.wait(asked, timeout=0.1))[0]
        held.is_holding = False
        await held.decide(ProposalDiskFull("no space"))
        assert [await outcome(one) for one in asked] == [LogFull.__name__] * 2


NEW = {"options": {"cas": 0}, "data": {}}
SIBLINGS = {
    "a mount that is there": ("update", "sys/mounts/more", {"type": "kv"}, "update", {"type": "kv"}, "done"),
    "a secret that is there": ("update", "kv/data/new", NEW, "update", NEW, "version 1"),
    "a secret that is gone": ("delete", "kv/data/x", {}, "patch", {"data": {"w": 2}}, "version 2"),
}


@pytest.mark.parametrize("case", SIBLINGS)
async def test_every_refusal_does(node, held, case):
    first, path, one, second, other, expected = SIBLINGS[case]
    held.is_holding = True
    lost = asyncio.ensure_future(node.request(first, path, **one))
    await held.until()
    asked = asyncio.ensure_future(node.request(second, path, **other))
    await asyncio.sleep(0.01)
    held.is_holding = False
    await held.decide(ProposalRejected("no"))
    assert await outcome(lost) == "LogBusy"
    assert await outcome(asked) == expected


async def test_plain_reads_do_not_wait(node, held):
    held.is_holding = True
    first = replace(node, 1)
    await held.until()
    async with asyncio.timeout(60):
        assert (await node.request("read", "kv/data/x")).data["metadata"]["version"] == 1
    held.is_holding = False
    await held.decide()
    await outcome(first)


@dataclass
class Refusal:
    """A client was told that `version` is not the newest, by an answer to what it asked at `began`."""

    version: int
    began: int
    ended: int


@pytest.mark.parametrize("seed", range(4))
async def test_what_clients_see_of_one_key_is_linearizable(node, held, seed):
    """A refusal is right if at some moment of the request another version was the newest. The test knows when each began."""
    chance = random.Random(seed)
    newest = [1]  # versions that were decided, by the moment
    refusals: list[Refusal] = []
    replaced: list[int] = []

    async def client() -> None:
        for _ in range(12):
            await asyncio.sleep(chance.random() / 500)
            version, began = newest[-1], len(newest) - 1
            told = await outcome(replace(node, version))
            if told == MISMATCH:
                refusals.append(Refusal(version, began, len(newest)))
            elif told.startswith("version"):
                replaced.append(int(told.split()[1]))

    async def network() -> None:
        while True:
            await held.until()
            await asyncio.sleep(chance.random() / 300)
            fate = chance.choice([None, None, ProposalRejected("no"), ProposalTimedOut("who knows")])
            await held.decide(fate)
            newest.append((await node.request("read", "kv/data/x")).data["metadata"]["version"])

    held.is_holding = True
    deciding = asyncio.ensure_future(network())
    await asyncio.gather(*(client() for _ in range(6)))
    deciding.cancel()
    await asyncio.gather(deciding, return_exceptions=True)
    held.is_holding = False
    assert sorted(replaced) == sorted(set(replaced))
    assert refusals
    assert replaced
    for refusal in refusals:
        assert set(newest[refusal.began : refusal.ended + 1]) != {refusal.version}, refusal
