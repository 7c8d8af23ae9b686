"""The steps of a takeover (a migration from Vault): copy the source, convert, verify, and write the target storage."""

import asyncio
import shutil
import time
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, Protocol

import lmdb

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.journal import SEGMENT_BYTES
from strongroom_cluster.transfer import ExportedState
from strongroom_node.config.load import load_config
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.storage import DATABASE_CREDENTIAL_VARIABLES
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.hold import TakeoverHold
from strongroom_node.ha.snapshots.verdict import Verdict, VerificationFailed
from strongroom_node.server.seals import create_seals
from strongroom_node.storages.transfers import TRANSFERS
from strongroom_node.takeover.context import Conversion
from strongroom_node.takeover.converters import registry
from strongroom_node.takeover.converters.core.leftovers import omit_unknown_records
from strongroom_node.takeover.converters.core.namespaces import convert_namespaces
from strongroom_node.takeover.errors import TakeoverFailed, describe_item_error, is_item_error
from strongroom_node.takeover.keys import initialize_target
from strongroom_node.takeover.records import SourceStore
from strongroom_node.takeover.report import Report
from strongroom_node.takeover.scratch import FREE_BYTES_MIN, ScratchDirectory
from strongroom_node.takeover.source import copy_source
from strongroom_node.takeover.target import TargetStore
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.verification.checks import check_store
from strongroom_node.verification.offline import ShareReader
from strongroom_node.verification.scratch import ScratchStore
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.shares import ShareConfig

_PROGRESS_INTERVAL_RECORDS: Final = 2048
_LOG_INDEX_MIN: Final = 1000
"""Minimum log index of the converted state.

It must exceed the log index of an empty target database, which grows with each takeover attempt.
"""


class ProgressCallback(Protocol):
    """Receives a phase, the number of records that it has processed, and their `total`, which is 0 if unknown."""

    def __call__(self, phase: str, count: int, total: int, /) -> None:
        """Show the progress. This may run on another thread, and an exception aborts the run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TakeoverOptions:
    """The command's input. Without `write_target`, this is a dry run.

    `accepted_omissions` are the paths that may be omitted.
    """

    config_paths: Sequence[str]
    environ: Mapping[str, str]
    read_share: ShareReader
    snapshot_path: str = ""
    source_config_paths: Sequence[str] = ()
    write_target: bool = False
    accepted_omissions: Container[str] = ()
    on_progress: ProgressCallback = lambda _phase, _count, _total: None
    now: Callable[[], float] = time.time


@dataclass(frozen=True, slots=True)
class DiskSpace:
    """The bytes that a run needs in a directory, and the bytes free before the run. `path` is empty for a database."""

    path: str
    needed_bytes: int
    free_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class TakeoverResult:
    """The report, the omissions not yet accepted, the disk space of the run, and the source's and the new seal."""

    report: dict[str, Any]
    unaccepted_omissions: list[str]
    scratch_space: DiskSpace
    storage_space: DiskSpace
    source_seal: str
    target_seal: str
    shares: ShareConfig


def take_over(options: TakeoverOptions) -> TakeoverResult:
    """Convert the source, and write the target unless this is a dry run or an omission was not accepted.

    Raises TakeoverFailed.
    """
    try:
        config, storage_type = _load_target_config(options)
        with ExitStack() as stack:
            parent = options.environ.get("TMPDIR") or None
            path = Path(stack.enter_context(TemporaryDirectory(prefix="strongroom-takeover-", dir=parent)))
            scratch = stack.enter_context(closing(ScratchDirectory(path)))
            return _run_steps(options, config, storage_type, scratch, stack.enter_context(asyncio.Runner()))
    except (ClusterError, ConfigInvalid, StorageError, lmdb.Error) as error:
        raise TakeoverFailed(str(error)) from error
    except OSError as error:
        raise TakeoverFailed(f"{error.filename}: {error.strerror}" if error.filename else str(error)) from error
    except VerificationFailed as error:
        raise TakeoverFailed(f"the converted state fails verification: {error}") from error


def _load_target_config(options: TakeoverOptions) -> tuple[ServerConfig, str]:
    config = load_config(options.config_paths, options.environ).config
    if config.storage is None or config.storage.type not in TRANSFERS:
        raise ConfigInvalid(f"the new storage must be one of {', '.join(sorted(TRANSFERS))}")
    return config, config.storage.type


def _run_steps(
    options: TakeoverOptions, config: ServerConfig, storage_type: str, scratch: ScratchDirectory, runner: asyncio.Runner
) -> TakeoverResult:
    transfer = TRANSFERS[storage_type]
    if options.write_target or storage_type not in DATABASE_CREDENTIAL_VARIABLES:  # checking a database writes to it
        runner.run(transfer.require_empty(config))
    directory = config.storage.path if config.storage and storage_type not in DATABASE_CREDENTIAL_VARIABLES else ""
    scratch_free_bytes = _measure_free_bytes(str(scratch.path))
    storage_free_bytes = _measure_free_bytes(directory) if directory else 0
    seal = create_seals(config.seals, Metrics())[0]
    report = Report()
    store = SourceStore(scratch, report)
    source, keys = copy_source(
        store,
        options.snapshot_path,
        options.source_config_paths,
        options.environ,
        options.read_share,
        lambda count: options.on_progress("Reading", count, 0),
        runner,
    )
    store.on_progress = lambda count: options.on_progress("Converting", count, len(store.outcomes))
    core_config = CoreConfig(config.default_lease_ttl, config.max_lease_ttl, api_addr=config.api_addr)
    with closing(TargetStore(scratch.create_store(), core_config, options.now, runner)) as target:
        root_key = runner.run(initialize_target(RootKeyStore(target.barrier, seal), keys))
        conversion = Conversion(
            source=source, store=store, target=target, config=config, report=report, now=options.now(), scratch=scratch
        )
        document = _convert(conversion)
        target.finish()
    scratch.close()
    unaccepted_omissions = sorted(path for path in report.omitted if path not in options.accepted_omissions)
    with closing(ScratchStore(target.store.path, FREE_BYTES_MIN)) as state:
        state.record_count = total = state.backend.count_records()
        state.barrier.unseal(root_key)
        check_store(
            state,
            Verdict(),
            lambda phase, fraction: options.on_progress(phase, int(fraction * total), total),
            boot=True,
        )
        storage_bytes = 2 * state.backend.size_bytes() + SEGMENT_BYTES  # the store, its checkpoint and the journal
        result = TakeoverResult(
            report=document,
            unaccepted_omissions=unaccepted_omissions,
            scratch_space=DiskSpace(
                str(scratch.path.parent), scratch.measure_bytes() + FREE_BYTES_MIN, scratch_free_bytes
            ),
            storage_space=DiskSpace(directory, storage_bytes, storage_free_bytes),
            source_seal=keys.seal.type,
            target_seal=seal.kind,
            shares=keys.share_config,
        )
        if options.write_target and not unaccepted_omissions:
            options.on_progress("Writing", 0, total)
            exported = ExportedState(
                _StateView(state, options.on_progress), log_index=max(target.index, _LOG_INDEX_MIN), term=1
            )
            runner.run(transfer.import_state(config, exported))
    return result


def _measure_free_bytes(directory: str) -> int:
    """Return the free space of the disk on which a directory is, or would be created."""
    path = Path(directory).absolute()
    return shutil.disk_usage(next(ancestor for ancestor in (path, *path.parents) if ancestor.exists())).free


def _convert(conversion: Conversion) -> dict[str, Any]:
    """Run all converters and return the report.

    The new cluster is put on hold, so that it changes no external system until it is activated.
    """
    try:
        convert_namespaces(conversion)
        for step in map(registry.load_attribute, registry.STEPS):
            for namespace in conversion.namespaces.values():
                step(namespace)
        omit_unknown_records(conversion)
        document = conversion.report.describe(conversion.source, conversion.store.count_outcomes())
        conversion.run(TakeoverHold(conversion.target.barrier).start(document, conversion.now))
    except Exception as error:
        if is_item_error(error):  # its message may quote a value
            raise TakeoverFailed(f"a table of the source cannot be converted: {describe_item_error(error)}") from error
        raise
    return document


class _StateView:
    """A view of the converted state that releases mapped pages and reports progress."""

    def __init__(self, state: ScratchStore, on_progress: ProgressCallback) -> None:
        self._state = state
        self._on_progress = on_progress

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        for count, item in enumerate(self._state.scan()):
            if not count % _PROGRESS_INTERVAL_RECORDS:
                self._on_progress("Writing", count, self._state.record_count)
            yield item

    def close(self) -> None:
        """Do nothing: the store's owner closes it."""
