"""Typed access to a source record that tracks which fields were read.

A field that no converter reads may restrict access, so an item is migrated only if every unread field has its zero
value. Each getter returns Go's zero value for an absent field, and raises FormatInvalid for a field of the wrong type.
"""

import binascii
from collections.abc import Iterator, Sequence
from typing import Any, Final, Self

from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.formats.go_json import NANOSECONDS_PER_SECOND, ZERO_TIME, decode_json, parse_time
from strongroom_node.takeover.formats.protobuf import WireValue, decode_message

_NAME_CHARACTERS_MAX: Final = 80


class JSONFields:
    """A JSON object. A getter takes a field's name and then its legacy names, and uses the first that is set."""

    __slots__ = ("_children", "_prefix", "_read_fields", "_values")

    def __init__(self, values: Any, prefix: str = "") -> None:
        """Wrap a decoded object; None is an empty one. `prefix` precedes the field names in error messages."""
        if values is not None and type(values) is not dict:
            raise FormatInvalid(f"{prefix[:-1] or 'a record'} is not a JSON object")
        self._values: dict[str, Any] = values or {}
        self._prefix = prefix
        self._read_fields: set[str] = set()
        self._children: dict[str, JSONFields] = {}

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a JSON object. Raises FormatInvalid."""
        return cls(decode_json(data))

    def has(self, name: str) -> bool:
        """Return whether a field is present and not null, even if it is zero. This does not count as reading it."""
        return self._values.get(name) is not None

    def list_names(self) -> list[str]:
        """Return the object's field names. This does not count as reading their values."""
        return list(self._values)

    def read_all(self) -> dict[str, Any]:
        """Return the whole object, with its zero values, for an external plugin that interprets it itself."""
        self._read_fields.update(self._values)
        return self._values

    def raw(self, *names: str) -> Any:
        """Return a value as it was decoded, or None if it is zero. Everything inside it counts as read."""
        self._read_fields.update(names)
        for name in names:
            value = self._values.get(name)
            if value and value != ZERO_TIME:
                return value
        return None

    def text(self, *names: str) -> str:
        """Return a string."""
        return self._get(names, str) or ""

    def integer(self, *names: str) -> int:
        """Return an integer."""
        return self._get(names, int) or 0

    def number(self, *names: str) -> float:
        """Return a floating-point number."""
        value = self.raw(*names)
        return value if type(value) is float else float(self._get_int64(names))

    def boolean(self, *names: str) -> bool:
        """Return a boolean. Use `has` to distinguish false from absent."""
        return self._get(names, bool) or False

    def data(self, *names: str) -> bytes:
        """Return a `[]byte`, which is stored as base64."""
        try:
            return binascii.a2b_base64(self.text(*names), strict_mode=True)
        except ValueError:
            raise self._build_type_error(names) from None

    def seconds(self, *names: str) -> float:
        """Return a duration in seconds, from a `time.Duration` in nanoseconds or from a string such as `30m0s`."""
        value = self.raw(*names)
        if type(value) is not str:
            return self._get_int64(names) / NANOSECONDS_PER_SECOND
        try:
            return parse_duration(value)
        except DurationInvalid:
            raise self._build_type_error(names) from None

    def time(self, *names: str) -> float:
        """Return a `time.Time` in Unix seconds; 0 if it is unset."""
        try:
            return parse_time(self.text(*names))
        except ValueError:
            raise self._build_type_error(names) from None

    def choice(self, name: str, options: Sequence[str]) -> str:
        """Return the option that an enumeration selects by its number or by its name. Zero is the first option."""
        value = self.raw(name) or 0
        if type(value) is int and 0 <= value < len(options):
            return options[value]
        if type(value) is str and value in options:
            return value
        raise FormatInvalid(f"the field {self._prefix}{name} has a value that is not supported")

    def texts(self, *names: str) -> tuple[str, ...]:
        """Return a list of strings."""
        values = self._get(names, list) or ()
        if not all(type(value) is str for value in values):
            raise self._build_type_error(names)
        return tuple(values)

    def text_map(self, *names: str) -> dict[str, str]:
        """Return a map of strings."""
        values = self._get(names, dict) or {}
        if not all(type(value) is str for value in values.values()):
            raise self._build_type_error(names)
        return values

    def object(self, *names: str) -> JSONFields:
        """Return a nested object, whose fields are tracked too."""
        return self._track(names[0], self.raw(*names))

    def objects(self, *names: str) -> list[JSONFields]:
        """Return a list of nested objects, whose fields are tracked too."""
        return [self._track(f"{names[0]}.{index}", value) for index, value in enumerate(self._get(names, list) or ())]

    def object_map(self, *names: str) -> dict[str, JSONFields]:
        """Return a map of nested objects, whose fields are tracked too."""
        return {key: self._track(f"{names[0]}.{key}", value) for key, value in (self._get(names, dict) or {}).items()}

    def ignore(self, *names: str) -> None:
        """Mark fields as read. Use this only for fields that do not restrict access and that no client can observe."""
        self._read_fields.update(names)

    def ignore_if_default(self, name: str, *defaults: Any) -> None:
        """Mark a field as read if its value is in `defaults`, the values that match this server's fixed behavior."""
        if self._values.get(name) in defaults:
            self._read_fields.add(name)

    def iter_unread_fields(self) -> Iterator[str]:
        """Yield the names of the fields that are set and were not read, at any depth."""
        for name in self._values.keys() - self._read_fields:
            if not _is_zero(self._values[name]):
                yield (self._prefix + name)[:_NAME_CHARACTERS_MAX]
        for child in self._children.values():
            yield from child.iter_unread_fields()

    def _get[T](self, names: tuple[str, ...], kind: type[T]) -> T | None:
        value = self.raw(*names)
        if value is None or type(value) is kind:
            return value
        raise self._build_type_error(names)

    def _get_int64(self, names: tuple[str, ...]) -> int:
        if (value := self.integer(*names)).bit_length() > 64:
            raise self._build_type_error(names)
        return value

    def _track(self, name: str, value: Any) -> JSONFields:
        if name not in self._children:
            self._children[name] = JSONFields(value, f"{self._prefix}{name}.")
        return self._children[name]

    def _build_type_error(self, names: tuple[str, ...]) -> FormatInvalid:
        return FormatInvalid(f"the field {self._prefix}{names[0]} has an unexpected type or format")


def _is_zero(value: Any) -> bool:
    """Return whether a value is zero, or is an object or list of zero values, as Go encodes an unset struct."""
    pending = [value]
    while pending:
        member = pending.pop()
        if type(member) is dict:
            pending += member.values()
        elif type(member) is list:
            pending += member
        elif member and member != ZERO_TIME:
            return False
    return True


class ProtobufFields:
    """A protobuf message, whose fields are addressed by number."""

    __slots__ = ("_children", "_prefix", "_read_fields", "_values")

    def __init__(self, data: bytes, prefix: str = "") -> None:
        """Decode a message. `prefix` precedes the field numbers in error messages. Raises FormatInvalid."""
        self._values = decode_message(data)
        self._prefix = prefix
        self._read_fields: set[int] = set()
        self._children: dict[int, list[ProtobufFields]] = {}

    def has(self, number: int) -> bool:
        """Return whether a field is present, even as an empty message. This does not count as reading it."""
        return number in self._values

    def integer(self, number: int) -> int:
        """Return an `int32`, `int64`, enumeration, or an unsigned number below 2**63."""
        self._read_fields.add(number)
        values = self._values.get(number)
        return 0 if values is None else self._to_signed(number, values[-1])

    def boolean(self, number: int) -> bool:
        """Return a boolean."""
        return self.integer(number) != 0

    def data(self, number: int) -> bytes:
        """Return bytes, or the encoding of a nested message."""
        self._read_fields.add(number)
        values = self._values.get(number)
        if values is None:
            return b""
        if len(values) == 1 and type(value := values[0]) is bytes:  # the usual case, without a further call
            return value
        return self._list_delimited(number)[-1]

    def text(self, number: int) -> str:
        """Return a string."""
        try:
            return self.data(number).decode()
        except UnicodeDecodeError:
            raise self._build_type_error(number) from None

    def texts(self, number: int) -> tuple[str, ...]:
        """Return a repeated string."""
        if number not in self._values:
            return ()
        return tuple(self._to_text(number, value) for value in self._list_delimited(number))

    def text_map(self, number: int) -> dict[str, str]:
        """Return a map of strings."""
        if number not in self._values:
            return {}
        return {entry.text(1): entry.text(2) for entry in self.messages(number)}

    def microseconds(self, number: int) -> int:
        """Return a `Timestamp` or a `Duration` in microseconds."""
        if not (data := self.data(number)):
            return 0
        values = decode_message(data)
        seconds = self._to_signed(number, values.get(1, (0,))[-1])
        return seconds * 1_000_000 + self._to_signed(number, values.get(2, (0,))[-1]) // 1000

    def seconds(self, number: int) -> float:
        """Return a `Timestamp` or a `Duration` in seconds."""
        return self.microseconds(number) / 1_000_000

    def message(self, number: int) -> ProtobufFields:
        """Return a nested message, whose fields are tracked too."""
        messages = self.messages(number)
        if len(messages) > 1:
            raise self._build_type_error(number)
        return messages[0] if messages else ProtobufFields(b"")

    def messages(self, number: int) -> list[ProtobufFields]:
        """Return a repeated message, whose fields are tracked too. A map's entries use fields 1 (key), 2 (value)."""
        if number not in self._values:
            return []
        if number not in self._children:
            prefix = f"{self._prefix}{number}."
            self._children[number] = [ProtobufFields(value, prefix) for value in self._list_delimited(number)]
        return self._children[number]

    def ignore(self, *numbers: int) -> None:
        """Mark fields as read. Use this only for fields that do not restrict access and that no client can observe."""
        self._read_fields.update(numbers)

    def iter_unread_fields(self) -> Iterator[str]:
        """Yield the numbers of the fields that are set and were not read, at any depth."""
        for number in self._values.keys() - self._read_fields:
            if any(self._values[number]):
                yield f"{self._prefix}{number}"
        for children in self._children.values():
            for child in children:
                yield from child.iter_unread_fields()

    def _list_delimited(self, number: int) -> Sequence[bytes]:
        self._read_fields.add(number)
        values: Sequence[Any] = self._values.get(number, ())
        for value in values:
            if type(value) is not bytes:
                raise self._build_type_error(number)
        return values

    def _to_signed(self, number: int, value: WireValue) -> int:
        if type(value) is not int or value >> 64:
            raise self._build_type_error(number)
        return value - (1 << 64) if value >> 63 else value

    def _to_text(self, number: int, value: bytes) -> str:
        try:
            return value.decode()
        except UnicodeDecodeError:
            raise self._build_type_error(number) from None

    def _build_type_error(self, number: int) -> FormatInvalid:
        return FormatInvalid(f"the field {self._prefix}{number} has an unexpected type or format")
