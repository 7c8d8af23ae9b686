"""Profiles in the format of `go tool pprof`, and as readable text. No I/O.

The format is defined in github.com/google/pprof, proto/profile.proto. Its few fields are encoded by hand, because a
protocol buffers library would be a large dependency for this one use.
"""

import gzip
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

_VARINT: Final = 0
_BYTES: Final = 2


class Place(NamedTuple):
    """A stack frame: a function and its current line."""

    function: str
    file: str = ""
    line: int = 0


Stack = tuple[Place, ...]
"""Stack frames, innermost first."""


@dataclass(frozen=True, slots=True)
class Profile:
    """Sample values by stack. `kinds` holds the name and unit of each value; the last is the primary one."""

    kinds: tuple[tuple[str, str], ...]
    stacks: Mapping[Stack, tuple[int, ...]]
    period: int = 0
    """The sampling period in the unit of the last kind; 0 if the profile is not sampled."""
    duration_nanoseconds: int = 0


def as_text(profile: Profile) -> str:
    """Format the stacks as text, highest values first."""
    lines = [" ".join(f"{name}/{unit}" for name, unit in profile.kinds)]
    for stack, values in sorted(profile.stacks.items(), key=lambda item: (item[1][::-1], item[0]), reverse=True):
        lines += ["", " ".join(map(str, values))]
        lines += [f"    {place.function}{f'  {place.file}:{place.line}' if place.file else ''}" for place in stack]
    return "\n".join(lines) + "\n"


def as_pprof(profile: Profile, at_nanoseconds: int) -> bytes:
    """Encode a gzip-compressed `Profile` message. `at_nanoseconds` is Unix time."""
    texts: dict[str, int] = {"": 0}
    functions: dict[tuple[str, str], int] = {}
    places: dict[Place, int] = {}

    def text(given: str) -> int:
        return texts.setdefault(given, len(texts))

    def kind(given: tuple[str, str]) -> bytes:
        return _number(1, text(given[0])) + _number(2, text(given[1]))

    parts = [_bytes(1, kind(each)) for each in profile.kinds]
    for stack, values in profile.stacks.items():
        found = [places.setdefault(place, len(places) + 1) for place in stack]
        parts.append(_bytes(2, _packed(1, found) + _packed(2, values)))
    for place, number in places.items():
        function = functions.setdefault(place[:2], len(functions) + 1)
        line = _number(1, function) + _number(2, place.line)
        parts.append(_bytes(4, _number(1, number) + _bytes(4, line)))
    for (name, file), number in functions.items():
        named = _number(2, text(name)) + _number(3, text(name)) + _number(4, text(file))
        parts.append(_bytes(5, _number(1, number) + named))
    period = _bytes(11, kind(profile.kinds[-1])) + _number(12, profile.period) if profile.period else b""
    parts += [_bytes(6, each.encode(errors="replace")) for each in texts]
    parts += [_number(9, at_nanoseconds), _number(10, profile.duration_nanoseconds), period]
    return gzip.compress(b"".join(parts), 6, mtime=0)


def _varint(value: int) -> bytes:
    made = bytearray()
    while value > 0x7F:
        made.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*made, value])


def _number(field: int, value: int) -> bytes:
    return _varint(field << 3 | _VARINT) + _varint(value)


def _bytes(field: int, value: bytes) -> bytes:
    return _varint(field << 3 | _BYTES) + _varint(len(value)) + value


def _packed(field: int, values: Iterable[int]) -> bytes:
    return _bytes(field, b"".join(map(_varint, values)))
