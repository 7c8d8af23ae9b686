"""Sizes in bytes as operators write them."""

import re
from typing import Final

_UNITS: Final = {
    "": 1, "b": 1,
    "kb": 10**3, "mb": 10**6, "gb": 10**9, "tb": 10**12,
    "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}  # fmt: skip
_SIZE: Final = re.compile(r"([+-]?[0-9]{1,15})\s*([a-z]*)")


def parse_size(text: str) -> int | None:
    """Parse a whole number with an optional unit, such as `10GB` or `512MiB`. Return None for anything else."""
    match = _SIZE.fullmatch(text.strip().lower())
    return int(match[1]) * _UNITS[match[2]] if match and match[2] in _UNITS else None
