"""An in-process node that archives its log into a fake object store, and a recovery into memory."""

import asyncio
import io
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

from support.fakes.object_store import MemoryObjectStore
from support.harness.clocks import FakeClock
from support.harness.polling import wait_until
from support.harness.raft_node import Body, RaftNode

from strongroom_cluster.archive.layout import is_authenticated_by
from strongroom_cluster.archive.tar import ArchiveInvalid
from strongroom_cluster.archive.unpack import read_archive_records
from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap, SnapshotRejected
from strongroom_node.backup.log_archive.keys import unlock_archive
from strongroom_node.backup.log_archive.reader import LogReader
from strongroom_node.backup.log_archive.replay import install_keys, replay_log
from strongroom_node.backup.log_archive.selection import RecoveryTarget
from strongroom_node.backup.object_stores.store import read_object
from strongroom_node.backup.snapshots.destination import Destination
from strongroom_node.backup.snapshots.verdict import Verdict
from strongroom_node.core.ceremonies.root_key_store import ROOT_KEY_PATH
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import BODY_OFFSET, FLAGS_OFFSET, is_bootstrap_key
from strongroom_storage.seal.errors import UnwrapFailed

AUTO = "sys/storage/raft/snapshot-auto"
SCHEDULE = {
    "interval": "24h", "retain": 10, "path_prefix": "daily", "storage_type": "local", "local_max_space": 1 << 30,
    "archive_log": True,
}  # fmt: skip


def read_state(backend) -> dict[bytes, bytes]:
    """Return the ciphertext of all records but the keys, which a recovery replaces with the current ones."""
    records = backend.scan_records(b"\x01")(1 << 20)
    return {key: record[FLAGS_OFFSET:] for key, record in records if not is_bootstrap_key(key)}


class ArchivingNode:
    """A node whose duties are stopped, so that a test takes each step. Every step advances the clock by a second.

    `states` has the state at each index that ends a `put`, and `root_keys` maps each wrapped root key to its value.
    """

    def __init__(self, folder, store=None, **options) -> None:
        self.folder, self.options = folder, options
        self.clock = FakeClock()
        self.bucket = store or MemoryObjectStore()
        self.node = None
        self.states: dict[int, dict[bytes, bytes]] = {}
        self.times: dict[int, float] = {}
        self.root_keys: dict[bytes, bytes] = {}

    def __getattr__(self, name):
        return getattr(self.node, name)

    @property
    def service(self):
        return self.node.cluster.snapshot_services.log_archives

    async def start(self) -> None:
        previous, self.node = self.node, RaftNode(self.folder, now=self.clock, **self.options)
        use_object_store(self.node, self.bucket)
        await self.core.start()
        if previous is None:
            await self.node.init()
        else:
            self.node.token, self.node.share = previous.token, previous.share
            await self.unseal()
        await self.stop_duties()

    async def stop_duties(self) -> None:
        await wait_until(lambda: self.core.active_duties.is_running)
        await self.core.duties.stop()
        await self.service.close()
        self.cluster.snapshot_services.auto_snapshots.destinations.end_tenure()
        self.remember_root_key()

    async def restart(self) -> None:
        await self.service.close()  # as in a crash, there is no last upload
        await self.core.stop()
        await self.start()

    def remember_root_key(self) -> None:
        barrier = self.store.barrier
        self.root_keys[barrier.get_plain(ROOT_KEY_PATH)] = barrier.keys.root_key()

    def create_unwrapper(self, *, is_current=True):
        """Return a seal that has only the current key, or only the first one."""
        wrapped = self.store.barrier.get_plain(ROOT_KEY_PATH) if is_current else next(iter(self.root_keys))
        return partial(unwrap_known_key, {wrapped: self.root_keys[wrapped]})

    async def configure(self, **changes) -> None:
        await self.request("update", f"{AUTO}/config/daily", **{**SCHEDULE, **changes})

    async def read_status(self):
        return (await self.request("read", f"{AUTO}/status/daily")).data

    async def put(self, name: str, value: str = "value") -> int:
        self.clock.advance(1)
        await self.node.put(name, value)
        index = self.store.applied_index
        self.states[index], self.times[index] = read_state(self.store.backend), self.clock()
        return index

    async def archive(self) -> None:
        self.clock.advance(1)
        await self.service.archive("daily")

    async def take_snapshot(self) -> None:
        self.clock.advance(1)
        await self.cluster.snapshot_services.auto_snapshots.take_snapshot("daily")

    async def rekey(self) -> None:
        started = await self.request("update", "sys/rekey/init", secret_shares=1, secret_threshold=1)
        done = await self.request("update", "sys/rekey/update", key=self.share, nonce=started.data["nonce"])
        [self.node.share] = done.data["keys_base64"]
        self.remember_root_key()

    async def save(self) -> bytes:
        response = await self.request("read", "sys/storage/raft/snapshot")
        return b"".join([chunk async for chunk in response.stream.pieces])

    async def restore(self, snapshot: bytes, *, is_forced=False, **fields) -> None:
        self.clock.advance(1)
        await self.request(
            "update", "sys/storage/raft/snapshot" + "-force" * is_forced, upload=Body(snapshot), **fields
        )
        await wait_until(lambda: "snapshots" in self.core.duties)
        await self.stop_duties()

    def list_objects(self, suffix: str) -> list[str]:
        return sorted(name for name in self.bucket.objects if name.endswith(suffix))

    async def recover(self, **target) -> Recovery:
        return await recover(self.bucket, self.create_unwrapper(), **target)


class _UnverifiedDestination(Destination):
    """Accepts every snapshot, which saves the start of a verifier process."""

    async def verify(self, _url, _verifier):
        return Verdict()


def use_object_store(node: RaftNode, store, *, is_manual: bool = True) -> None:
    """Make a node's schedules write to `store`. With `is_manual`, its duties take no snapshot and upload nothing."""
    cluster = node.cluster
    open_series = cluster.snapshot_services.auto_snapshots.destinations.open_series

    async def open_fake(name, schedule):
        destination = await open_series(name, schedule)
        destination.close()
        return _UnverifiedDestination(store, destination.series, schedule, destination.tenure)

    async def do_nothing():
        await asyncio.Event().wait()

    cluster.snapshot_services.auto_snapshots.destinations.open_series = open_fake
    if is_manual:
        cluster.snapshot_services.auto_snapshots.run = cluster.snapshot_services.log_archives.run = (
            cluster.snapshot_services.backup_monitor.run
        ) = do_nothing


@asynccontextmanager
async def running_archiving_node(folder, store=None, **options):
    """Run a node whose schedule `daily` has its first snapshot."""
    node = ArchivingNode(folder, store, **options)
    await node.start()
    try:
        await node.configure()
        await node.take_snapshot()
        yield node
    finally:
        await node.core.stop()


async def unwrap_known_key(root_keys: dict[bytes, bytes], get_plain) -> bytes:
    if (root_key := root_keys.get(get_plain(ROOT_KEY_PATH))) is None:
        raise UnwrapFailed("the seal has another key")
    return root_key


@dataclass
class Recovery:
    """A recovered state. `rejections` has the errors of the snapshots that were skipped."""

    backend: InmemBackend
    root_key: bytes
    reader: LogReader
    warnings: list[str]
    rejections: list[str]
    is_key_replaced: bool

    @property
    def state(self) -> dict[bytes, bytes]:
        return read_state(self.backend)

    def decrypt(self) -> dict[bytes, bytes]:
        """Unseal the state, and return the plaintext of every record."""
        barrier = Barrier(self.backend, None)
        barrier.unseal(self.root_key)
        return {key: barrier.read(key) for key in self.state}


async def recover(store, unwrap, backup_name="", **target) -> Recovery:
    """Recover from the first usable snapshot. Raises ArchiveError or SealError."""
    recovery_target = RecoveryTarget(**target)
    backup, warnings = await choose_backup(store, recovery_target, backup_name)
    rejections = []
    async for plan in backup.iter_plans(store, recovery_target):
        try:
            recovery = await _recover_plan(store, unwrap, plan, rejections)
        except SnapshotRejected as error:
            rejections.append(str(error))
        else:
            recovery.warnings += warnings
            return recovery
    raise SnapshotRejected("; ".join(rejections))


async def _recover_plan(store, unwrap, plan, rejections) -> Recovery:
    backend = InmemBackend()
    snapshot = io.BytesIO(await read_object(store, plan.snapshot.name, 1 << 30))
    try:
        contents = read_archive_records(snapshot, backend.apply, 1 << 30, lambda _size: None)
    except ArchiveInvalid as error:
        raise SnapshotRejected(f"{plan.snapshot.name}: {error}") from error
    keys = await unlock_archive(store, plan, unwrap) if plan.segments else None
    root_key = keys.root_key if keys else await unwrap(lambda path: backend.get(path.encode())[BODY_OFFSET:])
    if keys is None and not is_authenticated_by(root_key, contents.sums, contents.sealed_sums):
        raise SnapshotRejected(f"{plan.snapshot.name} failed authentication")
    reader = LogReader(partial(read_object, store), plan, keys and keys.keyring)
    await reader.verify_snapshot(contents)
    await replay_log(reader, backend)
    if keys:
        install_keys(reader, backend, keys)
    return Recovery(
        backend, root_key, reader, [*plan.warnings, *reader.warnings], rejections, bool(keys and keys.is_replaced)
    )


@dataclass
class Sample:
    """The objects of a stopped node, with the states and times of its writes."""

    objects: dict[str, bytes]
    states: dict[int, dict[bytes, bytes]]
    times: dict[int, float]
    unwrap: partial

    def create_store(self, objects=None) -> MemoryObjectStore:
        store = MemoryObjectStore()
        store.objects = self.objects if objects is None else objects
        return store

    async def recover(self, objects=None, **target) -> Recovery:
        return await recover(self.create_store(objects), self.unwrap, **target)


async def build_sample(folder) -> Sample:
    """Archive two snapshots an hour apart, and after each, two segments of two writes with a key rotation between."""
    async with running_archiving_node(folder) as node:
        for number in range(4):
            if number == 2:
                node.clock.advance(3600)
                await node.take_snapshot()
            if number % 2:
                await node.request("update", "sys/rotate")
            await node.put("overwritten", str(number))
            await node.put(f"secret-{number}")
            await node.archive()
        return Sample(node.bucket.objects, node.states, node.times, node.create_unwrapper())


async def check_damaged_copy(sample: Sample, objects: dict[str, bytes]) -> None:
    """Assert that each target gives its exact state, or an error that names a changed object and a reachable time."""
    changed = {name for name, _ in sample.objects.items() ^ objects.items()}
    # A missing segment is known only by the ID in the name of the next one, and a missing key set by its key term.
    markers = changed | {name.removesuffix(".seg").split("-")[-1] for name in changed if name not in objects}
    markers |= {name.split("/")[-1].split("-")[6][:16] for name in changed if name.endswith(".seg")}
    if any(name not in objects and not name.endswith(".seg") for name in changed):
        markers |= {"needs key term", "no snapshot", "no scheduled snapshot"}
    indexes = sorted(sample.states)
    for target in ({}, {"index": indexes[3]}, {"time": sample.times[indexes[-2]]}):
        try:
            recovery = await sample.recover(objects, **target)
        except ArchiveError as error:
            failure = error
        else:
            _check_state(sample, objects, recovery, target)
            continue
        assert any(marker in str(failure) for marker in markers), f"{changed}: {failure}"
        if isinstance(failure, ArchiveGap) and failure.reachable_time is not None:
            target = {"time": failure.reachable_time}  # noqa: PLW2901
            _check_state(sample, objects, await sample.recover(objects, **target), target)


def _check_state(sample: Sample, objects, recovery: Recovery, target) -> None:
    included = RecoveryTarget(**target).includes
    expected = [index for index, time in sample.times.items() if included(index, round(time * 1e6))]
    has_whole_tail = max(name for name in sample.objects if name.endswith(".seg")) in objects
    reached = recovery.reader.reached_index
    assert reached >= max(expected, default=0) or not has_whole_tail
    assert all(index in expected for index in sample.states if index <= reached)
    assert recovery.state == sample.states.get(reached, recovery.state)
    assert recovery.decrypt()
