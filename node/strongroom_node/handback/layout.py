"""What a handback does with each field of a stored struct.

A field that no layout declares may restrict access, so a record that sets one is omitted. A test also fails for it.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import msgspec

from strongroom_node.handback.go_values import format_time, to_nanoseconds
from strongroom_node.takeover.errors import Omitted

LAYOUTS: Final[dict[type, Layout[Any]]] = {}
"""The layout of each struct, as far as its converter has been imported."""

_CONTAINERS: Final = (msgspec.Struct, tuple, list, dict)
_decode_members: Final = msgspec.msgpack.Decoder(dict[str, msgspec.Raw] | list[msgspec.Raw]).decode


class Layout[Struct: msgspec.Struct]:
    """Declares each field of a struct in exactly one group. Field names are separated by spaces.

    `encode` writes these groups, under the same name or under `theirs` for an entry `ours=theirs`:

    - `copied`: the value as it is. A nested struct is encoded with its own layout.
    - `durations`: seconds, as a `time.Duration`.
    - `times`: Unix seconds, as a `time.Time`.

    `encode` skips these:

    - `custom`: the converter's own code writes or reports the field.
    - `ignored`: the field restricts nothing and no client can observe it, such as a cache or an index.
    - `changed`: unless the field has its default, the item returns without it and the report gives this reason.
    - `unsupported`: unless the field has its default, the item is omitted with this reason.
    """

    def __init__(
        self,
        struct_type: type[Struct],
        *,
        copied: str = "",
        durations: str = "",
        times: str = "",
        custom: str = "",
        ignored: str = "",
        changed: Mapping[str, str] | None = None,
        unsupported: Mapping[str, str] | None = None,
    ) -> None:
        groups: tuple[tuple[str, Callable[[Any], Any]], ...] = (
            (copied, _encode_value),
            (durations, to_nanoseconds),
            (times, format_time),
        )
        self._encoders = [
            (entry.partition("=")[0], entry.rpartition("=")[2], encode)
            for entries, encode in groups
            for entry in entries.split()
        ]
        self._written = [*(name for name, _, _ in self._encoders), *custom.split()]
        self._changed = changed or {}
        self._defaults = {field.name: _get_default(field) for field in msgspec.structs.fields(struct_type)}
        declared = [*self._written, *ignored.split(), *self._changed, *(unsupported or ())]
        if struct_type in LAYOUTS or len(declared) != len(self._defaults.keys() & set(declared)):
            raise TypeError(f"{struct_type.__name__} has two layouts, or one with an unknown or repeated field")
        self.undeclared_fields = sorted(self._defaults.keys() - set(declared))
        self._unsupported = {name: f"its field {name} cannot return" for name in self.undeclared_fields}
        self._unsupported.update(unsupported or {})
        self.decode: Callable[[bytes], Struct] = msgspec.msgpack.Decoder(struct_type).decode
        self._stored_names = {*struct_type.__struct_encode_fields__, struct_type.__struct_config__.tag_field} - {None}
        LAYOUTS[struct_type] = self

    def require_known_fields(self, data: bytes) -> None:
        """Raise Omitted if an encoded struct has a field that `decode` would skip."""
        members = _decode_members(data)
        is_known = members.keys() <= self._stored_names if isinstance(members, dict) else True
        if not is_known or len(members) > len(self._stored_names):
            raise Omitted("it has fields of a newer release: run that release's handback")

    def encode(self, value: Struct) -> dict[str, Any]:
        """Return the target's JSON fields for `copied`, `durations` and `times`. None stays null."""
        return {
            theirs: None if (member := getattr(value, ours)) is None else encode(member)
            for ours, theirs, encode in self._encoders
        }

    def iter_changes(self, value: Struct) -> Iterator[str]:
        """Yield the reasons for `changed` fields at any depth. Raises Omitted for an unsupported field that is set."""
        for name, reason in self._unsupported.items():
            if getattr(value, name) != self._defaults[name]:
                raise Omitted(reason)
        for name, reason in self._changed.items():
            if getattr(value, name) != self._defaults[name]:
                yield reason
        for name in self._written:
            if (member := getattr(value, name)) and isinstance(member, _CONTAINERS):
                yield from iter_changes(member)


def iter_changes(value: object) -> Iterator[str]:
    """Check a struct, or the structs in a collection, with `Layout.iter_changes`."""
    if isinstance(value, msgspec.Struct):
        yield from _get_layout(value).iter_changes(value)
    elif isinstance(value, tuple | list | dict):
        for member in value.values() if isinstance(value, dict) else value:
            if isinstance(member, _CONTAINERS):
                yield from iter_changes(member)


def _get_layout(value: msgspec.Struct) -> Layout[Any]:
    if (layout := LAYOUTS.get(type(value))) is None:
        raise Omitted(f"its {type(value).__name__} cannot return")
    return layout


def _get_default(field: msgspec.structs.FieldInfo) -> object:
    return field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()


def _encode_value(value: object) -> object:
    if isinstance(value, msgspec.Struct):
        return _get_layout(value).encode(value)
    if isinstance(value, tuple | list):
        return [_encode_value(member) for member in value]
    if isinstance(value, dict):
        return {key: _encode_value(member) for key, member in value.items()}
    return value
