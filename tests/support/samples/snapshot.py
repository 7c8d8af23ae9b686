"""A real node's snapshot with marked names and values, and ways to spoil it."""

import io
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec
from support.harness.raft_node import RaftNode, running_raft_node

from strongroom_cluster.archive.layout import ArchiveOrigin, ChecksumAuthenticator
from strongroom_cluster.archive.unpack import read_archive_records
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.membership import Members
from strongroom_node.seals.registry import create_seal
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import INDEX

MARKER = "m4rk3d"
"""Part of every name and value in the sample, so that a test can search for leaks."""
SEAL_KEY = "5e" * 32
_ORIGIN = ArchiveOrigin("test", "2026-01-02T03:04:05Z", 1_767_323_045, "id", "name", {}, 1)


def create_static_seal(key: str = SEAL_KEY):
    return create_seal("static", {"current_key_id": "k1", "current_key": key})


async def fill_node(node: RaftNode) -> None:
    """Write 4 secrets; 7 of their versions have data, and others are destroyed or trimmed. Uses two key terms."""
    await node.request("update", f"sys/mounts/{MARKER}", type="kv", options={"version": "2"})
    await node.request("update", f"sys/mounts/{MARKER}-v1", type="kv")
    await node.request(
        "update", f"sys/policies/acl/{MARKER}", policy=f'path "{MARKER}/*" {{ capabilities = ["read"] }}'
    )
    await node.request("update", f"{MARKER}/config", max_versions=3)
    await node.request("update", f"{MARKER}-v1/{MARKER}", password=MARKER)
    for name, versions in (("a", 5), ("dir/b", 3), ("c", 2)):
        for _ in range(versions):
            await node.request("update", f"{MARKER}/data/{name}-{MARKER}", data={"password": MARKER})
        if name == "a":
            await node.request("update", "sys/rotate")
    await node.request("update", f"{MARKER}/destroy/dir/b-{MARKER}", versions=[1])
    await node.request("update", f"{MARKER}/delete/c-{MARKER}", versions=[1])


async def save_snapshot(node: RaftNode) -> bytes:
    return b"".join([chunk async for chunk in node.cluster.snapshot_services.snapshots.open_stream()])


@dataclass(frozen=True)
class SampleSnapshot:
    archive: bytes
    root_key: bytes

    def rewrite(self, change: Callable[[SnapshotEditor], object], mac_key: bytes | None = None) -> bytes:
        """Return the archive that a node would save if its store had been changed: checksums and MAC are valid."""
        backend = InmemBackend()
        contents = read_archive_records(io.BytesIO(self.archive), backend.apply, 1 << 30, lambda _done: None)
        barrier = Barrier(backend, None)
        barrier.unseal(self.root_key)
        change(SnapshotEditor(barrier))
        authenticator = ChecksumAuthenticator(mac_key or self.root_key)
        position = (contents.index, contents.term)
        writer = ArchiveWriter(backend.open_read_view(), position, Members({"n0": "a:1"}), _ORIGIN, authenticator)
        return b"".join(writer.iter_chunks())


@dataclass(frozen=True)
class SnapshotEditor:
    """Changes records below the barrier. `part` selects the first key that contains it."""

    barrier: Barrier

    def find_keys(self, part: str) -> list[bytes]:
        return [key for key in self.barrier.backend.scan_keys(b"")(10_000) if part.encode() in key]

    def change_record(self, part: str, change: Callable[[bytes], bytes | None]) -> None:
        key = self.find_keys(part)[0]
        self.barrier.backend.apply([(key, change(self.barrier.backend.get(key)))])

    def delete(self, part: str) -> None:
        self.change_record(part, lambda _record: None)

    def encrypt(self, key: bytes, value: bytes) -> None:
        self.barrier.backend.apply([(key, INDEX.pack(1) + self.barrier.keys.encrypt_record(key, value))])

    def replace_value(self, part: str, value: bytes) -> None:
        self.encrypt(self.find_keys(part)[0], value)

    def change_mount(self, path: str, **fields: object) -> None:
        for key in self.find_keys("core/mounts/"):
            mount = msgspec.msgpack.decode(self.barrier.read(key))
            if mount["path"] == path:
                self.encrypt(key, msgspec.msgpack.encode(mount | fields))


async def create_sample(folder: Path) -> SampleSnapshot:
    """Fill a node under the static seal, and return its snapshot."""
    async with running_raft_node(folder, seal=create_static_seal()) as node:
        await fill_node(node)
        return SampleSnapshot(await save_snapshot(node), node.store.barrier.keys.root_key())
