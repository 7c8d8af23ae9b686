"""Go's package `fmt`: how values print, and `printf` with its verbs, flags and errors such as `%!d(MISSING)`."""

import math
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from strongroom_node.gotemplate.limits import check_size
from strongroom_node.gotemplate.literals import format_float, quote
from strongroom_node.gotemplate.values import (
    Nil,
    NilPointer,
    Struct,
    Unsigned,
    find_method,
    get_type_name,
    is_integer,
    sort_items,
    to_bytes,
)

_WIDTH_MAX: Final = 1_000_000
"""Go's limit for a width or precision."""

_ADDRESS: Final = "0xc000000000"
"""A placeholder for the address that Go prints for a channel or a nested pointer."""

_DIRECTIVE: Final = re.compile(
    r"%(?P<flags>[-+# 0]*)(?P<width_index>\[[^\]%]*\])?(?P<width>\*|[0-9]+)?"
    r"(?:(?P<dot>\.(?!\Z))(?P<precision_index>\[[^\]%]*\])?(?P<precision>\*|[0-9]+)?)?"
    r"(?P<verb_index>(?<!\])\[[^\]%]*\])?(?P<verb>.?)",
    re.DOTALL,
)
_BASES: Final = {"v": "d", "d": "d", "b": "b", "o": "o", "O": "o", "x": "x", "X": "X"}
_PREFIXES: Final = {"b": "0b", "x": "0x", "X": "0X"}


class _Spec(NamedTuple):
    verb: str = "v"
    flags: str = ""
    width: int = 0
    precision: int | None = None

    @property
    def is_go_syntax(self) -> bool:
        return self.verb == "v" and "#" in self.flags

    @property
    def pads_with_zeros(self) -> bool:
        return "0" in self.flags and "-" not in self.flags

    def pad(self, text: str, *, allow_zeros: bool = True) -> str:
        if "-" in self.flags:
            return text.ljust(self.width)
        return text.rjust(self.width, "0" if allow_zeros and self.pads_with_zeros else " ")

    def choose_sign(self, *, is_negative: bool) -> str:
        if is_negative:
            return "-"
        return "+" if "+" in self.flags and self.verb != "v" else " " if " " in self.flags else ""


_DEFAULT_SPEC: Final = _Spec()


def format_value(value: object) -> str:
    """Format a value as `%v` does."""
    return value if type(value) is str else _format(value, _DEFAULT_SPEC, 0)


def format_printable(value: object) -> str:
    """Format a value as a template action such as `{{ .Name }}` prints it."""
    if value is None:
        return "<no value>"
    if isinstance(value, Struct):
        return format_value(value).removeprefix("&")
    return format_value(value)


def sprint(*values: object) -> str:
    """Concatenate values, with a space between adjacent values if neither is a string."""
    parts = []
    for index, value in enumerate(values):
        needs_space = index and not isinstance(value, str) and not isinstance(values[index - 1], str)
        parts.append((" " if needs_space else "") + format_value(value))
    return "".join(parts)


def sprintf(format_string: str, *values: object) -> str:
    """Format values as Go's `fmt.Sprintf` does. A mistake in the format string is reported in the result."""
    return _join(_Printer(values).print_format(format_string))


def _join(parts: Iterable[str], separator: str = "") -> str:
    """Join parts, and raise an error as soon as their total size exceeds the limit.

    A width pads each element of a collection, so a short format string can produce a huge result.
    """
    chunks, size = [], 0
    for part in parts:
        size += len(part)
        check_size(size)
        chunks.append(part)
    return separator.join(chunks)


class _Printer:
    """Tracks which argument each directive of a format string takes."""

    def __init__(self, values: Sequence[Any]) -> None:
        self._values = values
        self._next_index = 0
        self._has_indexes = False
        self._has_bad_index = False

    def print_format(self, format_string: str) -> Iterator[str]:
        offset = 0
        for directive in _DIRECTIVE.finditer(format_string):
            yield format_string[offset : directive.start()]
            yield from self._print_directive(directive)
            offset = directive.end()
        yield format_string[offset:]
        if self._next_index < len(self._values) and not self._has_indexes:
            extra_values = self._values[self._next_index :]
            yield f"%!(EXTRA {', '.join(_format_typed(value, _DEFAULT_SPEC) for value in extra_values)})"

    def _print_directive(self, directive: re.Match[str]) -> Iterator[str]:
        self._has_indexes = self._has_bad_index = False
        flags, verb = directive["flags"], directive["verb"]
        width = self._read_number(directive["width_index"], directive["width"])
        if width is None:
            yield "%!(BADWIDTH)"
        elif width < 0:
            flags += "-"
        precision = None
        if directive["dot"]:
            self._has_bad_index |= bool(directive["width_index"]) and directive["width"] != "*"
            precision = self._read_number(directive["precision_index"], directive["precision"])
            if precision is None or precision < 0:
                precision = None
                yield "%!(BADPREC)"
        self._seek(directive["verb_index"])
        if verb in {"", "%"}:
            yield verb or "%!(NOVERB)"
        elif self._has_bad_index or self._next_index >= len(self._values):
            yield f"%!{verb}({'BADINDEX' if self._has_bad_index else 'MISSING'})"
        else:
            self._next_index += 1
            yield _format(self._values[self._next_index - 1], _Spec(verb, flags, abs(width or 0), precision), 0)

    def _seek(self, index: str | None) -> None:
        """Apply an explicit argument index such as `[2]`."""
        if index is None:
            return
        self._has_indexes = True
        if re.fullmatch(r"\[[0-9]{1,7}\]", index) and 1 <= int(index[1:-1]) <= len(self._values):
            self._next_index = int(index[1:-1]) - 1
        else:
            self._has_bad_index = True

    def _read_number(self, index: str | None, text: str | None) -> int | None:
        """Return a width or precision, or None if it is invalid. For `*`, read the number from the arguments."""
        self._seek(index)
        if text != "*":
            self._has_bad_index |= bool(index and text)
            return int(text or 0) if len(text or "") <= 7 else None
        if self._next_index >= len(self._values):
            return None
        value = self._values[self._next_index]
        self._next_index += 1
        return int(value) if is_integer(value) and abs(value) <= _WIDTH_MAX else None


def _format_typed(value: object, spec: _Spec) -> str:
    return "<nil>" if value is None else f"{get_type_name(value)}={_format(value, spec._replace(verb='v'), 0)}"


def _format(value: Any, spec: _Spec, depth: int) -> str:
    if spec.verb == "T":
        return spec.pad(get_type_name(value))
    text: str | None
    if value is None:
        text = _format_nil(spec, depth)
    elif isinstance(value, str):
        text = _format_string(value, spec)
    elif isinstance(value, bool):
        text = spec.pad(str(value).lower()) if spec.verb in "tv" else None
    elif isinstance(value, int):
        text = _format_character(value, spec) if spec.verb in "cqU" else _format_integer(value, spec)
    elif isinstance(value, float):
        text = _format_float(value, spec)
    elif isinstance(value, (list, dict)):
        text = _format_collection(value, spec, depth)
    else:
        text = _format_other(value, spec, depth)
    return f"%!{spec.verb}({_format_typed(value, spec)})" if text is None else text


def _format_nil(spec: _Spec, depth: int) -> str | None:
    if depth:
        return "interface {}(nil)" if spec.is_go_syntax else "<nil>"
    return spec.pad("<nil>") if spec.verb == "v" else None


def _format_string(text: str, spec: _Spec) -> str | None:
    if spec.verb in "xX":
        prefix, raw = "0x" if "#" in spec.flags else "", to_bytes(text)[: spec.precision]
        digits = raw.hex(" ").replace(" ", f" {prefix}") if " " in spec.flags else raw.hex()
        digits = prefix + digits if raw else ""
        return spec.pad(digits.upper() if spec.verb == "X" else digits)
    text = text[: spec.precision]
    if spec.verb == "q" and "#" in spec.flags and not re.search("[\0-\b\n-\x1f`\x7f\ufeff\udc80-\udcff]", text):
        return spec.pad(f"`{text}`")
    if spec.verb == "q" or spec.is_go_syntax:
        return spec.pad(quote(text, ascii_only=spec.verb == "q" and "+" in spec.flags))
    return spec.pad(text) if spec.verb in "sv" else None


def _format_character(code: int, spec: _Spec) -> str:
    is_valid = 0 <= code <= 0x10FFFF and not 0xD800 <= code <= 0xDFFF
    character = chr(code) if is_valid else "\ufffd"
    if spec.verb == "U":
        suffix = f" '{character}'" if "#" in spec.flags and is_valid and character.isprintable() else ""
        return spec.pad(f"U+{code % (1 << 64):0{max(4, spec.precision or 0)}X}{suffix}", allow_zeros=False)
    return spec.pad(quote(character, "'", ascii_only="+" in spec.flags) if spec.verb == "q" else character)


def _format_integer(number: int, spec: _Spec) -> str | None:
    if spec.is_go_syntax and isinstance(number, Unsigned):
        spec = spec._replace(verb="x")
    if spec.verb not in _BASES:
        return None
    if spec.precision == 0 and number == 0:
        return " " * spec.width
    sign, digits = spec.choose_sign(is_negative=number < 0), format(abs(number), _BASES[spec.verb])
    if spec.precision is not None:
        digits = digits.zfill(spec.precision)
    elif spec.pads_with_zeros:
        digits = digits.zfill(spec.width - len(sign))
    if "#" in spec.flags:
        digits = ("0" if spec.verb in "oO" and digits[0] != "0" else _PREFIXES.get(spec.verb, "")) + digits
    return spec.pad(sign + ("0o" if spec.verb == "O" else "") + digits, allow_zeros=False)


def _format_float(number: float, spec: _Spec) -> str | None:
    if spec.verb not in "veEfFgG":
        return None
    sign = spec.choose_sign(is_negative=math.copysign(1, number) < 0 and not math.isnan(number))
    if not math.isfinite(number):
        return spec.pad(sign + "NaN" if math.isnan(number) else (sign or "+") + "Inf", allow_zeros=False)
    alternate = "#" if "#" in spec.flags and spec.verb != "v" else ""
    if spec.precision is None and spec.verb in "vgG" and not alternate:
        digits = format_float(abs(number))
        digits = digits.upper() if spec.verb == "G" else digits
    else:
        precision = 6 if spec.precision is None else spec.precision
        digits = format(abs(number), f"{alternate}.{precision}{spec.verb.replace('v', 'g')}")
    return spec.pad(sign + (digits.zfill(spec.width - len(sign)) if spec.pads_with_zeros else digits))


def _format_collection(value: list[Any] | dict[Any, Any], spec: _Spec, depth: int) -> str:
    if isinstance(value, dict):
        parts = (f"{_format(k, spec, depth + 1)}:{_format(v, spec, depth + 1)}" for k, v in sort_items(value))
    else:
        parts = (_format(item, spec, depth + 1) for item in value)
    if spec.is_go_syntax:
        return get_type_name(value) + ("(nil)" if isinstance(value, Nil) else "{" + _join(parts, ", ") + "}")
    return f"{'map' if isinstance(value, dict) else ''}[{_join(parts, ' ')}]"


def _format_other(value: object, spec: _Spec, depth: int) -> str | None:
    if isinstance(value, complex):
        real, imaginary = _format_float(value.real, spec), _format_float(value.imag, spec)
        return real and imaginary and f"({real}{'' if imaginary[0] in '+-' else '+'}{imaginary}i)"
    if to_string := find_method(value, "String"):
        return _format_string(to_string(), spec)
    if isinstance(value, Struct) and not (depth and value.go_type[0] == "*"):
        has_field_names = spec.verb == "v" and ("+" in spec.flags or "#" in spec.flags)
        parts = (f"{name}:" * has_field_names + _format(field, spec, depth + 1) for name, field in value.fields.items())
        prefix = value.go_type.replace("*", "&") if spec.is_go_syntax else "&" * (value.go_type[0] == "*")
        return prefix + "{" + _join(parts, ", " if spec.is_go_syntax else " ") + "}"
    if spec.is_go_syntax:
        return f"({get_type_name(value)})({'nil' if isinstance(value, NilPointer) else _ADDRESS})"
    return spec.pad("<nil>" if isinstance(value, NilPointer) else _ADDRESS) if spec.verb == "v" else None
