"""An engine's write-ahead log in Vault: changes of an external system that may or may not have taken effect."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Record

STATIC_ROTATION_WAL_KIND: Final = "staticRotationKey"


class WALEntry(NamedTuple):
    """A WAL entry. The takeover may ignore unknown fields in `data`, because none of them restricts access."""

    record: Record
    kind: str
    created: int
    data: JSONFields


def scan_wal(mount: SourceMount) -> Iterator[WALEntry]:
    """Yield the WAL entries that the takeover has not yet processed.

    An unreadable entry is skipped here. The takeover later reports it as an unknown record that was omitted.
    """
    for record in mount.scan("wal/"):
        try:
            fields = JSONFields.decode(record.peek())
            entry = WALEntry(record, fields.text("type"), fields.integer("created_at"), fields.object("data"))
        except FormatInvalid:
            continue
        yield entry


def omit_wal_entries(mount: SourceMount, *name_fields: str) -> None:
    """Report the WAL entries of interrupted creations and deletions as omitted from the takeover.

    `name_fields` are the fields of an entry that may hold the name of the external object.
    """
    for entry in scan_wal(mount):
        name = entry.data.raw(*name_fields)
        subject = f"{entry.kind} {name}" if isinstance(name, str) else entry.kind
        reason = f"an interrupted change ({subject}) is not rolled back, and may have left an orphaned object"
        mount.omit(f"wal/{entry.record.name}", reason, entry.record)


class InterruptedRotations:
    """The WAL entries of interrupted rotations of one kind, by the role or connection that `name_field` names."""

    def __init__(self, mount: SourceMount, kind: str, name_field: str) -> None:
        self._mount = mount
        self._entries: defaultdict[str, list[WALEntry]] = defaultdict(list)
        for entry in scan_wal(mount):
            if entry.kind == kind:
                self._entries[str(entry.data.raw(name_field))].append(entry)

    def claim_latest(self, item: Item, name: str, is_current: Callable[[JSONFields], bool]) -> JSONFields:
        """Return the data of the latest entry for `name` that satisfies `is_current`, or an empty object.

        `item` claims the entry, which means that the entry is converted or omitted together with the item.
        """
        entries = [entry for entry in self._entries.get(name, ()) if is_current(entry.data)]
        if not entries:
            return JSONFields(None)
        latest = max(entries, key=lambda entry: entry.created)
        item.claim(latest.record)
        return latest.data

    def discard_unclaimed(self) -> None:
        """Mark the unclaimed entries as obsolete: their rotations were completed or superseded."""
        self._mount.discard(*(entry.record for entries in self._entries.values() for entry in entries))


def read_static_passwords(
    item: Item, name: str, account: JSONFields, wal: InterruptedRotations, now: float
) -> Passwords:
    """Read the `static_account` of a database or LDAP role, with the password of an interrupted rotation."""
    username = account.text("username")
    password = account.text("password") or account.data("private_key").decode()
    rotated_at = account.time("last_vault_rotation")
    item.report_write_time(rotated_at)

    def is_current(data: JSONFields) -> bool:
        return data.text("username") == username and data.time("last_vault_rotation") >= rotated_at

    wal_data = wal.claim_latest(item, name, is_current)
    pending_password = wal_data.text("new_password") or wal_data.data("new_private_key").decode()
    return Passwords.for_account(
        Account(username=username, password=password),
        pending_password="" if pending_password == password else pending_password,
        changed_at=rotated_at or now,  # without a time, a role that skipped its first rotation would rotate at once
    )
