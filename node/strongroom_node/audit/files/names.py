"""The names of an audit log's rotated files: the device's own, and logrotate's. No I/O."""

import re
from collections.abc import Iterable
from datetime import UTC, datetime
from enum import Enum
from pathlib import PurePosixPath
from typing import Final, NamedTuple

_COMPRESSION_SUFFIX: Final = re.compile(r"\.(gz|bz2|xz|zst|lz4|lzo|lz|lzma|zip|Z)\Z")
"""Includes formats that cannot be read, so that such a file is reported instead of overlooked."""

_DEVICE_SUFFIX: Final = re.compile(r"\.([0-9]{6,12})-[0-9]{8}T[0-9]{6}Z")
_NUMBER_SUFFIX: Final = re.compile(r"\.([0-9]{1,5})")
_DATE_SUFFIX: Final = re.compile(r"[-._][0-9]{4}[-._]?[0-9]{2}[-._:T0-9]*Z?")


class NamingScheme(Enum):
    """How a rotated file is named. The values are examples."""

    NUMBERED = "audit.log.1"
    DATED = "audit.log-20300102"
    DEVICE = "audit.log.000001-20300102T150405Z"


class RotatedName(NamedTuple):
    """A parsed name. Within a scheme, files sort from the oldest to the latest by `sequence`, then by name."""

    scheme: NamingScheme
    sequence: int = 0


def build_rotated_name(log_name: str, sequence: int, now: float) -> str:
    """Return the name of a rotated file. The sequence number comes first, so that a clock step cannot reorder files."""
    return f"{log_name}.{sequence:06d}-{datetime.fromtimestamp(now, UTC):%Y%m%dT%H%M%S}Z"


def build_manifest_name(log_name: str) -> str:
    """Return the name of a log's manifest, which patterns such as `audit.log*` and `*.log` do not match."""
    return f".{log_name}.retention"


def is_manifest_name(name: str) -> bool:
    """Return whether a name is that of a manifest."""
    return name.startswith(".") and name.endswith(".retention")


def find_log_name(name: str) -> str:
    """Return the name of the log that a rotated file belongs to. Any other name is returned unchanged."""
    plain_name = strip_compression_suffix(name)
    for extension in ("", PurePosixPath(plain_name).suffix):
        for length in range(1, len(plain_name)):
            if parse_rotated_name(log_name := plain_name[:length] + extension, name):
                return log_name
    return name


def strip_compression_suffix(name: str) -> str:
    """Return the name that a file had before it was compressed."""
    return _COMPRESSION_SUFFIX.sub("", name)


def select_device_names(log_name: str, names: Iterable[str]) -> dict[str, int]:
    """Return the sequence numbers of the names that have the device's scheme, in order. Every rotation calls this."""
    pattern = re.compile(f"{re.escape(log_name)}{_DEVICE_SUFFIX.pattern}(?:{_COMPRESSION_SUFFIX.pattern})?")
    entries = sorted((int(match[1]), match[0]) for match in map(pattern.fullmatch, names) if match)
    return {name: sequence for sequence, name in entries}


def parse_rotation_time(name: str) -> float:
    """Return when a file of the device's scheme was rotated, in Unix seconds. Raises ValueError."""
    return datetime.fromisoformat(strip_compression_suffix(name).rpartition("-")[2]).timestamp()


def parse_rotated_name(log_name: str, name: str) -> RotatedName | None:
    """Parse the name of a rotated file of the log `log_name`. Return None for any other name."""
    name = strip_compression_suffix(name)
    if name.startswith(log_name) and (match := _DEVICE_SUFFIX.fullmatch(name, len(log_name))):
        return RotatedName(NamingScheme.DEVICE, int(match[1]))
    log_path = PurePosixPath(log_name)
    for stem, extension in ((log_name, ""), (log_path.stem, log_path.suffix)):  # logrotate's `extension` option
        if name.startswith(stem) and name.endswith(extension):
            suffix = name.removeprefix(stem).removesuffix(extension)
            if match := _NUMBER_SUFFIX.fullmatch(suffix):
                return RotatedName(NamingScheme.NUMBERED, -int(match[1]))
            if _DATE_SUFFIX.fullmatch(suffix):
                return RotatedName(NamingScheme.DATED)
    return None
