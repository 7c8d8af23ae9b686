"""Rebuild the state at the target in a scratch store: load a snapshot that is intact, and replay the log."""

import asyncio
import io
import shlex
import shutil
from collections.abc import AsyncGenerator, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, cast

from strongroom_client.common.paths import list_matching
from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_cluster.formats import PREVIOUS_FORMAT
from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.errors import ArchiveError, SnapshotRejected
from strongroom_node.backup.log_archive.keys import ArchiveKeys, unlock_archive
from strongroom_node.backup.log_archive.reader import LogReader
from strongroom_node.backup.log_archive.replay import has_root_key, install_keys, replay_log
from strongroom_node.backup.log_archive.selection import RecoveryPlan
from strongroom_node.backup.object_stores.store import ObjectStore, read_object
from strongroom_node.backup.seal_info import read_key_records
from strongroom_node.backup.snapshots.layout import SCHEDULE_PREFIX, list_snapshots, parse_snapshot_url
from strongroom_node.backup.snapshots.schedule import decode_schedule
from strongroom_node.backup.snapshots.verdict import VerificationFailed
from strongroom_node.recovery.errors import RecoveryFailed
from strongroom_node.recovery.key_holders import ReplayedKeys
from strongroom_node.recovery.options import RecoveryOptions
from strongroom_node.recovery.scratch import FREE_BYTES_MIN, ScratchDirectory
from strongroom_node.recovery.unlock import RootKeyUnlocker
from strongroom_node.recovery.verification.checks import unseal_snapshot
from strongroom_node.recovery.verification.scratch import ScratchStore
from strongroom_node.sdk.errors import ObjectUnusable, RequestError
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.errors import StoreCorrupt
from strongroom_storage.seal.errors import SealError

STORE_NAME: Final = "recovered"
_LISTED_ERRORS_MAX: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class RebuiltState:
    """The origin of a rebuilt store, and its position: a log index and a Unix time.

    `reader` can continue with the later entries, and is None if no log was replayed. `is_log_complete` is false if the
    archive has entries that the reader cannot reach. `is_rekeyed` means that `root_key` has replaced the state's own.
    """

    root_key: bytes = field(repr=False)
    snapshot_url: str
    contents: ArchiveContents
    index: int
    time: float
    reader: LogReader | None = None
    is_log_complete: bool = False
    is_rekeyed: bool = False
    keys: ReplayedKeys | None = None
    warnings: tuple[str, ...] = ()

    @property
    def covered_index(self) -> int:
        """Return the index up to which the state lacks no write. Entries without a command may follow `index`."""
        return self.index if self.reader is None else self.reader.covered_index

    @property
    def storage_format(self) -> int:
        """Return the new cluster's format: that of all that was read, including later entries with revocations."""
        return max(PREVIOUS_FORMAT, self.contents.format, 0 if self.reader is None else self.reader.storage_format)


class _ObjectFile(io.RawIOBase):
    """A blocking view of an object's chunks. `read` returns one chunk, whatever its size."""

    def __init__(self, chunks: AsyncGenerator[bytes], runner: asyncio.Runner) -> None:
        self._chunks = chunks
        self._runner = runner

    def read(self, _size: int = -1) -> bytes:
        return self._runner.run(self._read_chunk())

    def close(self) -> None:
        if not self.closed:
            super().close()
            self._runner.run(self._chunks.aclose())

    async def _read_chunk(self) -> bytes:
        async for chunk in self._chunks:
            if chunk:
                return chunk
        return b""


class StateBuilder:
    """Builds the store in the subdirectory `STORE_NAME` of `scratch`. The store is closed when a method returns."""

    def __init__(
        self, scratch: ScratchDirectory, options: RecoveryOptions, unlocker: RootKeyUnlocker, runner: asyncio.Runner
    ) -> None:
        self._scratch = scratch
        self._directory = scratch.path / STORE_NAME
        self._options = options
        self._unlocker = unlocker
        self._runner = runner

    def build_from_file(self, path: Path) -> RebuiltState:
        """Load one snapshot file. Raises ArchiveError, OSError or RecoveryFailed."""
        with self._create_store() as state, path.open("rb") as file:
            contents = self._load_snapshot(state, file, str(path))
            root_key = self._unlock_snapshot(state, contents, str(path))
            warnings = (*_describe_unused_archives(state), *_describe_later_files(path))
        time = datetime.fromisoformat(contents.meta["created"]).timestamp()
        return RebuiltState(
            root_key=root_key,
            snapshot_url=str(path),
            contents=contents,
            index=contents.index,
            time=time,
            warnings=warnings,
        )

    def build_from_backup(self, store: ObjectStore) -> RebuiltState:
        """Use the latest snapshot that is intact. Raises ArchiveError, RequestError or RecoveryFailed."""
        target = self._options.target
        backup, warnings = self._runner.run(choose_backup(store, target, self._options.backup))
        plans = backup.iter_plans(store, target)
        rejections: list[str] = []

        async def find_next_plan() -> RecoveryPlan | None:
            return await anext(plans, None)

        while (plan := self._runner.run(find_next_plan())) is not None:
            notes = [f"{rejection}; an earlier snapshot was used" for rejection in rejections]
            try:
                state = self._follow_plan(store, plan, notes)
            except SnapshotRejected as error:
                rejections.append(str(error))
            except (ArchiveError, RecoveryFailed) as error:
                others = [each.name for each in backup.alternatives if each.series != plan.snapshot.series]
                advice = [f"to try another schedule, use -backup={name}" for name in others[:_LISTED_ERRORS_MAX]]
                raise RecoveryFailed("; ".join([*notes[-_LISTED_ERRORS_MAX:], str(error), *advice])) from error
            else:
                last_index = max((each.last_index for each in (*plan.segments, *plan.later_segments)), default=0)
                has_later_writes = backup.is_superseded or any(each.index > last_index for each in backup.snapshots)
                is_log_complete = state.is_log_complete and not has_later_writes
                return replace(state, is_log_complete=is_log_complete, warnings=(*warnings, *state.warnings))
        reasons = "".join(f"\n  {rejection}" for rejection in rejections[:_LISTED_ERRORS_MAX])
        raise RecoveryFailed(
            f"no intact snapshot of {backup.name} leads to the target; -list shows other times and backups{reasons}"
        )

    def _follow_plan(self, store: ObjectStore, plan: RecoveryPlan, warnings: list[str]) -> RebuiltState:
        """Build the state of one plan. `warnings` is extended even if that fails."""
        run = self._runner.run
        url = f"{store.url}/{plan.snapshot.name}"
        keys = None
        if plan.segments:  # first, so that wrong keys fail before a long download
            try:
                with _translate_seal_errors(f"{store.url}/{plan.log_prefix}"):
                    keys = run(unlock_archive(store, plan, self._unlocker.unwrap))
            except ArchiveError as error:
                warnings.append(f"{error}; the snapshot's own keys were used")
        with self._create_store() as state:
            with _ObjectFile(store.read(plan.snapshot.name), self._runner) as file:
                contents = self._load_snapshot(state, cast("BinaryIO", file), url)
            series = plan.snapshot.series
            if series is not None and contents.meta.get("cluster_id") != series.cluster_id:
                raise SnapshotRejected(f"the snapshot {url} was replaced by one of another cluster")
            if keys is None:
                root_key = self._unlock_snapshot(state, contents, url)
                keyring = Keyring.decode(state.barrier.keys.require_keyring().encode())  # outlives the barrier's
                time_micros = seconds_to_micros(plan.snapshot.started_at)
                keys = ArchiveKeys(root_key, keyring, read_key_records(state.backend), time_micros)
            reader = LogReader(partial(_read_segment, store), plan, keys.keyring)
            run(reader.verify_snapshot(contents))
            if not plan.segments and plan.target.index is None:
                warnings += _describe_unused_archives(state)
        is_rekeyed, replayed_keys = self._replay_log(reader, keys) if plan.segments else (False, None)
        return RebuiltState(
            root_key=keys.root_key,
            snapshot_url=url,
            contents=contents,
            index=reader.reached_index,
            time=reader.reached_time,
            reader=reader if plan.segments else None,
            is_log_complete=bool(plan.segments) and not plan.warnings,
            is_rekeyed=is_rekeyed,
            keys=replayed_keys,
            warnings=(*warnings, *plan.warnings, *plan.describe_shortfall(), *reader.warnings),
        )

    def _replay_log(self, reader: LogReader, keys: ArchiveKeys) -> tuple[bool, ReplayedKeys]:
        """Replay the log and install the keys. Return whether that replaced the root key, and the key records."""

        def show_progress(_fraction: float) -> None:
            self._options.on_progress("Replaying", reader.segments_read, len(reader.plan.segments))

        with closing(self._scratch.create_store(STORE_NAME)) as store:
            at_snapshot = read_key_records(store)
            self._runner.run(replay_log(reader, store, show_progress))
            is_rekeyed = not has_root_key(store, keys.root_key)
            replayed_keys = ReplayedKeys(keys, at_snapshot, read_key_records(store))
            install_keys(reader, store, keys)
            store.flush()
        return is_rekeyed, replayed_keys

    @contextmanager
    def _create_store(self) -> Iterator[ScratchStore]:
        shutil.rmtree(self._directory, ignore_errors=True)  # the remains of a rejected snapshot
        self._directory.mkdir(mode=0o700)
        with closing(ScratchStore(self._directory, FREE_BYTES_MIN)) as state:
            yield state

    def _load_snapshot(self, state: ScratchStore, file: BinaryIO, url: str) -> ArchiveContents:
        try:
            return state.load(file, lambda _read_bytes: self._options.on_progress("Reading", state.record_count, 0))
        except (VerificationFailed, RequestError) as error:
            raise SnapshotRejected(f"the snapshot {url} cannot be used: {error}") from error

    def _unlock_snapshot(self, state: ScratchStore, contents: ArchiveContents, url: str) -> bytes:
        """Authenticate a snapshot with its own root key. A wrong key is no reason to settle for an earlier one."""
        try:
            with _translate_seal_errors(url):
                unwrap = self._unlocker.unwrap
                unseal_snapshot(state.barrier, contents, lambda key: self._runner.run(unwrap(key.barrier.get_plain)))
        except (VerificationFailed, StoreCorrupt) as error:
            raise SnapshotRejected(f"the snapshot {url} cannot be used: {error}") from error
        return state.barrier.keys.root_key()


async def _read_segment(store: ObjectStore, name: str, bytes_max: int) -> bytes:
    """Read a segment. Raises ObjectUnusable, which is a gap, only if the store still responds to other requests."""
    try:
        return await read_object(store, name, bytes_max)
    except RequestError as error:
        await list_snapshots(store)  # an outage must not cost later writes and revocations
        raise ObjectUnusable(*error.messages) from error


def _describe_later_files(path: Path) -> Iterator[str]:
    """Yield a warning if a file's schedule has saved a later one. The recovery command of 0.6.0 names one file."""
    path = path.absolute()
    if (used := parse_snapshot_url(str(path))) is None:
        return
    try:
        files = list_matching(path.parent, "*.snap")
    except OSError as error:  # the file itself was readable
        yield f"cannot check {path.parent} for a later snapshot: {error.strerror}"
        return
    snapshots = filter(None, (parse_snapshot_url(str(file)) for file in files))
    positions = ((each.started_at, each.index) for each in snapshots if each.backup_name == used.backup_name)
    if any(position > (used.started_at, used.index) for position in positions):
        flags = [f"-from={str(path).removesuffix(used.name)}", f"-backup={used.backup_name}"]
        yield f"the directory has a later snapshot; to recover the latest state, use {shlex.join(flags)}"


def _describe_unused_archives(state: ScratchStore) -> Iterator[str]:
    """Yield a warning for each log archive that an unsealed snapshot's own schedules promise."""
    schedules = state.barrier.view(SCHEDULE_PREFIX)
    for name in schedules.walk():
        if (schedule := schedules.get_cached(name, decode_schedule)) is not None and schedule.archive_log:
            yield (
                f'every write after the snapshot is missing: the schedule "{name}" has archive_log=true, but no log'
                f" follows the snapshot here; look for log/ below its path_prefix, {schedule.path_prefix}"
            )


@contextmanager
def _translate_seal_errors(url: str) -> Iterator[None]:
    try:
        yield
    except SealError as error:
        raise RecoveryFailed(f"cannot decrypt {url}: {error}") from error
