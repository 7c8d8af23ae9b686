"""The steps of a handback: verify the snapshot, convert its records, and write Vault's `file` storage."""

import time
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import lmdb

from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.backup.snapshots.verdict import VerificationFailed
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.handback.context import Handback
from strongroom_node.handback.converters import registry
from strongroom_node.handback.errors import HandbackFailed
from strongroom_node.handback.file_storage import require_empty, write_storage
from strongroom_node.handback.keys import SnapshotKeys
from strongroom_node.handback.source import SnapshotRecords
from strongroom_node.handback.target import VaultStore
from strongroom_node.recovery.destination import DiskSpace, ProgressCallback, measure_free_bytes
from strongroom_node.recovery.scratch import FREE_BYTES_MIN, ScratchDirectory
from strongroom_node.recovery.verification.checks import unseal_snapshot
from strongroom_node.recovery.verification.offline import ShareReader, create_configured_seals
from strongroom_node.recovery.verification.scratch import ScratchStore, open_scratch_store
from strongroom_node.takeover.errors import describe_item_error, is_item_error
from strongroom_node.takeover.report import Report, SourceInfo
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.errors import SealError
from strongroom_storage.seal.shares import ShareConfig

_FILE_BLOCK_BYTES: Final = 4096


@dataclass(frozen=True, slots=True, kw_only=True)
class HandbackOptions:
    """The command's input. Without `write_target`, this is a dry run. `config_paths` provide the seal."""

    snapshot_path: str
    directory: str
    environ: Mapping[str, str]
    read_share: ShareReader
    config_paths: Sequence[str] = ()
    use_recovery_keys: bool = False
    is_openbao: bool = False
    write_target: bool = False
    accepted_omissions: Container[str] = ()
    on_progress: ProgressCallback = lambda _phase, _count, _total: None
    now: Callable[[], float] = time.time


@dataclass(frozen=True, slots=True, kw_only=True)
class HandbackResult:
    """The report, the omissions not yet accepted, the disk space of the run, and the shares that unseal the result."""

    report: dict[str, Any]
    unaccepted_omissions: list[str]
    scratch_space: DiskSpace
    storage_space: DiskSpace
    has_recovery_keys: bool
    shares: ShareConfig


def hand_back(options: HandbackOptions) -> HandbackResult:
    """Convert a snapshot, and write the directory unless this is a dry run or an omission was not accepted.

    Raises HandbackFailed.
    """
    try:
        seals = create_configured_seals(options.config_paths, options.environ) if options.config_paths else None
    except ValueError as error:
        raise HandbackFailed(f"the configuration is invalid: {error}") from error
    keys = SnapshotKeys(seals, options.read_share, use_recovery_keys=options.use_recovery_keys)
    try:
        require_empty(Path(options.directory))
        with ExitStack() as stack:
            parent = options.environ.get("TMPDIR") or None
            path = Path(stack.enter_context(TemporaryDirectory(prefix="strongroom-handback-", dir=parent)))
            scratch = stack.enter_context(closing(ScratchDirectory(path)))
            snapshot = stack.enter_context(open_scratch_store(path / "snapshot", FREE_BYTES_MIN))
            return _run_steps(options, keys, scratch, snapshot)
    except (VerificationFailed, SealError, StorageError, lmdb.Error) as error:
        raise HandbackFailed(str(error)) from error
    except OSError as error:
        raise _build_file_error(error) from error


def _run_steps(
    options: HandbackOptions, keys: SnapshotKeys, scratch: ScratchDirectory, snapshot: ScratchStore
) -> HandbackResult:
    scratch_free_bytes = measure_free_bytes(str(scratch.path))
    contents = _load_snapshot(options, snapshot)
    if contents.format > LATEST_FORMAT:
        raise HandbackFailed(f"the snapshot has storage format {contents.format}: run a newer release's handback")
    unseal_snapshot(snapshot.barrier, contents, keys.unwrap_root_key)
    combined_key = keys.read_combined_key(snapshot.barrier)
    stored_keys = StoredKeys(snapshot.barrier.get_plain)
    report = Report()
    store = SnapshotRecords(snapshot, scratch, report)
    store.load(lambda count: options.on_progress("Indexing", count, snapshot.record_count))
    store.on_progress = lambda count: options.on_progress("Converting", count, len(store.outcomes))
    target = VaultStore(scratch)
    handback = Handback(
        store=store, target=target, is_openbao=options.is_openbao, report=report, now=options.now(), scratch=scratch
    )
    _convert(handback)
    target.put_keys(
        combined_key, stored_keys.share_config, handback.now, snapshot.barrier.keys.require_keyring().rotation
    )
    source = SourceInfo("Strongroom", "", str(contents.meta.get("cluster_name", "")), contents.index)
    needed_bytes = sum(len(value) * 4 // 3 + _FILE_BLOCK_BYTES for _, value in target.iter_records())
    scratch_bytes = scratch.measure_bytes() + snapshot.backend.size_bytes() + FREE_BYTES_MIN
    result = HandbackResult(
        report={**report.describe(source, store.count_outcomes()), "target": handback.product},
        unaccepted_omissions=sorted(path for path in report.omitted if path not in options.accepted_omissions),
        scratch_space=DiskSpace(str(scratch.path.parent), scratch_bytes, scratch_free_bytes),
        storage_space=DiskSpace(options.directory, needed_bytes, measure_free_bytes(options.directory)),
        has_recovery_keys=not stored_keys.is_shamir,
        shares=stored_keys.share_config,
    )
    if options.write_target and not result.unaccepted_omissions:
        _write_directory(options, target)
    return result


def _load_snapshot(options: HandbackOptions, snapshot: ScratchStore) -> ArchiveContents:
    try:
        archive = Path(options.snapshot_path).open("rb")  # noqa: SIM115 -- only this call's error names the file
    except OSError as error:
        raise _build_file_error(error) from error
    with archive:
        return snapshot.load(archive, lambda _bytes: options.on_progress("Reading", snapshot.record_count, 0))


def _convert(handback: Handback) -> None:
    try:
        registry.load_attribute("core.namespaces:convert_namespaces")(handback)
        for step in map(registry.load_attribute, registry.STEPS):
            for namespace in handback.namespaces.values():
                step(namespace)
        registry.load_attribute("core.leftovers:omit_unknown_records")(handback)
    except Exception as error:
        if is_item_error(error):  # its message may quote a value
            raise HandbackFailed(
                f"a table of the snapshot cannot be converted: {describe_item_error(error)}"
            ) from error
        raise


def _write_directory(options: HandbackOptions, target: VaultStore) -> None:
    try:
        write_storage(
            Path(options.directory),
            target.iter_records(),
            lambda count: options.on_progress("Writing", count, target.write_count),
        )
    except OSError as error:  # the scratch store would report it as its own
        raise HandbackFailed(f"cannot write {options.directory}: {error.strerror}") from error


def _build_file_error(error: OSError) -> HandbackFailed:
    return HandbackFailed(f"{error.filename}: {error.strerror}" if error.filename else str(error))
