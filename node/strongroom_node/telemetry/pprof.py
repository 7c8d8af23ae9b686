"""Profiles in the format of `go tool pprof`, and as readable text. No I/O.

The format is defined in github.com/google/pprof, proto/profile.proto.
"""

import gzip
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, NamedTuple

from strongroom_node.sdk.parsing.protobuf_messages import encode_message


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


# The messages of profile.proto. A name is an index into the string table.


@dataclass
class _ValueType:
    name: Annotated[int, 1]
    unit: Annotated[int, 2]


@dataclass
class _Sample:
    location_ids: Annotated[list[int], 1]
    values: Annotated[list[int], 2]


@dataclass
class _Line:
    function_id: Annotated[int, 1]
    line: Annotated[int, 2]


@dataclass
class _Location:
    id: Annotated[int, 1]
    line: Annotated[_Line, 4]


@dataclass
class _Function:
    id: Annotated[int, 1]
    name: Annotated[int, 2]
    system_name: Annotated[int, 3]
    file_name: Annotated[int, 4]


@dataclass
class _ProfileMessage:
    sample_types: Annotated[list[_ValueType], 1]
    samples: Annotated[list[_Sample], 2]
    locations: Annotated[list[_Location], 4]
    functions: Annotated[list[_Function], 5]
    string_table: Annotated[list[str], 6]
    time_nanoseconds: Annotated[int, 9]
    duration_nanoseconds: Annotated[int, 10]
    period_type: Annotated[_ValueType | None, 11]
    period: Annotated[int, 12]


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

    sample_types = [_ValueType(intern_string(name), intern_string(unit)) for name, unit in profile.sample_types]
    samples = [
        _Sample([frame_ids.setdefault(frame, len(frame_ids) + 1) for frame in stack], list(values))
        for stack, values in profile.stacks.items()
    ]
    locations = [
        _Location(location_id, _Line(function_ids.setdefault(frame[:2], len(function_ids) + 1), frame.line))
        for frame, location_id in frame_ids.items()
    ]
    functions = [
        _Function(function_id, intern_string(name), intern_string(name), intern_string(file))
        for (name, file), function_id in function_ids.items()
    ]
    message = _ProfileMessage(
        sample_types,
        samples,
        locations,
        functions,
        list(string_table),
        time_nanoseconds,
        profile.duration_nanoseconds,
        sample_types[-1] if profile.period else None,
        profile.period,
    )
    return gzip.compress(encode_message(message), 6, mtime=0)
