"""Dotted paths into a JSON value, such as `data.keys.0`."""

from collections.abc import Iterator
from typing import Any


def find_locations(value: Any, path: str) -> Iterator[tuple[Any, str | int]]:
    """Yield the container and the key of each value at a path. The segment `*` matches every key or index."""
    segment, separator, rest = path.partition(".")
    keys = list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
    for key in keys:
        if segment in {"*", str(key)}:
            yield from find_locations(value[key], rest) if separator else [(value, key)]


def get_value(value: Any, path: str, default: Any = None) -> Any:
    """Return the first value at a path, or the default."""
    return next((container[key] for container, key in find_locations(value, path)), default)
