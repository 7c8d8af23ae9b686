"""The conversion of records that correspond one to one: configurations, roles and policy mappings."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from strongroom_node.sdk.fields import Bool, Duration, Int, SignedDuration
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.corrections import Corrections, UpdateMode
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

type Reader[T] = Callable[[Item, JSONFields, Corrections], T]
"""Builds and validates a Strongroom record from a record of the source cluster.

The `Item` is the atomic conversion of that one record. Raises Omitted if the record cannot be converted.
"""


def convert_config[T](
    mount: SourceMount, key: str, records: Records[T], read: Reader[T], mode: UpdateMode = "merge"
) -> None:
    """Convert the mount's configuration, if it has one.

    If the configuration cannot be converted, the whole mount is omitted, because the configuration restricts logins.
    """
    if (record := mount.get(key)) is not None:
        with mount.item(key, is_essential=True) as item:
            records.put(item.tx, "", None, read(item, item.read_json(record), Corrections(mount, item, mode)))


def convert_records[T](
    mount: SourceMount,
    prefix: str,
    path: str,
    kind: str,
    records: Records[T],
    read: Reader[T],
    *,
    build_key: Callable[[str], str] = validate_name,
    is_essential: bool = False,
    mode: UpdateMode = "merge",
) -> None:
    """Convert the records below a storage prefix.

    `path` is their API path prefix. `kind` is the plural noun under which the report counts them, such as "roles".

    With `is_essential`, omitting one record omits the whole mount. Set it if a missing record could give a login more
    access. That includes policy mappings, because a policy can deny.
    """
    for record in mount.scan(prefix):
        with mount.item(path + record.name, kind, is_essential=is_essential) as item:
            fields = item.read_json(record)
            corrections = Corrections(mount, item, mode)
            advice = f"write it under another name, and run: {corrections.format_command('delete')}"
            with omit_on_error(f"its name is invalid; {advice}"):
                key = build_key(record.name)
            if records.get(item.tx, key) is not None:
                raise Omitted(f"its name differs from another one only in case; {advice}")
            records.put(item.tx, key, None, read(item, fields, corrections))


def apply_record[T](
    corrections: Corrections,
    fields: JSONFields,
    paths: Iterable[Path],
    pattern: str,
    build: Callable[[Request], T],
    *names: str,
    stored_as: Mapping[str, str] | None = None,
    **values: Any,
) -> T:
    """Call `build` with the request that would write a record. Raises Omitted, which names a rejected field.

    `names` lists the fields that are stored under their API names, and `stored_as` maps other API names to stored
    names. `values` holds fields that the caller has already read. An empty string or list is left out, and so gets the
    API's default. False and 0 are passed on.
    """
    path = next(path for path in paths if path.pattern == pattern)
    for name, stored_name in ({name: name for name in names} | dict(stored_as or {})).items():
        match path.fields[name]:
            case Bool():
                values[name] = fields.boolean(stored_name)
            case Duration() | SignedDuration():
                values[name] = fields.seconds(stored_name)
            case Int():
                values[name] = fields.integer(stored_name)
            case _:
                values[name] = fields.raw(stored_name)
    return corrections.apply_request((path,), pattern, values, build)
