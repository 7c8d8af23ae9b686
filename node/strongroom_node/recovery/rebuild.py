"""Rebuild the state at the target in a scratch store: load a snapshot that is intact, and replay the log."""

import asyncio
import io
import shutil
from collections.abc import AsyncGenerator, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, cast

from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.errors import ArchiveError, SnapshotRejected
from strongroom_node.backup.log_archive.keys import ArchiveKeys, unlock_archive
from strongroom_node.backup.log_archive.reader import LogReader
from strongroom_node.backup.log_archive.replay import has_root_key, install_keys, replay_log
from strongroom_node.backup.log_archive.selection import RecoveryPlan
from strongroom_node.backup.object_stores.store import ObjectStore, read_object
from strongroom_node.backup.snapshots.verdict import VerificationFailed
from strongroom_node.recovery.errors import RecoveryFailed
from strongroom_node.recovery.options import RecoveryOptions
from strongroom_node.recovery.scratch import FREE_BYTES_MIN, ScratchDirectory
from strongroom_node.recovery.unlock import RootKeyUnlocker
from strongroom_node.recovery.verification.checks import unseal_snapshot
from strongroom_node.recovery.verification.scratch import ScratchStore
from strongroom_node.sdk.errors import ObjectUnusable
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
    warnings: tuple[str, ...] = ()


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
        time = datetime.fromisoformat(contents.meta["created"]).timestamp()
        return RebuiltState(
            root_key=root_key, snapshot_url=str(path), contents=contents, index=contents.index, time=time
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
            try:
                skipped = (f"{rejection}; an earlier snapshot was used" for rejection in rejections)
                state = self._follow_plan(store, plan, [*warnings, *skipped])
                return replace(state, is_log_complete=False) if backup.is_superseded else state
            except SnapshotRejected as error:
                rejections.append(str(error))
            except ArchiveError as error:
                raise ArchiveError("; ".join([*rejections[:_LISTED_ERRORS_MAX], str(error)])) from error
        reasons = "".join(f"\n  {rejection}" for rejection in rejections[:_LISTED_ERRORS_MAX])
        raise RecoveryFailed(f"no intact snapshot of {backup.name} leads to the target{reasons and ':'}{reasons}")

    def _follow_plan(self, store: ObjectStore, plan: RecoveryPlan, warnings: list[str]) -> RebuiltState:
        run = self._runner.run
        url = f"{store.url}/{plan.snapshot.name}"
        keys = None
        if plan.segments:  # first, so that wrong keys fail before a long download
            with _translate_seal_errors(f"{store.url}/{plan.log_prefix}"):
                keys = run(unlock_archive(store, plan, self._unlocker.unwrap))
        reader = LogReader(partial(read_object, store), plan, None if keys is None else keys.keyring)
        with self._create_store() as state:
            with _ObjectFile(store.read(plan.snapshot.name), self._runner) as file:
                contents = self._load_snapshot(state, cast("BinaryIO", file), url)
            series = plan.snapshot.series
            if series is not None and contents.meta.get("cluster_id") != series.cluster_id:
                raise SnapshotRejected(f"the snapshot {url} was replaced by one of another cluster")
            run(reader.verify_snapshot(contents))
            root_key = self._unlock_snapshot(state, contents, url) if keys is None else keys.root_key
        is_rekeyed, key_warnings = (False, []) if keys is None else self._replay_log(reader, keys)
        return RebuiltState(
            root_key=root_key,
            snapshot_url=url,
            contents=contents,
            index=reader.reached_index,
            time=reader.reached_time,
            reader=reader if plan.segments else None,
            is_log_complete=bool(plan.segments) and not plan.warnings,
            is_rekeyed=is_rekeyed,
            warnings=(*warnings, *key_warnings, *plan.warnings, *reader.warnings),
        )

    def _replay_log(self, reader: LogReader, keys: ArchiveKeys) -> tuple[bool, list[str]]:
        """Replay the log and install the keys. Return whether that replaced the root key, and warnings."""

        def show_progress(_fraction: float) -> None:
            self._options.on_progress("Replaying", reader.segments_read, len(reader.plan.segments))

        with closing(self._scratch.create_store(STORE_NAME)) as store:
            self._runner.run(replay_log(reader, store, show_progress))
            is_rekeyed = not has_root_key(store, keys.root_key)
            warnings = install_keys(reader, store, keys)
            store.flush()
        return is_rekeyed, warnings

    @contextmanager
    def _create_store(self) -> Iterator[ScratchStore]:
        shutil.rmtree(self._directory, ignore_errors=True)  # the remains of a rejected snapshot
        self._directory.mkdir(mode=0o700)
        with closing(ScratchStore(self._directory, FREE_BYTES_MIN)) as state:
            yield state

    def _load_snapshot(self, state: ScratchStore, file: BinaryIO, url: str) -> ArchiveContents:
        try:
            return state.load(file, lambda _read_bytes: self._options.on_progress("Reading", state.record_count, 0))
        except (VerificationFailed, ObjectUnusable) as error:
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


@contextmanager
def _translate_seal_errors(url: str) -> Iterator[None]:
    try:
        yield
    except SealError as error:
        raise RecoveryFailed(f"cannot decrypt {url}: {error}") from error
