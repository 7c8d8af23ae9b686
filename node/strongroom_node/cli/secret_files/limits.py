"""The limits of `engines/kv/body.py`, with which the CLI rejects a secret before it writes any."""

from collections.abc import Iterator
from typing import Any, Final

from strongroom_client.request import encode_json

SECRET_BYTES_MAX: Final = (1 << 20) - 64
DEPTH_MAX: Final = 128
KEYS_MAX: Final = 10_000


def check_limits(data: dict[str, Any]) -> None:
    """Raise ValueError if a secret exceeds a limit."""
    check_depth(data)
    if (count := sum(map(len, _iter_levels(data)))) > KEYS_MAX:
        raise ValueError(f"A secret has at most {KEYS_MAX:,} keys and list items, and this one has {count:,}.")
    if (size := len(encode_json(data))) > SECRET_BYTES_MAX:
        raise ValueError(f"A secret has at most {SECRET_BYTES_MAX:,} bytes as JSON, and this one has {size:,}.")


def check_depth(data: dict[str, Any]) -> None:
    """Raise ValueError if a secret is nested too deeply. `json` parses far more levels than our functions recurse."""
    if sum(1 for _ in _iter_levels(data)) > DEPTH_MAX:
        raise ValueError(f"A secret has at most {DEPTH_MAX} levels.")


def _iter_levels(data: dict[str, Any]) -> Iterator[list[Any]]:
    level = list(data.values())
    while level:
        yield level
        containers = (value for value in level if isinstance(value, dict | list))
        level = [*(value.values() if isinstance(value, dict) else value) for value in containers]
