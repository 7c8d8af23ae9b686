"""Build the state that a takeover of a newer snapshot would create, under the keyring of the running cluster.

The unchanged items' records are copied from the cluster's store. All other source records go through the takeover's
converters, which see the copied records as if they had just written them.
"""

import asyncio
import shutil
from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial
from io import BufferedReader
from pathlib import Path
from typing import Any, Final

import msgspec

from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.table import AuditDevice, DeviceTable
from strongroom_node.backup.snapshots.verdict import Verdict
from strongroom_node.config.schema import SCALARS, ServerConfig
from strongroom_node.config.storage import StorageConfig
from strongroom_node.core.config import CoreConfig
from strongroom_node.ha.catch_up.ledger import CATCH_UP_PREFIX
from strongroom_node.ha.catch_up.process import CatchUpResult, CatchUpTask, NodeSettings
from strongroom_node.recovery.scratch import FREE_BYTES_MIN, ScratchDirectory
from strongroom_node.recovery.target import TargetStore
from strongroom_node.recovery.verification.boot import boot_mounts
from strongroom_node.recovery.verification.checks import list_namespace_ids, load_mounts
from strongroom_node.recovery.verification.scratch import RejectingLog, ScratchStore
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.takeover.catch_up.changes import copy_changed_records, iter_batches, select_intact_items
from strongroom_node.takeover.catch_up.mfa_attempts import Attempts, read_attempts, restore_attempts
from strongroom_node.takeover.catch_up.own_leases import move_own_leases
from strongroom_node.takeover.context import Conversion
from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.manifest import ManifestWriter, ReusableItem, read_manifest
from strongroom_node.takeover.records import SourceStore
from strongroom_node.takeover.report import Report, SourceInfo
from strongroom_node.takeover.run import convert_source
from strongroom_node.takeover.source import unseal_with_stored_keys
from strongroom_node.takeover.source_settings import SourceSettings
from strongroom_node.takeover.sources.snapshot import SnapshotReader
from strongroom_node.tokens.record import decode_entry
from strongroom_storage.backend import Change
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import INDEX, KEYRING_KEY, read_record_index

_INHERITED_KEYS: Final = frozenset({KEYRING_KEY, b"token/salt"})
"""The copied records are encrypted with this keyring, and the copied tokens are stored under hashes with this salt.

The batch key is not inherited: only a new key invalidates the batch tokens that were issued on hold."""

_CONSENT_BYTES_MAX: Final = 64 << 20
"""A million paths of 64 bytes."""

_APPEND_RECORDS: Final = 8192
_STATE_STORE: Final = "state"

Devices = Mapping[str, AuditDevice]


class _MountsChanged(Exception):
    """Items were reused although their mounts have changed, which is known only after the conversion."""

    def __init__(self, paths: set[str]) -> None:
        super().__init__()
        self.paths = paths


def rebuild_state(task: CatchUpTask) -> CatchUpResult:
    """Build the new state in the task's scratch directory. Raises TakeoverFailed, or an error of the storage."""
    with closing(LMDBBackend(Path(task.live_directory), read_only=True)) as live:
        barrier = Barrier(live, RejectingLog())
        barrier.unseal(task.root_key)
        items, fingerprints = read_manifest(barrier.view(CATCH_UP_PREFIX))
        audit_devices = DeviceTable(barrier).all()
        attempts = read_attempts(barrier)
        barrier.seal()
        items = select_intact_items(items, live, task.now)
        while True:  # each repetition has fewer items
            Path(task.scratch_directory).mkdir(mode=0o700)
            try:
                with closing(ScratchDirectory(Path(task.scratch_directory))) as scratch, asyncio.Runner() as runner:
                    result = _Rebuild(task, live, scratch, runner).run(items, fingerprints, audit_devices, attempts)
            except _MountsChanged as changed:
                items = [item for item in items if item.mount_path not in changed.paths]
                shutil.rmtree(task.scratch_directory)
            else:
                _check_mounts(Path(result.state_directory), task.root_key)
                return result


def add_unrevoked_leases(task: CatchUpTask) -> CatchUpResult:
    """Add the task's unrevoked leases to the state that `rebuild_state` has built."""
    with (
        closing(LMDBBackend(Path(task.live_directory), read_only=True)) as live,
        closing(ScratchDirectory(Path(task.scratch_directory))) as scratch,
        asyncio.Runner() as runner,
    ):
        barrier = Barrier(live, RejectingLog())
        barrier.unseal(task.root_key)
        state = scratch.create_store(_STATE_STORE)
        with closing(
            TargetStore(state, CoreConfig(), lambda: task.now, runner, task.index, task.storage_format)
        ) as target:
            target.barrier.unseal(task.root_key)
            orphaned_lease_ids = move_own_leases(task, barrier, target)
            runner.run(target.barrier.keyring.persist_counts())
            target.finish()
        barrier.seal()
        _renumber_records(state.backend, {}, task.index)
    return CatchUpResult(orphaned_lease_ids=orphaned_lease_ids)


class _Rebuild:
    """One attempt, which assumes that the mounts of the unchanged items are unchanged too."""

    def __init__(self, task: CatchUpTask, live: LMDBBackend, scratch: ScratchDirectory, runner: asyncio.Runner) -> None:
        self._task = task
        self._live = live
        self._scratch = scratch
        self._runner = runner
        self._report = Report()
        self._store = SourceStore(scratch, self._report)

    def run(
        self,
        candidates: Sequence[ReusableItem],
        fingerprints: dict[str, bytes],
        audit_devices: Devices,
        attempts: Attempts,
    ) -> CatchUpResult:
        task = self._task
        accepted_omissions, source, reused = self._read_upload(candidates)
        state = self._scratch.create_store(_STATE_STORE)
        self._copy_reused_records(reused, state.backend)
        config = _build_config(task.settings)
        core_config = CoreConfig(config.default_lease_ttl, config.max_lease_ttl, api_addr=config.api_addr)
        with closing(
            TargetStore(state, core_config, lambda: task.now, self._runner, task.index, task.storage_format)
        ) as target:
            target.barrier.unseal(task.root_key)
            manifest = self._start_manifest(target, reused)
            conversion = Conversion(
                source=source,
                store=self._store,
                target=target,
                config=config,
                report=self._report,
                now=task.now,
                scratch=self._scratch,
                source_settings=msgspec.msgpack.decode(task.source.settings, type=SourceSettings),
            )
            document = convert_source(conversion)
            new_fingerprints = conversion.compute_fingerprints()
            reused_paths = {item.mount_path for item in reused}
            if changed_paths := {path for path in reused_paths if new_fingerprints.get(path) != fingerprints[path]}:
                raise _MountsChanged(changed_paths)
            manifest.finish(new_fingerprints, task.index)
            self._runner.run(DeviceTable(target.barrier).update(partial(_keep_audit_devices, audit_devices)))
            _keep_callers_token(target, task.token)
            restore_attempts(target.barrier, attempts)
            stored_source = msgspec.structs.replace(task.source, raft_index=source.raft_index)
            self._runner.run(target.namespaces.node.takeover_hold.catch_up.store_source(stored_source))
            self._runner.run(target.barrier.keyring.persist_counts())
            target.finish()
        _renumber_records(state.backend, manifest.final_indexes, task.index)
        return CatchUpResult(
            report=document,
            accepted_omissions=accepted_omissions,
            state_directory=str(state.path),
            reused_record_count=self._store.skipped_counts.total(),
        )

    def _read_upload(self, candidates: Sequence[ReusableItem]) -> tuple[list[str], SourceInfo, list[ReusableItem]]:
        stored = self._task.source
        with Path(self._task.upload_file).open("rb") as file, (self._scratch.path / "spool").open("w+b") as spool:
            accepted_omissions = _read_consent(file)
            snapshot = SnapshotReader(file)
            reused = copy_changed_records(snapshot.iter_records(), candidates, self._store, spool)
        (self._scratch.path / "spool").unlink()
        source = unseal_with_stored_keys(self._store, snapshot, stored.root_key, stored.unseal_key)
        if source.raft_index < stored.raft_index:
            raise TakeoverFailed(
                f"the snapshot is older than this cluster's data: its Raft index is {source.raft_index}, and the"
                f" cluster has reached {stored.raft_index}"
            )
        return accepted_omissions, source, reused

    def _copy_reused_records(self, reused: Sequence[ReusableItem], state: LMDBBackend) -> None:
        indexes = {INDEX.pack(item.index) for item in reused}
        pending: list[tuple[bytes, bytes]] = []
        for batch in iter_batches(self._live) if reused else ():
            pending += [pair for pair in batch if pair[1][: INDEX.size] in indexes]
            if len(pending) >= _APPEND_RECORDS:
                self._scratch.require_space()
                state.append(pending)
                state.trim()
                pending = []
        state.append(pending)
        packed_index = INDEX.pack(self._task.index)
        records = ((key, self._live.get(key)) for key in _INHERITED_KEYS)
        state.apply([(key, packed_index + record[INDEX.size :]) for key, record in records if record])

    def _start_manifest(self, target: TargetStore, reused: Sequence[ReusableItem]) -> ManifestWriter:
        """Start the new manifest and the report with the reused items."""
        used_indexes = {item.index for item in reused}
        free_indexes = (index for index in range(1, self._task.index) if index not in used_indexes)
        manifest = ManifestWriter(target.barrier.view(CATCH_UP_PREFIX), target.get_last_write, free_indexes)
        totals = self._report.items
        for item in reused:
            manifest.add(item)
            for kind, count in item.counts.items():
                totals[kind] += count
        self._report.latest_write_time = max((item.write_time for item in reused), default=0.0)
        self._store.manifest = manifest
        self._store.reused_mount_paths = {item.mount_path for item in reused}
        return manifest


def _read_consent(file: BufferedReader) -> list[str]:
    """Read the JSON list of accepted omissions that may precede the snapshot on a line of its own."""
    if not file.peek(1).startswith(b"["):
        return []
    try:
        return msgspec.json.decode(file.readline(_CONSENT_BYTES_MAX), type=list[str])
    except JSON_ERRORS as error:
        limit = f"{_CONSENT_BYTES_MAX >> 20} MiB"
        raise TakeoverFailed(f"the line before the snapshot is not a JSON list of paths of at most {limit}") from error


def _build_config(settings: NodeSettings) -> ServerConfig:
    names = {name for name, _ in SCALARS.values()}
    scalars: dict[str, Any] = {
        name: tuple(value) if isinstance(value, list) else value
        for name, value in settings.scalars.items()
        if name in names
    }
    devices = tuple(
        DeviceDeclaration(
            path=path, type=device_type, sink_options=options, directories=_allow_directories(directories)
        )
        for path, device_type, options, directories in settings.audit_devices
    )
    storage = StorageConfig(type=settings.storage_type)
    return ServerConfig(storage=storage, user_lockout=settings.user_lockout, audit_devices=devices, **scalars)


def _allow_directories(directories: Sequence[str]) -> AllowedDirectories:
    return AllowedDirectories(tuple(map(Path, directories)))


def _keep_audit_devices(current: Devices, converted: Devices) -> Devices:
    """Keep the devices that the configuration declares, and all IDs, which spools and hash chains use."""
    devices = {
        path: msgspec.structs.replace(device, uuid=current[path].uuid) if path in current else device
        for path, device in converted.items()
    }
    return devices | {path: device for path, device in current.items() if device.is_declared}


def _keep_callers_token(target: TargetStore, packed_token: bytes) -> None:
    """Store the token that the cluster issued to the operator, who needs it for the activation."""
    if not packed_token:
        return
    entry = decode_entry(packed_token)
    components = target.namespaces.root.components
    has_auth_method = entry.path.startswith(tuple(components.mounts.all()))
    if not has_auth_method or (entry.entity_id and components.identity.get_entity(entry.entity_id) is None):
        return  # the source has ended this operator's access
    with components.tokens.view.transaction() as tx:
        if components.tokens.is_stored(tx, entry.key) or (
            entry.parent and not components.tokens.is_stored(tx, entry.parent)
        ):
            return
        if entry.type == "batch":
            components.tokens.retain_batch_token(tx, packed_token)
        else:
            components.tokens.import_in_transaction(tx, entry)


def _renumber_records(state: LMDBBackend, final_indexes: dict[int, int], index: int) -> None:
    """Give each new record an index that is not above `index`, because the cluster's next writes get those."""
    packed_index = INDEX.pack(index)
    changes: list[Change] = []
    for batch in iter_batches(state):
        changes += [
            (key, INDEX.pack(final_indexes.get(read_record_index(record), index)) + record[INDEX.size :])
            for key, record in batch
            if record[: INDEX.size] > packed_index
        ]
        if len(changes) >= _APPEND_RECORDS:
            state.apply(changes)
            changes = []
    state.apply(changes)


def _check_mounts(directory: Path, root_key: bytes) -> None:
    """Start every mount of the new state. Unlike a takeover, do not decrypt every record, which would take too long."""
    with closing(ScratchStore(directory, FREE_BYTES_MIN)) as state:
        state.barrier.unseal(root_key)
        namespace_ids = list_namespace_ids(state)
        verdict = Verdict(mounts=sum(len(load_mounts(state, namespace_id)) for namespace_id in namespace_ids))
        boot_mounts(state.barrier, namespace_ids, verdict, lambda _phase, _fraction: None)
