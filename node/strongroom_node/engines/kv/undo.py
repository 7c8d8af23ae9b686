"""Plan and apply the point-in-time rollback (undo) of a KV v2 secret, from its record, the trash and a snapshot."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import msgspec

from strongroom_node.engines.kv import expiry, record
from strongroom_node.engines.kv.author import Author
from strongroom_node.engines.kv.data import add_and_trim_versions
from strongroom_node.engines.kv.engine import METADATA, KVEngine, build_data_key, generate_secret_id
from strongroom_node.engines.kv.events import VERSIONS_PER_EVENT, estimate_event_bytes
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.engines.kv.store import list_data_keys, load_config, load_version_data, store_secret
from strongroom_node.engines.kv.trash import TrashedSecret, decode_trashed, restore_secret
from strongroom_node.engines.kv.undo_plan import (
    RestoreSource,
    UndoPlan,
    VersionAction,
    get_original_version,
    plan_undo_to_snapshot,
    plan_undo_to_time,
)
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_OVERHEAD_BYTES: Final = 200
"""Upper bound for the bytes per record that `estimate_bytes` does not measure.

These bytes are the storage key, excluding the secret's name, and the fields that an undo adds, excluding the author.
"""


@dataclass(slots=True, repr=False)
class SnapshotRecords:
    """Decrypted records from a snapshot, by mount-relative key, and the snapshot's time in microseconds."""

    time: int = 0
    records: dict[str, bytes] = field(default_factory=dict)
    names: list[str] = field(default_factory=list)
    """The mount-relative paths of the secrets in `records`, sorted."""


class PlannedUndo(NamedTuple):
    """The undo plan for one secret, and the records that the plan is based on."""

    name: str
    plan: UndoPlan
    live: SecretMetadata | None
    trashed: TrashedSecret | None
    snapshot_record: SecretMetadata | None
    packed_live: bytes | None
    """The live record as stored."""

    @property
    def secret(self) -> SecretMetadata | None:
        """Return the record to which the plan's action applies."""
        return self.live or (self.snapshot_record if self.trashed is None else self.trashed.secret)


@dataclass(frozen=True, slots=True)
class SecretUndoer:
    """Reverts secrets to their state at `time`, or to the snapshot if `time` is None.

    `trash_keys` maps a secret's path to the storage key of a trash entry. That entry holds the secret that was at the
    path at `time`.
    """

    engine: KVEngine
    author: Author
    time: int | None
    trash_keys: Mapping[str, str]
    snapshot: SnapshotRecords

    def plan(self, reader: StorageView | Transaction, name: str) -> PlannedUndo:
        """Plan the undo of one secret. Reads bypass the cache, so that a scan does not evict records in use."""
        packed, packed_snapshot_record = reader.get(METADATA + name), self.snapshot.records.get(METADATA + name)
        live = None if packed is None else record.decode_secret(packed)
        snapshot_record = None if packed_snapshot_record is None else record.decode_secret(packed_snapshot_record)
        now = self.engine.now()
        if self.time is None:
            return PlannedUndo(
                name, plan_undo_to_snapshot(live, snapshot_record, now), live, None, snapshot_record, packed
            )
        entry = reader.get(self.trash_keys[name]) if name in self.trash_keys else None
        trashed = None if entry is None else decode_trashed(entry)
        trashed_record = None if trashed is None else trashed.secret
        plan = plan_undo_to_time(live, trashed_record, self.time, now, snapshot_record, self.snapshot.time)
        return PlannedUndo(name, plan, live, trashed, snapshot_record, packed)

    def is_current(self, tx: Transaction, undo: PlannedUndo) -> bool:
        """Return whether the records of a plan are unchanged, which is much cheaper than planning again."""
        is_trash_current = undo.trashed is None or tx.get(self.trash_keys[undo.name]) is not None
        return is_trash_current and tx.get(METADATA + undo.name) == undo.packed_live

    def estimate_bytes(self, undo: PlannedUndo) -> int:
        """Return an upper bound for the bytes that `apply` adds to a transaction."""
        plan, secret, snapshot_record = undo.plan, undo.secret, undo.snapshot_record
        record_bytes = (
            len(record.encode((undo.name, secret, self.author, snapshot_record and snapshot_record.custom_metadata)))
            + _OVERHEAD_BYTES
        )
        # Each write may also replace an expiry entry, and emit a `trim` or `refresh` event for every 100 versions.
        event_count = 2 + (len(secret.versions) // VERSIONS_PER_EVENT if secret else 0)
        record_bytes += event_count * estimate_event_bytes(self.engine, undo.name)
        record_bytes += expiry.ENTRY_OVERHEAD_BYTES + len(undo.name.encode())
        size = record_bytes * (bool(plan.restore_source) + bool(plan.action) + plan.restores_metadata)
        if snapshot_record is not None and plan.restore_source is RestoreSource.SNAPSHOT:
            size += sum(len(self.snapshot.records[key]) + _OVERHEAD_BYTES for key in list_data_keys(snapshot_record))
        if secret is not None and plan.action is VersionAction.ROLL_BACK:
            key = build_data_key(snapshot_record if snapshot_record and plan.is_from_snapshot else secret, plan.version)
            size += max(len(self.snapshot.records.get(key, b"")), self.engine.view.size_of(key)) + _OVERHEAD_BYTES
        return size

    def apply(self, tx: Transaction, undo: PlannedUndo) -> None:
        """Perform the writes of a plan, whose records must be unchanged in this transaction; see `is_current`."""
        name, plan, secret, trashed, snapshot_record, _ = undo
        if trashed is not None and plan.restore_source is RestoreSource.TRASH:
            secret = restore_secret(self.engine, tx, self.trash_keys[name], trashed, name)
        elif snapshot_record is not None and plan.restore_source is RestoreSource.SNAPSHOT:
            # The old ID may still be in use, by the trash or by a secret that was moved.
            secret = msgspec.structs.replace(snapshot_record, id=generate_secret_id(), at_path_since=self.engine.now())
            bodies = [
                (n, self.snapshot.records[build_data_key(snapshot_record, n)])
                for n in snapshot_record.list_stored_versions()
            ]
            store_secret(self.engine, tx, name, secret, bodies=bodies)
        if secret is None:
            return
        if plan.action:
            secret = self._apply_action(tx, undo, secret)
        if snapshot_record is not None and plan.restores_metadata:
            secret = msgspec.structs.replace(secret, custom_metadata=snapshot_record.custom_metadata)
            store_secret(self.engine, tx, name, secret, operation="metadata-write")

    def _apply_action(self, tx: Transaction, undo: PlannedUndo, secret: SecretMetadata) -> SecretMetadata:
        name, plan, snapshot_record = undo.name, undo.plan, undo.snapshot_record
        config, number, now = load_config(tx), plan.version, self.engine.now()
        if plan.action is VersionAction.ROLL_BACK:
            if snapshot_record is not None and plan.is_from_snapshot:
                body, origin = (
                    self.snapshot.records[build_data_key(snapshot_record, number)],
                    get_original_version(snapshot_record, number),
                )
            else:
                body, origin = load_version_data(tx, name, secret, number), get_original_version(secret, number)
            return add_and_trim_versions(self.engine, tx, name, config, secret, body, self.author, origin)
        if plan.action is VersionAction.UNDELETE:
            secret = record.undelete_versions(config, secret, {number}, now, self.author)
        else:
            secret = record.delete_versions(secret, {number}, now, self.author)
        operation = "undelete" if plan.action is VersionAction.UNDELETE else "delete"
        store_secret(self.engine, tx, name, secret, operation=operation, versions=[number])
        return secret
