"""The conversion of records that correspond one to one: configurations, roles and policy mappings."""

from collections.abc import Callable
from typing import TypeVar

from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.records import Records
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

T = TypeVar("T")

Reader = Callable[[Item, JSONFields], T]
"""Builds and validates our record from a source record. Raises Omitted."""


def convert_config(mount: SourceMount, key: str, records: Records[T], read: Reader[T]) -> None:
    """Convert a configuration, if the mount has one. It restricts every login, so the mount depends on it."""
    if (record := mount.get(key)) is not None:
        with mount.item(key, is_essential=True) as item:
            records.put(item.tx, "", None, read(item, item.read_json(record)))


def convert_records(
    mount: SourceMount,
    prefix: str,
    path: str,
    kind: str,
    records: Records[T],
    read: Reader[T],
    *,
    build_key: Callable[[str], str] = validate_name,
    is_essential: bool = False,
) -> None:
    """Convert the records below a storage prefix. `path` is their API prefix, and `kind` their plural in the report.

    Records are essential if logins would be allowed more without one of them. That includes policy mappings, because a
    policy can deny.
    """
    for record in mount.scan(prefix):
        with mount.item(path + record.name, kind, is_essential=is_essential) as item:
            fields = item.read_json(record)
            with omit_on_error("its name is not valid here"):
                key = build_key(record.name)
            if records.get(item.tx, key) is not None:
                raise Omitted("its name differs from another one only in case")
            records.put(item.tx, key, None, read(item, fields))
