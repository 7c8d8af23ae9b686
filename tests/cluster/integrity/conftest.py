"""A single node with a checkpoint, and journal entries before and after it."""

import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.journal import FileJournal
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.store import open_store

ROOT_KEY = bytes(range(32))


class SingleNode:
    def __init__(self, directory: Path, storage: str) -> None:
        self.directory = directory
        self.storage = storage
        self.expected: dict[str, bytes] = {}

    async def start(self) -> None:
        if self.storage == "file":
            self.store = open_store(self.directory)
            await self.store.start()
        else:
            self.store = open_raft_store(self.directory, RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1"))
            if not self.store.log.last_index:
                self.store.bootstrap()
            await self.store.start()
            await self.store.start_raft(None)
            await wait_until(lambda: self.store.log.is_active)
        if not self.expected:
            await self.store.barrier.keyring.initialize(ROOT_KEY)
        self.store.barrier.unseal(ROOT_KEY)

    async def stop(self, *, is_killed: bool = False) -> None:
        if is_killed:  # the files of an open store are what a kill leaves
            self.directory = shutil.copytree(self.directory, self.directory.with_name(self.directory.name + "-killed"))
        await self.store.close()

    async def put(self, name: str, value: bytes = b"value") -> None:
        with self.store.barrier.view("k/").transaction() as tx:
            tx.put(name, value)
        await tx.commit()
        self.expected[name] = value

    async def checkpoint(self) -> None:
        await self.store._files.checkpointer.create_now()

    def list_kept(self) -> list[str]:
        return sorted(path.name.partition("-")[0] for path in self.directory.glob("corrupt/*"))

    async def assert_intact(self) -> None:
        view = self.store.barrier.view("k/")
        assert {name: view.get(name) for name in view.walk()} == self.expected
        assert await self.store.checker.check() == ((), True)


@pytest.fixture(autouse=True)
def _use_small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(FileJournal.__init__.__kwdefaults__, "segment_bytes", 16 << 10)


@pytest.fixture(params=["file", "raft"])
async def node(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[SingleNode]:
    single = SingleNode(tmp_path / "data", request.param)
    await single.start()
    await single.put("large", bytes(20_000))  # the checkpoint drops the first segments
    await single.put("before")
    await single.checkpoint()
    assert len(list(single.directory.glob("journal/*.log"))) == 1
    await single.put("since")
    await single.put("tail")
    yield single
    await single.store.close()
