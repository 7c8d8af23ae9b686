"""Profiles in the format of `go tool pprof`, and as readable text. No I/O.

The format is defined in github.com/google/pprof, proto/profile.proto. Its few fields are encoded by hand, because a
protocol buffers library would be a large dependency for this one use.
"""

import gzip
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

_WIRE_TYPE_VARINT: Final = 0
_WIRE_TYPE_BYTES: Final = 2


class StackFrame(NamedTuple):
    """A stack frame: a function and its current line."""

    function: str
    file: str = ""
    line: int = 0


Stack = tuple[StackFrame, ...]
"""Stack frames, innermost first."""


@dataclass(frozen=True, slots=True)
class Profile:
    """Sample values by stack. `sample_types` holds the name and unit of each value; the last is the primary one."""

    sample_types: tuple[tuple[str, str], ...]
    stacks: Mapping[Stack, tuple[int, ...]]
    period: int = 0
    """The sampling period in the unit of the last sample type; 0 if the profile is not sampled."""
    duration_nanoseconds: int = 0


def format_text(profile: Profile) -> str:
    """Format the stacks as text, highest values first."""
    lines = [" ".join(f"{name}/{unit}" for name, unit in profile.sample_types)]
    for stack, values in sorted(profile.stacks.items(), key=lambda item: (item[1][::-1], item[0]), reverse=True):
        lines += ["", " ".join(map(str, values))]
        lines += [f"    {frame.function}{f'  {frame.file}:{frame.line}' if frame.file else ''}" for frame in stack]
    return "\n".join(lines) + "\n"


def encode_pprof(profile: Profile, time_nanoseconds: int) -> bytes:
    """Encode a gzip-compressed `Profile` message. `time_nanoseconds` is Unix time."""
    string_table: dict[str, int] = {"": 0}
    function_ids: dict[tuple[str, str], int] = {}
    frame_ids: dict[StackFrame, int] = {}

    def intern_string(text: str) -> int:
        return string_table.setdefault(text, len(string_table))

    def encode_value_type(value_type: tuple[str, str]) -> bytes:
        return _encode_int_field(1, intern_string(value_type[0])) + _encode_int_field(2, intern_string(value_type[1]))

    parts = [_encode_bytes_field(1, encode_value_type(value_type)) for value_type in profile.sample_types]
    for stack, values in profile.stacks.items():
        location_ids = [frame_ids.setdefault(frame, len(frame_ids) + 1) for frame in stack]
        parts.append(_encode_bytes_field(2, _encode_packed_field(1, location_ids) + _encode_packed_field(2, values)))
    for frame, location_id in frame_ids.items():
        function_id = function_ids.setdefault(frame[:2], len(function_ids) + 1)
        line = _encode_int_field(1, function_id) + _encode_int_field(2, frame.line)
        parts.append(_encode_bytes_field(4, _encode_int_field(1, location_id) + _encode_bytes_field(4, line)))
    for (name, file), function_id in function_ids.items():
        function_fields = (
            _encode_int_field(2, intern_string(name))
            + _encode_int_field(3, intern_string(name))
            + _encode_int_field(4, intern_string(file))
        )
        parts.append(_encode_bytes_field(5, _encode_int_field(1, function_id) + function_fields))
    period = (
        _encode_bytes_field(11, encode_value_type(profile.sample_types[-1])) + _encode_int_field(12, profile.period)
        if profile.period
        else b""
    )
    parts += [_encode_bytes_field(6, text.encode(errors="replace")) for text in string_table]
    parts += [_encode_int_field(9, time_nanoseconds), _encode_int_field(10, profile.duration_nanoseconds), period]
    return gzip.compress(b"".join(parts), 6, mtime=0)


def _encode_varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*encoded, value])


def _encode_int_field(field: int, value: int) -> bytes:
    return _encode_varint(field << 3 | _WIRE_TYPE_VARINT) + _encode_varint(value)


def _encode_bytes_field(field: int, value: bytes) -> bytes:
    return _encode_varint(field << 3 | _WIRE_TYPE_BYTES) + _encode_varint(len(value)) + value


def _encode_packed_field(field: int, values: Iterable[int]) -> bytes:
    return _encode_bytes_field(field, b"".join(map(_encode_varint, values)))
