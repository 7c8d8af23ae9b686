"""Go's types as Python values. Templates can observe a type through `printf`, comparisons and error messages.

`None` is nil, and `bool`, `int`, `float` and `complex` are themselves. `list` is `[]interface {}` and `dict` is
`map[string]interface {}`; subclasses represent the other slices and maps. A Go string is a sequence of bytes: here it
is a `str` in which each byte that is not valid UTF-8 is a lone surrogate.
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

from strongroom_node.gotemplate.errors import FunctionError

INT_MIN: Final = -(1 << 63)
INT_MAX: Final = (1 << 63) - 1
UINT_MAX: Final = (1 << 64) - 1


class Int64(int):
    """An `int64`, which a parameter of type `int` does not accept."""

    go_type = "int64"


class Unsigned(int):
    """A `uint64`."""

    go_type = "uint64"


class Byte(Unsigned):
    """One byte of a string."""

    go_type = "uint8"


class Number(str):
    """A `json.Number` from a server's response. It keeps its text at any size and precision."""

    __slots__ = ()
    go_type = "json.Number"

    def _to_int64(self) -> Int64:
        number = convert_number(self)
        if not isinstance(number, Int64):
            raise FunctionError('strconv.ParseInt: parsing "{}": invalid syntax', self)
        return number

    def _to_float64(self) -> float:
        return float(self)

    def _to_string(self) -> str:
        return str(self)

    @property
    def methods(self) -> Mapping[str, Callable[..., Any]]:
        """The methods that templates may call, by their Go names."""
        return {"Int64": self._to_int64, "Float64": self._to_float64, "String": self._to_string}


class StringList(list[str]):
    """A `[]string`."""

    go_type = "[]string"


class IntList(list[int]):
    """An `[]int`."""

    go_type = "[]int"


class NestedList(list[list[Any]]):
    """A `[][]interface {}`."""

    go_type = "[][]interface {}"


class StringMap(dict[str, str]):
    """A `map[string]string`."""

    go_type = "map[string]string"


class AnyMap(dict[Any, Any]):
    """A map with keys of any type, as YAML has them."""

    go_type = "map[interface {}]interface {}"


class Nil:
    """Marks a nil slice, map or pointer. It is `null` in JSON; elsewhere a nil slice or map acts as an empty one."""

    __slots__ = ()


class NilList(list[Any], Nil):
    """A nil `[]interface {}`."""


class NilStringList(StringList, Nil):
    """A nil `[]string`."""


class NilMap(dict[str, Any], Nil):
    """A nil `map[string]interface {}`."""


class NilStringMap(StringMap, Nil):
    """A nil `map[string]string`."""


class NilPointer(Nil):
    """A nil pointer to a struct. Unlike nil itself it has a type, and selecting a field is an error."""

    __slots__ = ("go_type",)

    def __init__(self, go_type: str) -> None:
        self.go_type = go_type

    def __bool__(self) -> bool:
        """Return False, as Go's `if` does."""
        return False


class Missing:
    """The nil of a missing key, or a scalar that was computed from one. See `nil_guard.py`.

    `value` is what Go would have in its place. `reason` is the error for publishing it, or "" if that is allowed.
    """

    __slots__ = ("reason", "value")

    def __init__(self, reason: str, value: Any = None) -> None:
        self.reason = reason
        self.value = value

    def __bool__(self) -> bool:
        """Return the truth of Go's value, so that conditions and defaults work as in Go."""
        return bool(self.value)

    @property
    def go_type(self) -> str:
        """The type of Go's value."""
        return get_type_name(self.value)


class Struct:
    """A struct, or a pointer to one if its type starts with `*`. Its `repr` shows no field."""

    def __init__(self, go_type: str, fields: Mapping[str, Any]) -> None:
        self.go_type = go_type
        self.fields = fields

    @property
    def methods(self) -> Mapping[str, Callable[..., Any]]:
        """The methods that templates may call, by their Go names."""
        return MappingProxyType({})


class Channel:
    """A channel of consecutive `int64` values. Each value can be received only once."""

    go_type = "<-chan int64"

    def __init__(self, start: int, stop: int) -> None:
        self.values = map(Int64, range(start, stop))


_TYPE_NAMES: Final[dict[type, str]] = {
    type(None): "<nil>",
    bool: "bool",
    int: "int",
    float: "float64",
    complex: "complex128",
    str: "string",
    list: "[]interface {}",
    NilList: "[]interface {}",
    dict: "map[string]interface {}",
    NilMap: "map[string]interface {}",
}


def get_type_name(value: Any) -> str:
    """Return the name of a value's Go type, as `%T` prints it."""
    return _TYPE_NAMES.get(type(value)) or str(value.go_type)


def find_method(value: object, name: str) -> Callable[..., Any] | None:
    """Return the value's method with this Go name, or None."""
    return value.methods.get(name) if isinstance(value, (Struct, Number)) else None


def get_go_value(value: Any) -> Any:
    """Return a value without its `Missing` mark. The elements of a collection keep theirs."""
    return value.value if type(value) is Missing else value


def is_integer(value: object) -> bool:
    """Return whether a value has one of Go's integer types, which `bool` is not."""
    return isinstance(value, int) and not isinstance(value, bool)


def wrap_int64(number: int) -> Int64:
    """Reduce an integer to 64 bits, as Go's arithmetic does on overflow."""
    return Int64((number - INT_MIN) % (1 << 64) + INT_MIN)


def convert_number(number: Number) -> int | float:
    """Convert a response's number to an `int64` if it is one, otherwise to a float."""
    if len(number) <= 20 and number.lstrip("-").isdigit() and INT_MIN <= int(number) <= INT_MAX:
        return Int64(number)
    return float(number)


def to_bytes(text: str) -> bytes:
    """Return the bytes of a Go string."""
    return text.encode(errors="surrogateescape")


def from_bytes(raw: bytes) -> str:
    """Return the Go string that has these bytes."""
    return raw.decode(errors="surrogateescape")


def is_invalid_byte(character: str) -> bool:
    """Return whether a character represents a byte that is not valid UTF-8."""
    return "\udc80" <= character <= "\udcff"


def sort_items(mapping: Mapping[Any, Any]) -> list[tuple[Any, Any]]:
    """Return a map's entries in the order in which Go prints and iterates them."""

    def rank(item: tuple[Any, Any]) -> tuple[str, Any]:
        key = item[0]
        return ("", 0) if key is None else (get_type_name(key), to_bytes(key) if isinstance(key, str) else key)

    return sorted(mapping.items(), key=rank)
