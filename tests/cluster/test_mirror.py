"""`MirrorStore`: a read-only view of a store that another process writes."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.mirror import MirrorStore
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
    """The writing process, with the era that it reports to the mirror."""

    def __init__(self, folder: Path) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-c", WRITER, folder], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.era, self.standing, self.request_count = 0, -1, 0
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "ready\n"

    def do(self, line: str) -> None:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(line, file=self._process.stdin, flush=True)
        assert self._process.stdout.readline() == "done\n"

    async def request(self) -> int:
        self.request_count += 1
        if self.era < 0:
            raise ProposalRejected("nobody knows")
        return self.era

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
    mirror = MirrorStore(tmp_path, writer.request, lambda: writer.standing)
    await mirror.start()
    assert (mirror.applied_index, mirror.backend.get(b"k"), writer.request_count) == (1, b"\0" * 7 + b"\x01\x001", 2)
    writer.do("put 2")
    assert await mirror.log.read_index() == 2
    assert writer.request_count == 3
    writer.standing = 0  # no other node can have acknowledged a write
    writer.do("put 3")
    assert await mirror.log.read_index() == 3
    assert writer.request_count == 3
    writer.standing, writer.era = -1, -1
    with pytest.raises(ProposalRejected):
        await mirror.log.read_index()
    await mirror.close()


async def test_replaced_store_is_reopened(tmp_path: Path, writer: Writer) -> None:
    writer.do("grow")  # beyond this process's initial map size
    writer.do("put 1")
    mirror = MirrorStore(tmp_path, writer.request, lambda: writer.standing)
    await mirror.start()
    replaced_indexes, epoch = [], mirror.backend.epoch
    mirror.log.on_replaced.append(lambda: replaced_indexes.append(mirror.applied_index))
    writer.do("adopt")
    writer.standing = writer.era = 1
    assert (await mirror.log.read_index(), replaced_indexes, mirror.log.era) == (1, [1], 1)
    assert mirror.backend.get(b"k")[9:] == b"restored"
    assert mirror.backend.epoch > epoch
    writer.do("put 2")
    assert await mirror.log.read_index() == 2
    await mirror.close()


async def test_mirror_rejects_writes(tmp_path: Path, writer: Writer) -> None:
    mirror = MirrorStore(tmp_path, writer.request, lambda: 0)
    with pytest.raises(ProposalRejected):
        await mirror.log.propose(b"")
    with pytest.raises(NotActive):
        await mirror.barrier.put_plain({"core/seal-x": b"x"})
    assert not await mirror.log.wait_until_applied(1, 0.02)
    writer.do("put 1")
    assert await mirror.log.wait_until_applied(1, 5)
    await mirror.close()
