"""The steps of a takeover (a migration from Vault): copy the source, convert, verify, and write the target storage."""

import asyncio
import gc
import time
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import lmdb
import msgspec

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.backup.snapshots.verdict import Verdict, VerificationFailed
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.hold import TakeoverHold
from strongroom_node.ha.catch_up.ledger import CatchUpLedger, CatchUpSource
from strongroom_node.process.tuning import GC_THRESHOLDS
from strongroom_node.recovery.destination import Destination, DiskSpace, ProgressCallback, measure_free_bytes
from strongroom_node.recovery.scratch import FREE_BYTES_MIN, ScratchDirectory
from strongroom_node.recovery.target import TargetStore
from strongroom_node.recovery.verification.checks import check_store
from strongroom_node.recovery.verification.offline import ShareReader
from strongroom_node.recovery.verification.scratch import ScratchStore
from strongroom_node.server.seals import create_seals
from strongroom_node.takeover.context import Conversion
from strongroom_node.takeover.converters import registry
from strongroom_node.takeover.converters.core.leftovers import omit_unknown_records
from strongroom_node.takeover.converters.core.namespaces import convert_namespaces
from strongroom_node.takeover.errors import TakeoverFailed, describe_item_error, is_item_error
from strongroom_node.takeover.keys import SourceKeys, initialize_target
from strongroom_node.takeover.manifest import ManifestWriter
from strongroom_node.takeover.records import SourceStore
from strongroom_node.takeover.report import Report
from strongroom_node.takeover.source import copy_source
from strongroom_node.takeover.source_settings import load_source_settings
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.shares import ShareConfig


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


@dataclass(frozen=True, slots=True, kw_only=True)
class TakeoverResult:
    """The report, the omissions not yet accepted, the disk space of the run, and the source's and the new seal."""

    report: dict[str, Any]
    unaccepted_omissions: list[str]
    scratch_space: DiskSpace
    storage_space: DiskSpace
    storage_type: str
    source_seal: str
    target_seal: str
    shares: ShareConfig


def take_over(options: TakeoverOptions) -> TakeoverResult:
    """Convert the source, and write the target unless this is a dry run or an omission was not accepted.

    Raises TakeoverFailed.
    """
    with translate_errors(), ExitStack() as stack:
        destination = Destination(options.config_paths, options.environ)
        stack.callback(gc.set_threshold, *gc.get_threshold())
        gc.set_threshold(*GC_THRESHOLDS)  # at the default, collections take a fifth of the time for entities
        parent = options.environ.get("TMPDIR") or None
        path = Path(stack.enter_context(TemporaryDirectory(prefix="strongroom-takeover-", dir=parent)))
        scratch = stack.enter_context(closing(ScratchDirectory(path)))
        return _run_steps(options, destination, scratch, stack.enter_context(asyncio.Runner()))


@contextmanager
def translate_errors() -> Iterator[None]:
    """Raise TakeoverFailed for the errors of the configuration, the storages and the verification."""
    try:
        yield
    except (ClusterError, ConfigInvalid, StorageError, lmdb.Error) as error:
        raise TakeoverFailed(str(error)) from error
    except OSError as error:
        raise TakeoverFailed(f"{error.filename}: {error.strerror}" if error.filename else str(error)) from error
    except VerificationFailed as error:
        raise TakeoverFailed(f"the converted state fails verification: {error}") from error


def _create_target(
    options: TakeoverOptions, config: ServerConfig, scratch: ScratchDirectory, runner: asyncio.Runner
) -> TargetStore:
    core_config = CoreConfig(config.default_lease_ttl, config.max_lease_ttl, api_addr=config.api_addr)
    return TargetStore(scratch.create_store(), core_config, options.now, runner)


def _run_steps(
    options: TakeoverOptions, destination: Destination, scratch: ScratchDirectory, runner: asyncio.Runner
) -> TakeoverResult:
    config = destination.config
    runner.run(destination.require_empty(is_plan=not options.write_target))
    scratch_free_bytes = measure_free_bytes(str(scratch.path))
    seal = create_seals(config.seals, Metrics())[0]
    source_settings = load_source_settings(options.source_config_paths, options.config_paths, options.environ, config)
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
    with closing(_create_target(options, config, scratch, runner)) as target:
        root_key = runner.run(initialize_target(RootKeyStore(target.barrier, seal), keys))
        conversion = Conversion(
            source=source,
            store=store,
            target=target,
            config=config,
            report=report,
            now=options.now(),
            scratch=scratch,
            source_settings=source_settings,
        )
        document = _convert_and_prepare_catch_up(conversion, keys)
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
        scratch_bytes = scratch.measure_bytes() + FREE_BYTES_MIN
        result = TakeoverResult(
            report=document,
            unaccepted_omissions=unaccepted_omissions,
            scratch_space=DiskSpace(str(scratch.path.parent), scratch_bytes, scratch_free_bytes),
            storage_space=destination.estimate_space(state),
            storage_type=destination.storage_type,
            source_seal=keys.seal.type,
            target_seal=seal.kind,
            shares=keys.share_config,
        )
        if options.write_target and not unaccepted_omissions:
            write = partial(destination.write, log_index=target.index, term=1, storage_format=LATEST_FORMAT)
            runner.run(write(state, options.on_progress))
    return result


def _convert_and_prepare_catch_up(conversion: Conversion, keys: SourceKeys) -> dict[str, Any]:
    """Convert the source. If it has a Raft index, by which snapshots can be ordered, store what a catch-up needs."""
    if not conversion.source.raft_index:
        return convert_source(conversion)
    ledger = CatchUpLedger(conversion.target.barrier)
    conversion.store.manifest = manifest = ManifestWriter(ledger.view, conversion.target.get_last_write)
    document = convert_source(conversion)
    manifest.finish(conversion.compute_fingerprints())
    unseal_key = keys.combined_key if keys.seal.type == "shamir" else b""
    settings = msgspec.msgpack.encode(conversion.source_settings)
    conversion.run(
        ledger.store_source(CatchUpSource(keys.root_key, conversion.source.raft_index, unseal_key, settings))
    )
    return document


def convert_source(conversion: Conversion) -> dict[str, Any]:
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
