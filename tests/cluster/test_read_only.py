"""`ReadOnlyStore`: a read-only view of a store that another process writes."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.read_only import ReadOnlyStore
from strongroom_storage.errors import NotActive

pytestmark = pytest.mark.integration

ROOT = bytes(range(32))

# Applies one command per input line and confirms it. LMDB allows each process to open a file only once.
WRITER = """
import asyncio, sys
from pathlib import Path
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.command import encode_write
from strongroom_storage.backends.lmdb import LMDBBackend

folder = Path(sys.argv[1])
backend = LMDBBackend(folder, map_bytes_min=1 << 20)
machine = StateMachine(backend)
print("ready", flush=True)
for line in sys.stdin:
    what, _, value = line.strip().partition(" ")
    if what == "put":
        machine.apply(machine.applied_index + 1, 1, encode_write([(b"k", b"\\0" + value.encode())]))
    elif what == "grow":
        machine.apply(machine.applied_index + 1, 1, encode_write([(b"big%d" % n, bytes(500_000)) for n in range(9)]))
    else:
        (folder / "other").mkdir()
        other = LMDBBackend(folder / "other")
        StateMachine(other).apply(1, 1, encode_write([(b"k", b"\\0restored")]))
        other.sync()
        other.close()
        backend.replace_with(folder / "other" / "data.mdb")
        machine.reload()
    print("done", flush=True)
"""


class Writer:
    """The writing process, with the store generation that it reports to the read-only process."""

    def __init__(self, folder: Path) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-c", WRITER, folder], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.store_generation, self.single_node_store_generation, self.request_count = 0, -1, 0
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "ready\n"

    def do(self, line: str) -> None:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(line, file=self._process.stdin, flush=True)
        assert self._process.stdout.readline() == "done\n"

    async def request(self) -> int:
        self.request_count += 1
        if self.store_generation < 0:
            raise ProposalRejected("nobody knows")
        return self.store_generation

    def close(self) -> None:
        with self._process:
            self._process.kill()


@pytest.fixture
def writer(tmp_path: Path) -> Iterator[Writer]:
    process = Writer(tmp_path)
    yield process
    process.close()


async def test_read_index_queries_the_core_process_except_on_a_single_node(tmp_path: Path, writer: Writer) -> None:
    writer.do("put 1")
    read_only_store = ReadOnlyStore(tmp_path, writer.request, lambda: writer.single_node_store_generation)
    await read_only_store.start()
    assert (read_only_store.applied_index, read_only_store.backend.get(b"k"), writer.request_count) == (
        1,
        b"\0" * 7 + b"\x01\x001",
        2,
    )
    writer.do("put 2")
    assert await read_only_store.log.read_index() == 2
    assert writer.request_count == 3
    writer.single_node_store_generation = 0  # no other node can have acknowledged a write
    writer.do("put 3")
    assert await read_only_store.log.read_index() == 3
    assert writer.request_count == 3
    writer.single_node_store_generation, writer.store_generation = -1, -1
    with pytest.raises(ProposalRejected):
        await read_only_store.log.read_index()
    await read_only_store.close()


async def test_replaced_store_is_reopened(tmp_path: Path, writer: Writer) -> None:
    writer.do("grow")  # beyond this process's initial map size
    writer.do("put 1")
    read_only_store = ReadOnlyStore(tmp_path, writer.request, lambda: writer.single_node_store_generation)
    await read_only_store.start()
    replaced_indexes, epoch = [], read_only_store.backend.epoch
    read_only_store.log.on_replaced.append(lambda: replaced_indexes.append(read_only_store.applied_index))
    writer.do("adopt")
    writer.single_node_store_generation = writer.store_generation = 1
    assert (await read_only_store.log.read_index(), replaced_indexes, read_only_store.log.store_generation) == (
        1,
        [1],
        1,
    )
    assert read_only_store.backend.get(b"k")[9:] == b"restored"
    assert read_only_store.backend.epoch > epoch
    writer.do("put 2")
    assert await read_only_store.log.read_index() == 2
    await read_only_store.close()


async def test_read_only_store_rejects_writes(tmp_path: Path, writer: Writer) -> None:
    read_only_store = ReadOnlyStore(tmp_path, writer.request, lambda: 0)
    with pytest.raises(ProposalRejected):
        await read_only_store.log.propose(b"")
    with pytest.raises(NotActive):
        await read_only_store.barrier.put_plain({"core/seal-x": b"x"})
    assert not await read_only_store.log.wait_until_applied(1, 0.02)
    writer.do("put 1")
    assert await read_only_store.log.wait_until_applied(1, 5)
    await read_only_store.close()
