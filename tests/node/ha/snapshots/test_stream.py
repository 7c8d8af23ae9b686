"""Saving: from one moment, on a thread, with everything let go of in the end."""

import asyncio
import io
import tarfile
import threading

import pytest
from support.harness.raft_node import Body, running_raft_node

from strongroom_node.ha.snapshots.stream import SAVES_MAX
from strongroom_node.sdk.errors import Sealed, Unavailable
from strongroom_storage.errors import BarrierSealed

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as made:
        yield made


async def pieces(node):
    answer = await node.request("read", SNAPSHOT)
    assert answer.stream.content_type == "application/gzip"
    return answer.stream.pieces


async def whole(stream) -> bytes:
    return b"".join([piece async for piece in stream])


def names(archive: bytes) -> list[str]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        return opened.getnames()


def moments(node) -> int:
    return len(node.store.backend._moments)


async def test_nothing_is_held_before_it_begins_and_after_it_ends(node):
    stream = await pieces(node)
    assert moments(node) == 0
    archive = await whole(stream)
    assert moments(node) == 0
    assert names(archive) == ["meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"]
    assert stream.size == len(archive)
    stream.close()
    with pytest.raises(Unavailable):
        await anext(stream)


async def test_a_client_that_goes_lets_go_of_the_moment(node):
    stream = await pieces(node)
    await anext(stream)
    assert moments(node) == 1
    stream.close()
    assert moments(node) == 0
    stream.close()
    assert names(await whole(await pieces(node)))


async def test_only_so_many_at_once(node):
    streams = [await pieces(node) for _ in range(SAVES_MAX + 1)]
    for stream in streams[:-1]:
        await anext(stream)
    assert isinstance(await node.expect_error("read", SNAPSHOT), Unavailable)
    with pytest.raises(Unavailable, match="already"):
        await anext(streams[-1])  # one that was asked for before there were too many
    streams[0].close()
    assert names(await whole(await pieces(node)))
    for stream in streams:
        stream.close()


async def test_it_is_of_the_moment_at_which_it_began(node):
    await node.put("k", "saved")
    stream = await pieces(node)
    first = await anext(stream)
    await node.put("k", "later")
    for number in range(50):
        await node.put(f"more{number}", "x")
    archive = first + await whole(stream)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert await node.get("k") == "saved"
    assert await node.get("more7") is None


async def test_it_is_made_on_a_thread(node, monkeypatch):
    seen = set()
    moment = type(node.store.backend.open_read_view())
    items = moment.items

    def watched(self):
        seen.add(threading.current_thread().name)
        return items(self)

    monkeypatch.setattr(moment, "items", watched)
    await whole(await pieces(node))
    assert seen
    assert all(name.startswith("snapshot") for name in seen)


async def test_a_store_that_is_replaced_breaks_it_off(node):
    for number in range(3000):
        await node.request("update", f"cubbyhole/{number}", value="x" * 300)
    archive = await whole(await pieces(node))
    stream = await pieces(node)
    await anext(stream)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    with pytest.raises(Unavailable, match="aborted"):
        await whole(stream)
    stream.close()
    assert moments(node) == 0


async def test_sealing_breaks_it_off(node):
    stream = await pieces(node)
    await anext(stream)
    await node.core.seal_manager.seal()
    assert moments(node) == 0
    with pytest.raises(Unavailable, match="aborted"):
        await anext(stream)
    with pytest.raises(Sealed):
        await node.request("read", SNAPSHOT)
    await node.unseal()
    late = await pieces(node)
    await node.core.seal_manager.seal()
    with pytest.raises(BarrierSealed):
        await anext(late)
    assert moments(node) == 0


async def test_a_reader_that_is_cancelled_holds_nothing(node):
    for number in range(500):
        await node.request("update", f"cubbyhole/{number}", value="x" * 300)
    stream = await pieces(node)
    reading = asyncio.ensure_future(whole(stream))
    while not moments(node):
        await asyncio.sleep(0)
    reading.cancel()
    with pytest.raises(asyncio.CancelledError):
        await reading
    stream.close()
    assert moments(node) == 0


async def test_no_key_is_in_it_in_the_clear(node):
    archive = await whole(await pieces(node))
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        content = b"".join(opened.extractfile(member).read() for member in opened)
    root_key = node.core.components.barrier.keys.root_key()
    for secret in (root_key, root_key.hex().encode(), node.token.encode(), node.share.encode()):
        assert secret not in content
