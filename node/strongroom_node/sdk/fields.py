"""Field declarations and the weak typing that Vault's clients rely on."""

import base64
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

import msgspec

from strongroom_client.json_text import DEPTH_MAX, exceeds_depth
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.canonical import fold_name
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.parsing.sizes import parse_size

LENGTH_MAX: Final = 1 << 20
"""Default limit of a field, in characters. The store holds no larger record."""
BASE64_LENGTH_MAX: Final = LENGTH_MAX * 3 // 2
"""Limit of a field that holds a whole record in base64, with line breaks."""
ITEMS_MAX: Final = 10_000
"""Default limit of a list or map. Converting that many items takes about two milliseconds."""
BULK_LENGTH_MAX: Final = 256 << 20
"""Limit of a payload such as a plaintext, which the listener's `max_request_size` normally bounds first."""

_EMPTY_BY_JSON_TYPE: Final = {
    "string": str,
    "integer": int,
    "number": float,
    "boolean": bool,
    "array": list,
    "object": dict,
}


class FieldInvalid(ValueError):
    """The value does not fit the field."""


@dataclass(frozen=True, slots=True)
class Field:
    """One declared input of a path: its description, its default, and whether it is required.

    `query` marks a query parameter; `secret` marks a field that OpenAPI and help show as a password. `max_length`
    limits a string in characters, and a list or map in bytes of JSON. `max_items` limits a list or map.
    With `ignores_null`, JSON null counts as an omitted field; use it where null does not clear the field in Vault.

    The remaining attributes are UI hints. `values_from` is the LIST path whose entries are valid values: `keys` in the
    same mount, or `/sys/policies/acl`. A form shows its `common` fields and collapses the rest. `base64` marks encoded
    text. `label` replaces the label that is derived from the name. `options` are the values of a drop-down. Unlike
    `choices`, they do not make generated clients reject other values. `syntax` is `sql`, `hcl`, `json`, or `file` for
    text that usually comes from a file, such as PEM.
    """

    description: str = ""
    default: Any = None
    required: bool = False
    query: bool = False
    secret: bool = False
    deprecated: bool = False
    choices: tuple[Any, ...] = ()
    max_length: int = LENGTH_MAX
    max_items: int = ITEMS_MAX
    common: bool = False
    base64: bool = False
    ignores_null: bool = False
    label: str = ""
    options: tuple[str, ...] = ()
    syntax: str = ""
    values_from: str = field(default="", kw_only=True)
    alias_of: tuple[str, ...] = field(default=(), kw_only=True)
    """The other fields of the path that this one sets or overrides. A policy's constraints on them apply to it too."""
    checked_unless: tuple[str, ...] = field(default=(), kw_only=True)
    """A new record's form ticks this checkbox while those other fields are empty, until the user changes it."""

    schema: ClassVar[dict[str, Any]] = {}
    has_slash: ClassVar[bool] = False
    """Whether a trailing slash is optional when this field is the last part of a URL."""
    is_comma_separated: ClassVar[bool] = False
    """Whether a string is split into items at its commas."""

    def check_size(self, value: Any) -> None:
        """Raise FieldInvalid if a value exceeds the field's limits. Call this before anything parses the value."""
        if isinstance(value, str):
            if len(value) > self.max_length:
                raise FieldInvalid(f"value exceeds the limit of {self.max_length} characters")
            if self.is_comma_separated and value.count(",") >= self.max_items:
                raise FieldInvalid(f"value exceeds the limit of {self.max_items} items")
        elif isinstance(value, (list, tuple, dict)):
            if len(value) > self.max_items:
                raise FieldInvalid(f"value exceeds the limit of {self.max_items} items")
            if self.max_length < BULK_LENGTH_MAX and len(msgspec.json.encode(value)) > self.max_length:
                raise FieldInvalid(f"value exceeds the limit of {self.max_length} bytes")

    def coerce(self, value: Any) -> Any:
        """Convert a value to the field's type, or raise FieldInvalid."""
        return value

    def coerce_null(self) -> Any:
        """Return the value that JSON null means, or None if null counts as an omitted field.

        As in Vault, this is the empty value of the type and not the field's default. Go encodes a nil slice or map as
        null, so Go clients send null to clear a field.
        """
        create_empty = _EMPTY_BY_JSON_TYPE.get(self.schema.get("type", ""))
        return None if create_empty is None or self.ignores_null else self.coerce(create_empty())

    def meaning(self, value: Any) -> Any:
        """Return the canonical value that the handler will act on, for policies to compare. Raises FieldInvalid."""
        return self.coerce(value)

    def split_items(self, value: Any) -> list[str]:
        """Return the items that the handler finds in a value, each of which policies check. Raises FieldInvalid.

        A field that holds a single value has none. The globs of policies are split too, so accept incomplete text.
        """
        parsed = self.meaning(value)
        return [item for item in parsed if isinstance(item, str)] if isinstance(parsed, list) else []

    def estimate_splits(self, text: str) -> int:
        """Return an upper bound of the separators in a string, with which a policy check limits its work."""
        return text.count(",")

    @staticmethod
    def fold(text: str) -> str:
        """Return the case-folded (canonical) form of a name in a URL, against which policies are checked."""
        return text

    def default_value(self) -> Any:
        """Return a fresh copy of the default."""
        return self.default.copy() if isinstance(self.default, (list, dict)) else self.default


class Text(Field):
    """A string; numbers and booleans are converted."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "string"}

    def coerce(self, value: Any) -> Any:
        """Convert like Vault's weak decoding: true becomes "1", 5 becomes "5", null in a list or map becomes ""."""
        if isinstance(value, str):
            return value
        if value is None:
            return ""
        if isinstance(value, bool):
            return "1" if value else "0"
        if isinstance(value, (int, float)):
            return str(value)
        raise FieldInvalid(f"expected a string, got {_describe_type(value)}")


class Name(Text):
    """A case-insensitive name: `App` is read as `app`."""

    __slots__ = ()
    fold = staticmethod(fold_name)

    def coerce(self, value: Any) -> Any:
        """Return the name in lower case."""
        return str(Text.coerce(self, value)).lower()


class CasePreservingName(Text):
    """A case-insensitive name whose original case is preserved for display."""

    __slots__ = ()
    fold = staticmethod(fold_name)


class MountPath(Text):
    """A mount path, with an optional trailing slash."""

    __slots__ = ()
    has_slash = True

    def coerce(self, value: Any) -> Any:
        """Return the path without its trailing slash."""
        return str(Text.coerce(self, value)).removesuffix("/")


class Int(Field):
    """An integer; also accepts decimal, hexadecimal (0x) and octal (0o) strings."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "integer"}

    def coerce(self, value: Any) -> Any:
        """Convert the value to a signed 64-bit integer."""
        if isinstance(value, bool):
            return int(value)
        if isinstance(value, int):
            number = value
        elif isinstance(value, float) and value.is_integer():
            number = int(value)
        elif isinstance(value, str) and re.fullmatch(r"[+-]?(0[xX][0-9a-fA-F]{1,16}|0[oO][0-7]{1,22}|\d{1,20})", value):
            number = int(value, 0) if value.lstrip("+-")[:2].lower() in {"0x", "0o"} else int(value)
        elif value == "":
            number = 0
        else:
            raise FieldInvalid(f"expected a number, got {_describe_type(value)}")
        if not -(1 << 63) <= number < 1 << 63:
            raise FieldInvalid("number out of range")
        return number


class UnixTime(Int):
    """A point in time, in seconds since the Unix epoch."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "integer", "format": "unix-time"}

    def coerce_null(self) -> Any:
        """Return None: as in Vault, null for a time counts as an omitted field."""
        return None


class ByteSize(Int):
    """A number of bytes, which a string may give with a unit: `10GB`, `512MiB`."""

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        """Return the number of bytes."""
        count = parse_size(value) if isinstance(value, str) else None
        try:
            return Int.coerce(self, value if count is None else count)
        except FieldInvalid as error:
            raise FieldInvalid("expected a number of bytes, or a size such as 10GB or 512MiB") from error


class Number(Field):
    """A floating point number."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "number"}

    def coerce(self, value: Any) -> Any:
        """Convert a number or a numeric string to a float."""
        if isinstance(value, (int, float)) and not isinstance(value, bool):
            try:
                return float(value)
            except OverflowError as error:
                raise FieldInvalid("number out of range") from error
        if isinstance(value, str) and re.fullmatch(r"[+-]?\d{1,20}(\.\d{1,20})?", value):
            return float(value)
        raise FieldInvalid(f"expected a number, got {_describe_type(value)}")


class Bool(Field):
    """A boolean; also accepts strings such as "true", "1" and "t"."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "boolean"}
    _BOOLEAN_STRINGS: ClassVar[dict[str, bool]] = {
        **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
        **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False", ""), False),
    }

    def coerce(self, value: Any) -> Any:
        """Parse strings like Go's `strconv.ParseBool`. Any number other than 0 is true."""
        if isinstance(value, bool):
            return value
        if isinstance(value, (int, float)):
            return value != 0
        if isinstance(value, str) and value in self._BOOLEAN_STRINGS:
            return self._BOOLEAN_STRINGS[value]
        raise FieldInvalid(f"expected a boolean, got {_describe_type(value)}")


class Duration(Field):
    """A duration in seconds, given as a number or as "1h30m". Negative values are rejected unless `signed`."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "integer", "format": "seconds"}
    signed: ClassVar[bool] = False

    def coerce(self, value: Any) -> Any:
        """Return the duration in seconds, as a float."""
        if not isinstance(value, (int, float, str)) or isinstance(value, bool):
            raise FieldInvalid(f"expected a duration, got {_describe_type(value)}")
        try:
            seconds = parse_duration(value)
        except DurationInvalid as error:
            raise FieldInvalid(str(error)) from error
        if seconds < 0 and not self.signed:
            raise FieldInvalid("cannot provide negative value")
        return seconds

    def coerce_null(self) -> Any:
        """Return None: as in Vault, null for a duration counts as an omitted field."""
        return None


class SignedDuration(Duration):
    """A duration that may be negative."""

    __slots__ = ()
    signed: ClassVar[bool] = True


class DurationText(Text):
    """A duration that the handler parses itself, so that it can return its own error message."""

    __slots__ = ()

    def meaning(self, value: Any) -> Any:
        """Return the duration in seconds."""
        return SignedDuration.coerce(_DURATION, value)


class StringList(Field):
    """A list of strings: a JSON array, or one comma-separated string."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "array", "items": {"type": "string"}}
    is_comma_separated = True

    def coerce(self, value: Any) -> Any:
        """Return the stripped items. Empty items of a comma-separated string are dropped."""
        if isinstance(value, str):
            return [item.strip() for item in value.split(",") if item.strip()]
        if isinstance(value, (list, tuple)):
            return [(item if isinstance(item, str) else _TEXT.coerce(item)).strip() for item in value]
        if isinstance(value, (int, float)):
            return [str(Text.coerce(_TEXT, value))]
        raise FieldInvalid(f"expected a list of strings, got {_describe_type(value)}")


class KeyValue(Field):
    """A map of strings: a JSON object, or "a=b,c=d", or a list of "a=b"."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "object", "additionalProperties": {"type": "string"}}
    is_comma_separated = True

    def coerce(self, value: Any) -> Any:
        """Convert the value to a dict of strings."""
        if isinstance(value, str):
            value = _decode_json(value) if value.lstrip().startswith("{") else _split_pairs(value)
        value = _merge_maps(value)
        if isinstance(value, dict):
            return {str(key): Text.coerce(_TEXT, item) for key, item in value.items()}
        if isinstance(value, list):
            pairs = [str(Text.coerce(_TEXT, item)).partition("=") for item in value]
            if any(not separator for _, separator, _ in pairs):
                raise FieldInvalid("expected key=value pairs")
            return {key.strip(): item.strip() for key, _, item in pairs}
        raise FieldInvalid(f"expected a map, got {_describe_type(value)}")

    def split_items(self, value: Any) -> list[str]:
        """Return the pairs of a string as they are written, including those that repeat a key."""
        if not isinstance(value, str):
            return []
        if value.lstrip().startswith("{") or (value.endswith("}") and "=" not in value):
            return [member.strip() for member in re.split(r',(?=\s*+["*])', value.strip().strip("{}"))]
        is_glob = value.startswith("*") or value.endswith("*")
        return [pair.strip() for pair in (value.split(",") if is_glob else _split_pairs(value))]


class Map(Field):
    """An arbitrary JSON object; also accepts a string that holds one, plain or in base64."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "object"}

    def coerce(self, value: Any) -> Any:
        """Convert the value to a dict."""
        if isinstance(value, str) and value.strip():
            text = value if value.lstrip().startswith("{") else _decode_base64(value)
            value = _decode_json(text)
            self.check_size(value)
        value = _merge_maps(value)
        if isinstance(value, dict):
            return value
        raise FieldInvalid(f"expected a map, got {_describe_type(value)}")


class AnyValue(Field):
    """Any JSON value."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {}


class Placeholder(Field):
    """A field that Vault declares and that has no effect here. The description says why, and names an alternative."""

    __slots__ = ()

    def is_set(self, value: Any) -> bool:
        """Return whether a value would have an effect in Vault.

        Terraform sends empty and default values for omitted settings. With a default of true or -1, false and 0 count.
        """
        if self.default in (True, -1):
            return value not in (None, "", self.default, str(self.default).lower())
        return bool(value) and value not in ("0", "0s", "false", self.default)


class Unsupported(Placeholder):
    """A Vault field that is rejected if it is set, because ignoring it would give a wrong result."""

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        """Return None for an empty value, and raise FieldInvalid for any other."""
        if self.is_set(value):
            raise FieldInvalid(f"this field is not supported: {self.description}")


class Ignored(Placeholder):
    """A Vault field that is accepted but has no effect. Setting it adds a warning to the response."""

    __slots__ = ()


def _split_pairs(text: str) -> list[str]:
    """Split "a=b,c=d" into pairs. If any part lacks `=`, the commas belong to the value: `street=1 Main St, Apt 2`."""
    items = [item for item in text.split(",") if item.strip()]
    return items if all("=" in item for item in items) else [text]


def _merge_maps(value: Any) -> Any:
    """Merge a list of maps into one map. HCL blocks become such lists in JSON, and Vault accepts them."""
    if isinstance(value, list) and value and all(isinstance(item, dict) for item in value):
        return {key: item for mapping in value for key, item in mapping.items()}
    return value


_TEXT = Text()
_DURATION = SignedDuration()


def _describe_type(value: Any) -> str:
    """Return the JSON name of the value's type, and never the value, which may be a secret."""
    if value is None:
        return "null"
    names = {str: "string", bool: "boolean", int: "number", float: "number", list: "array", dict: "map"}
    return names.get(type(value), "an unsupported type")


def _decode_json(text: str) -> Any:
    try:
        value = msgspec.json.decode(text)  # `json` would accept lone surrogates, which no response can encode
    except JSON_ERRORS as error:
        raise FieldInvalid("not a JSON object") from error
    # The listener cannot see the levels inside a string. Counting brackets spares most values the traversal.
    if text.count("{") + text.count("[") > DEPTH_MAX and exceeds_depth(value, DEPTH_MAX):
        raise FieldInvalid(f"the JSON is nested more than {DEPTH_MAX} levels deep")
    return value


def _decode_base64(text: str) -> str:
    try:
        return base64.b64decode(text, validate=True).decode()
    except ValueError as error:
        raise FieldInvalid("expected a map") from error


PAGE_FIELDS: Final[dict[str, Field]] = {
    "after": Text("List only the names that sort after this one.", query=True),
    "limit": Int("Maximum number of names to list; 0 or less lists all.", default=-1, query=True),
}
"""The pagination fields of every list path; `Request.page` reads them."""


def coerce_fields(
    declared: Mapping[str, Field], data: dict[str, Any], captured: Mapping[str, Any] | None = None
) -> dict[str, Any]:
    """Return the fields captured from the URL, plus the other declared fields in `data`, converted to their types.

    JSON null becomes the field's `coerce_null`. Raises BadRequest naming the invalid field.
    """
    coerced_fields: dict[str, Any] = dict(captured or {})
    for name, value in data.items():
        declaration = declared.get(name)
        if declaration is None or name in coerced_fields:
            continue
        try:
            if value is not None:
                declaration.check_size(value)
                coerced_fields[name] = declaration.coerce(value)
            elif (empty_value := declaration.coerce_null()) is not None:
                coerced_fields[name] = empty_value
        except FieldInvalid as error:
            raise BadRequest(f'Field validation failed: error converting input for field "{name}": {error}') from error
    return coerced_fields
