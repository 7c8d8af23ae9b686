"""Apply a dynamic account's `deletion_ldif` or `rollback_ldif`, even if entries were changed, moved or deleted."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from strongroom_node.engines.ldap.engine import LDAPRequestRejected, LDAPSecretsEngine
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import (
    Connection,
    DirectoryErrorResult,
    Modification,
    ModifyOperation,
    Scope,
    Search,
)
from strongroom_node.sdk.ldap.entries import NO_ATTRIBUTES, EntryID, find_moved_entry, normalize_dn, read_entry_id
from strongroom_node.sdk.ldap.ldif import AddRecord, ChangeRecord, DeleteRecord, ModifyRecord
from strongroom_node.sdk.ldap.results import ResultCode
from strongroom_node.sdk.reservations import Reservation

TRACKED_ENTRIES_MAX: Final = 256
"""Maximum number of entries whose IDs a lease stores. Each ID costs one search.

The limit covers 100 records each in `deletion_ldif` and `rollback_ldif`, and some group members.
"""

_VERBS: Final = {AddRecord: "add", ModifyRecord: "modify", DeleteRecord: "delete"}
_ALREADY_IN_EFFECT: Final = frozenset(
    {
        ResultCode.NO_SUCH_OBJECT,
        ResultCode.NO_SUCH_ATTRIBUTE,
        ResultCode.ATTRIBUTE_OR_VALUE_EXISTS,
        ResultCode.ENTRY_ALREADY_EXISTS,
    }
)
_DN_START: Final = re.compile(r"[A-Za-z]+ ?=[^,]+,")

EntryIDs = Mapping[str, EntryID]
"""The IDs of entries, by the normalized DNs that they had when the account was created."""


async def apply_record(engine: LDAPSecretsEngine, operation: str, record: ChangeRecord, password: str) -> None:
    """Send one record to the directory. Raises LDAPRequestRejected."""

    async def send(connection: Connection) -> None:
        if isinstance(record, AddRecord):
            await connection.add(record.dn, record.attributes)
        elif isinstance(record, ModifyRecord):
            await connection.modify(record.dn, record.modifications)
        else:
            await connection.delete(record.dn)

    try:
        await engine.call(operation, send, is_write=operation == OPERATION_CREATE)
    except DirectoryErrorResult as error:
        raise LDAPRequestRejected(f'{_VERBS[type(record)]} "{record.dn}"', error, password) from None


def list_tracked_dns(records: Sequence[ChangeRecord]) -> list[str]:
    """Return the DNs of the entries that these records change or delete, then those of the members that they remove."""
    tracked_dns = [record.dn for record in records if not isinstance(record, AddRecord)]
    tracked_dns += [value for record in records for value in _list_deleted_values(record) if _DN_START.match(value)]
    return list({normalize_dn(dn): dn for dn in tracked_dns}.values())[:TRACKED_ENTRIES_MAX]


async def read_entry_ids(engine: LDAPSecretsEngine, entry_dns: Sequence[str]) -> dict[str, EntryID]:
    """Return the IDs of those entries that exist and have a readable ID. Raises LDAPRequestRejected."""

    async def read(connection: Connection) -> dict[str, EntryID]:
        return {normalize_dn(dn): entry_id for dn in entry_dns if (entry_id := await read_entry_id(connection, dn))}

    try:
        return await engine.call("search", read) if entry_dns else {}
    except DirectoryErrorResult as error:
        raise LDAPRequestRejected("read the ID of an entry", error) from None


async def undo_creation(
    engine: LDAPSecretsEngine,
    records: Sequence[ChangeRecord],
    reservation: Reservation,
    entry_ids: EntryIDs,
    password: str = "",
) -> None:
    """Apply every record of a deletion or rollback, even after errors. Raises BadRequest that lists all errors.

    `reservation` lists the DNs that were reserved for this lease. A record is skipped if it mentions one that is no
    longer reserved for this lease, because that entry may now belong to another lease.
    """
    unreserved_dns = {dn for dn in reservation.names if not reservation.holds(engine, dn)}
    errors: list[str] = []
    for record in records:
        if unreserved_dns.isdisjoint(_list_mentioned_dns(record)):
            try:
                await _apply_at_current_dns(engine, record, entry_ids, password)
            except BadRequest as error:
                errors += error.messages
    if errors:
        raise BadRequest("; ".join(errors))


async def _apply_at_current_dns(
    engine: LDAPSecretsEngine, record: ChangeRecord, entry_ids: EntryIDs, password: str
) -> None:
    if isinstance(record, AddRecord):
        await _apply_idempotently(engine, record, password)
        return
    entry_dns = [record.dn, *_list_deleted_values(record)]
    new_dns = await _find_moves(engine, entry_dns, entry_ids)
    is_applied = await _apply_idempotently(engine, _follow_moves(record, new_dns), password)
    if not is_applied and not (await _find_moves(engine, entry_dns, entry_ids)).items() <= new_dns.items():
        raise BadRequest(f'"{record.dn}" or one of its members was moved during the revocation')


async def _find_moves(engine: LDAPSecretsEngine, entry_dns: Iterable[str], entry_ids: EntryIDs) -> dict[str, str]:
    """Return the new DNs of those entries that were moved or renamed, by their old DNs. Raises LDAPRequestRejected."""
    tracked_ids = {dn: entry_ids[normalize_dn(dn)] for dn in entry_dns if normalize_dn(dn) in entry_ids}

    async def find(connection: Connection) -> dict[str, str]:
        return {dn: new_dn for dn in tracked_ids if (new_dn := await find_moved_entry(connection, dn, tracked_ids[dn]))}

    try:
        return await engine.call("search", find) if tracked_ids else {}
    except DirectoryErrorResult as error:
        raise LDAPRequestRejected(f'search for the current DN of "{next(iter(tracked_ids))}"', error) from None


def _follow_moves(record: ModifyRecord | DeleteRecord, new_dns: Mapping[str, str]) -> ChangeRecord:
    """Return the record for the entries' new DNs.

    A group member that has moved is removed under both its old and its new DN, because Active Directory updates the
    group's member attribute after a move and plain OpenLDAP does not.
    """
    dn = new_dns.get(record.dn, record.dn)
    if isinstance(record, DeleteRecord):
        return DeleteRecord(dn)
    new_values = {old_dn.encode(): new_dn.encode() for old_dn, new_dn in new_dns.items()}
    modifications = (
        replace(
            modification,
            values=(*modification.values, *(new_values[value] for value in modification.values if value in new_values)),
        )
        if modification.operation is ModifyOperation.DELETE
        else modification
        for modification in record.modifications
    )
    return ModifyRecord(dn, tuple(modifications))


def _list_deleted_values(record: ChangeRecord) -> list[str]:
    modifications = record.modifications if isinstance(record, ModifyRecord) else ()
    deletions = (modification for modification in modifications if modification.operation is ModifyOperation.DELETE)
    return [value.decode(errors="replace") for modification in deletions for value in modification.values]


def _list_mentioned_dns(record: ChangeRecord) -> list[str]:
    """Return a record's DN and its modified values, which may be the DNs of group members."""
    modifications = record.modifications if isinstance(record, ModifyRecord) else ()
    values = (value.decode(errors="replace") for modification in modifications for value in modification.values)
    return [normalize_dn(text) for text in (record.dn, *values)]


async def _apply_idempotently(engine: LDAPSecretsEngine, record: ChangeRecord, password: str) -> bool:
    """Apply a record, ignoring the parts that are already in effect. Return False if there were such parts."""
    try:
        await apply_record(engine, OPERATION_REVOKE, record, password)
    except LDAPRequestRejected as error:
        code = error.result.code
        # Active Directory is "unwilling" to remove a member that is not in the group.
        is_unwilling_to_perform = code == ResultCode.UNWILLING_TO_PERFORM
        if code not in _ALREADY_IN_EFFECT and not is_unwilling_to_perform:
            raise
        parts = _split_modifications(record.modifications) if isinstance(record, ModifyRecord) else []
        if len(parts) > 1:  # retry each value separately, because one absent value fails the whole request
            for part in parts:
                await _apply_idempotently(engine, ModifyRecord(record.dn, (part,)), password)
        elif is_unwilling_to_perform and not (parts and await _deletes_absent_value(engine, record.dn, parts[0])):
            raise
        return False
    return True


async def _deletes_absent_value(engine: LDAPSecretsEngine, dn: str, modification: Modification) -> bool:
    """Return whether a modification deletes a value that, according to a search, the entry no longer has."""
    if modification.operation is not ModifyOperation.DELETE or not modification.values:
        return False
    value = filters.escape(modification.values[0].decode(errors="replace"))
    try:
        search = Search(dn, filters.encode(f"(!({modification.attribute}={value}))"), NO_ATTRIBUTES, Scope.BASE)
        return bool(await engine.call("search", lambda connection: connection.search(search)))
    except filters.FilterInvalid, DirectoryErrorResult:
        return False


def _split_modifications(modifications: Sequence[Modification]) -> list[Modification]:
    """Return equivalent modifications that each add or delete at most one value."""
    parts: list[Modification] = []
    for modification in modifications:
        if modification.values and modification.operation in {ModifyOperation.ADD, ModifyOperation.DELETE}:
            parts += [
                Modification(modification.operation, modification.attribute, (value,)) for value in modification.values
            ]
        else:
            parts.append(modification)
    return parts
