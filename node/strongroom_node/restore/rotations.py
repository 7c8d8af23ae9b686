"""Keep the credentials of external systems that were rotated since the snapshot, because the old ones no longer work.

A record is kept whole, so that a credential is never sent to another address than the one it was stored with.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from strongroom_node.restore.comparison import MountComparison

_CREDENTIAL_FIELDS: Final = frozenset(
    {"bindpass", "next_bindpass", "client_secret", "password", "next", "fallback_password", "private_key", "secret_key"}
)
"""The stored names of the fields that hold a current or a pending credential, at any depth of a record."""

_ACCOUNT_FIELDS: Final = ("db_name", "username", "entry", "set_name")
"""The stored names of the fields that say whose password a static role or a library account has."""


class _RotatedRecords(NamedTuple):
    """A record or a directory of them, and their rotation task. In a directory, the task has the record's name."""

    key: str
    task_kind: str = ""
    task_name: str = ""


_CLOUD_CONFIG: Final = _RotatedRecords("config", "rotate-root-on-schedule", "root")
_ROTATED_RECORDS: Final = {
    "database": (_RotatedRecords("config/", "rotate-root"), _RotatedRecords("static/", "rotate-role")),
    "ldap": (
        _RotatedRecords("config", "rotate-root", "binddn"),
        _RotatedRecords("static-role/", "rotate-role"),
        _RotatedRecords("account/", "rotate-account"),
    ),
    "aws": (_CLOUD_CONFIG._replace(key="config/root"), _RotatedRecords("static-role/", "rotate")),
    "azure": (_CLOUD_CONFIG,),
    "gcp": (_CLOUD_CONFIG,),
    "auth/aws": (_CLOUD_CONFIG._replace(key="config/client"),),
    "auth/azure": (_CLOUD_CONFIG,),
    "auth/gcp": (_CLOUD_CONFIG,),
    "auth/ldap": (_RotatedRecords("config"),),
}

_UNFINISHED_ROTATIONS: Final = (
    _RotatedRecords("root-rotation", "rotate-root", "root"),
    _RotatedRecords("root-key-deletion/", "delete-root-key"),
)
"""The keys in a cloud that `sdk/rotation/root.py` has yet to install or to delete."""


async def keep_rotated_credentials(comparison: MountComparison, mount_type: str) -> None:
    """Copy the records whose credentials have changed, with their tasks. An auth method's type starts with `auth/`."""
    records = comparison.records
    for kind in _ROTATED_RECORDS.get(mount_type, ()):
        async for key, restored, current in records.iter_differences(kind.key):
            if restored and current and _has_later_credentials(records.restored.get(key), records.current.get(key)):
                _copy_with_task(comparison, kind, key)
                records.counts["rotated credentials"] += 1
    for kind in _UNFINISHED_ROTATIONS if mount_type in _ROTATED_RECORDS and comparison.has_current_data else ():
        async for difference in records.iter_differences(kind.key):
            _copy_with_task(comparison, kind, difference.key)


def _copy_with_task(comparison: MountComparison, kind: _RotatedRecords, key: str) -> None:
    comparison.records.copy(key)
    if kind.task_kind:
        comparison.copy_task(kind.task_kind, kind.task_name or key.removeprefix(kind.key))


def _has_later_credentials(restored_record: bytes | None, current_record: bytes | None) -> bool:
    """Return whether the current record has other credentials for the same account, and they are not older.

    A record that was deleted and created again may have the initial password, while only the snapshot has the real one.
    """
    restored = _decode_record(restored_record or b"")
    current = _decode_record(current_record or b"")
    if any(restored.get(name) != current.get(name) for name in _ACCOUNT_FIELDS):
        return False
    fields = _CREDENTIAL_FIELDS | {"check_out"}  # only a check-in rotates the password that a borrower knows
    is_changed = list(_iter_values(restored, fields)) != list(_iter_values(current, fields))
    is_reset = bool(current.get("fallback_password"))  # an operator's bindpass has replaced a rotated one
    return is_changed and (is_reset or _find_rotation_time(current) >= _find_rotation_time(restored))


def _find_rotation_time(record: dict[str, Any]) -> float:
    return max(_iter_values(record, {"changed_at"}), default=0.0)


def list_credentials(record: bytes) -> list[object]:
    """Return the credentials of external systems in a mount's record."""
    return list(_iter_values(_decode_record(record), _CREDENTIAL_FIELDS))


def _decode_record(record: bytes) -> dict[str, Any]:
    with suppress(msgspec.DecodeError):  # an index entry or a reservation is plain text
        return msgspec.msgpack.decode(record, type=dict[str, Any])
    return {}


def _iter_values(value: object, names: Collection[str]) -> Iterator[Any]:
    if isinstance(value, dict):
        for name, item in value.items():
            yield from (item,) if name in names else _iter_values(item, names)
