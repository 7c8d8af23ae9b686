"""Saving a snapshot: one consistent read view, built on a thread and always released."""

import asyncio
import io
import tarfile
import threading

import pytest
from support.harness.raft_node import Body, running_raft_node

from strongroom_node.backup.snapshots.stream import CONCURRENT_SNAPSHOTS_MAX
from strongroom_node.sdk.errors import Sealed, Unavailable
from strongroom_storage.errors import BarrierSealed

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as raft_node:
        yield raft_node


async def open_stream(node):
    response = await node.request("read", SNAPSHOT)
    assert response.stream.content_type == "application/gzip"
    return response.stream.pieces


async def read_all(stream) -> bytes:
    return b"".join([chunk async for chunk in stream])


def list_members(archive: bytes) -> list[str]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar_file:
        return tar_file.getnames()


def count_read_views(node) -> int:
    return len(node.store.backend._read_views)


async def test_read_view_is_held_only_while_the_stream_runs(node):
    stream = await open_stream(node)
    assert count_read_views(node) == 0
    archive = await read_all(stream)
    assert count_read_views(node) == 0
    assert list_members(archive) == ["meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"]
    assert stream.size == len(archive)
    stream.close()
    with pytest.raises(Unavailable):
        await anext(stream)


async def test_closing_the_stream_releases_the_read_view(node):
    stream = await open_stream(node)
    await anext(stream)
    assert count_read_views(node) == 1
    stream.close()
    assert count_read_views(node) == 0
    stream.close()
    assert list_members(await read_all(await open_stream(node)))


async def test_concurrent_saves_are_bounded(node):
    streams = [await open_stream(node) for _ in range(CONCURRENT_SNAPSHOTS_MAX + 1)]
    for stream in streams[:-1]:
        await anext(stream)
    assert isinstance(await node.expect_error("read", SNAPSHOT), Unavailable)
    with pytest.raises(Unavailable, match="already"):
        await anext(streams[-1])  # this stream was requested before the limit was reached
    streams[0].close()
    assert list_members(await read_all(await open_stream(node)))
    for stream in streams:
        stream.close()


async def test_snapshot_excludes_writes_made_after_it_started(node):
    await node.use_kv()
    await node.put("k", "saved")
    stream = await open_stream(node)
    first = await anext(stream)
    await node.put("k", "later")
    for number in range(50):
        await node.put(f"more{number}", "x")
    archive = first + await read_all(stream)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert await node.get("k") == "saved"
    assert await node.get("more7") is None


async def test_archive_is_built_on_a_thread(node, monkeypatch):
    thread_names = set()
    read_view_type = type(node.store.backend.open_read_view())
    items = read_view_type.items

    def record_thread(self):
        thread_names.add(threading.current_thread().name)
        return items(self)

    monkeypatch.setattr(read_view_type, "items", record_thread)
    await read_all(await open_stream(node))
    assert thread_names
    assert all(name.startswith("snapshot") for name in thread_names)


async def test_snapshot_restore_aborts_a_snapshot_download_in_progress(node):
    for number in range(3000):
        await node.request("update", f"cubbyhole/{number}", value="x" * 300)
    archive = await read_all(await open_stream(node))
    stream = await open_stream(node)
    await anext(stream)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    with pytest.raises(Unavailable, match="aborted"):
        await read_all(stream)
    stream.close()
    assert count_read_views(node) == 0


async def test_sealing_aborts_the_stream(node):
    stream = await open_stream(node)
    await anext(stream)
    await node.core.seal_manager.seal()
    assert count_read_views(node) == 0
    with pytest.raises(Unavailable, match="aborted"):
        await anext(stream)
    with pytest.raises(Sealed):
        await node.request("read", SNAPSHOT)
    await node.unseal()
    late = await open_stream(node)
    await node.core.seal_manager.seal()
    with pytest.raises(BarrierSealed):
        await anext(late)
    assert count_read_views(node) == 0


async def test_cancelled_reader_releases_the_read_view(node):
    for number in range(500):
        await node.request("update", f"cubbyhole/{number}", value="x" * 300)
    stream = await open_stream(node)
    read_task = asyncio.ensure_future(read_all(stream))
    while not count_read_views(node):
        await asyncio.sleep(0)
    read_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await read_task
    stream.close()
    assert count_read_views(node) == 0


@pytest.mark.guarantee(label="G1")
async def test_archive_contains_no_plaintext_key_or_token(node):
    archive = await read_all(await open_stream(node))
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar_file:
        content = b"".join(tar_file.extractfile(member).read() for member in tar_file)
    root_key = node.core.components.barrier.keys.root_key()
    for secret in (root_key, root_key.hex().encode(), node.token.encode(), node.share.encode()):
        assert secret not in content
