"""Plan and apply the undo of one KV v2 secret, from its record, the trash and a snapshot."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import msgspec

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.author import Author
from strongroom_node.engines.kv.data import add_and_trim_versions
from strongroom_node.engines.kv.engine import METADATA, KVEngine, build_data_key, generate_secret_id
from strongroom_node.engines.kv.events import measure_event
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.engines.kv.store import list_data_keys, load_body, load_config, store_secret
from strongroom_node.engines.kv.trash import TrashedSecret, decode_trashed, restore_secret
from strongroom_node.engines.kv.undo_plan import (
    RestoreSource,
    UndoPlan,
    VersionAction,
    get_origin,
    plan_undo_to_snapshot,
    plan_undo_to_time,
)
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_OVERHEAD_BYTES: Final = 200
"""Upper bound for a storage key without the secret's name, and for a record's growth apart from its author."""


@dataclass(slots=True, repr=False)
class ArchivedFolder:
    """Decrypted records from a snapshot, by mount-relative key, and the snapshot's time in microseconds."""

    time: int = 0
    records: dict[str, bytes] = field(default_factory=dict)
    names: list[str] = field(default_factory=list)


class SecretUndo(NamedTuple):
    """The plan for a name, and the records that it is based on."""

    name: str
    plan: UndoPlan
    live: SecretMetadata | None
    trashed: TrashedSecret | None
    archived: SecretMetadata | None
    packed: bytes | None
    """The live record as stored."""

    @property
    def secret(self) -> SecretMetadata | None:
        """Return the record to which the plan's action applies."""
        return self.live or (self.archived if self.trashed is None else self.trashed.secret)


@dataclass(frozen=True, slots=True)
class SecretUndoer:
    """Reverts secrets to their state at `time`, or to the snapshot if `time` is None.

    `trash_keys` maps a name to the trash entry of the secret that had the name at that time.
    """

    engine: KVEngine
    author: Author
    time: int | None
    trash_keys: Mapping[str, str]
    archive: ArchivedFolder

    def plan(self, reader: StorageView | Transaction, name: str) -> SecretUndo:
        """Plan the undo of one name. Reads bypass the cache, so that a scan does not evict records in use."""
        packed, archived_packed = reader.get(METADATA + name), self.archive.records.get(METADATA + name)
        live = None if packed is None else record.decode_secret(packed)
        archived = None if archived_packed is None else record.decode_secret(archived_packed)
        now = self.engine.now()
        if self.time is None:
            return SecretUndo(name, plan_undo_to_snapshot(live, archived, now), live, None, archived, packed)
        entry = reader.get(self.trash_keys[name]) if name in self.trash_keys else None
        trashed = None if entry is None else decode_trashed(entry)
        removed = None if trashed is None else trashed.secret
        plan = plan_undo_to_time(live, removed, self.time, now, archived, self.archive.time)
        return SecretUndo(name, plan, live, trashed, archived, packed)

    def is_current(self, tx: Transaction, undo: SecretUndo) -> bool:
        """Return whether the records of a plan are unchanged, which is much cheaper than planning again."""
        is_trash_current = undo.trashed is None or tx.get(self.trash_keys[undo.name]) is not None
        return is_trash_current and tx.get(METADATA + undo.name) == undo.packed

    def measure(self, undo: SecretUndo) -> int:
        """Return an upper bound for the bytes that `apply` adds to a transaction."""
        plan, secret, archived = undo.plan, undo.secret, undo.archived
        record_bytes = (
            len(record.encode((undo.name, secret, self.author, archived and archived.custom_metadata)))
            + _OVERHEAD_BYTES
        )
        record_bytes += measure_event(self.engine, undo.name)
        size = record_bytes * (bool(plan.restore_source) + bool(plan.action) + plan.restores_metadata)
        if archived is not None and plan.restore_source is RestoreSource.SNAPSHOT:
            size += sum(len(self.archive.records[key]) + _OVERHEAD_BYTES for key in list_data_keys(archived))
        if secret is not None and plan.action is VersionAction.ROLL_BACK:
            key = build_data_key(archived if archived and plan.is_from_snapshot else secret, plan.version)
            size += max(len(self.archive.records.get(key, b"")), self.engine.view.size_of(key)) + _OVERHEAD_BYTES
        return size

    def apply(self, tx: Transaction, undo: SecretUndo) -> None:
        """Perform the writes of a plan, whose records must be unchanged in this transaction; see `is_current`."""
        name, plan, secret, trashed, archived, _ = undo
        if trashed is not None and plan.restore_source is RestoreSource.TRASH:
            secret = restore_secret(self.engine, tx, self.trash_keys[name], trashed)
        elif archived is not None and plan.restore_source is RestoreSource.SNAPSHOT:
            # The old ID may still be in use, by the trash or by a secret that was moved.
            secret = msgspec.structs.replace(archived, id=generate_secret_id(), arrived_at=self.engine.now())
            bodies = [(n, self.archive.records[build_data_key(archived, n)]) for n in archived.list_stored_versions()]
            store_secret(self.engine, tx, name, secret, bodies=bodies)
        if secret is None:
            return
        if plan.action:
            secret = self._apply_action(tx, undo, secret)
        if archived is not None and plan.restores_metadata:
            secret = msgspec.structs.replace(secret, custom_metadata=archived.custom_metadata)
            store_secret(self.engine, tx, name, secret, operation="metadata-write")

    def _apply_action(self, tx: Transaction, undo: SecretUndo, secret: SecretMetadata) -> SecretMetadata:
        name, plan, archived = undo.name, undo.plan, undo.archived
        config, number, now = load_config(tx), plan.version, self.engine.now()
        if plan.action is VersionAction.ROLL_BACK:
            if archived is not None and plan.is_from_snapshot:
                body, origin = self.archive.records[build_data_key(archived, number)], get_origin(archived, number)
            else:
                body, origin = load_body(tx, name, secret, number), get_origin(secret, number)
            return add_and_trim_versions(self.engine, tx, name, config, secret, body, self.author, origin)
        if plan.action is VersionAction.UNDELETE:
            secret = record.undelete_versions(config, secret, {number}, now, self.author)
        else:
            secret = record.delete_versions(secret, {number}, now, self.author)
        store_secret(
            self.engine, tx, name, secret, operation="undelete" if plan.action is VersionAction.UNDELETE else "delete"
        )
        return secret
