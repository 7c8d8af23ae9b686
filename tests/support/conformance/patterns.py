"""Patterns: JSON values in which a matcher, such as `{"~": "uuid"}`, replaces each part that varies between runs."""

import json
import re
import string
from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import Any

FORMATS = {
    "time": re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)"),
    "uuid": re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"),
}
TYPES = {"num": {int, float}, "map": {dict}, "list": {list}}
TOKEN_KEYS = frozenset({"client_token", "accessor", "token", "id", "wrapped_accessor"})
"""Each server chooses the prefix of its tokens and accessors."""
PREFIX_LENGTH_MIN = 4  # serial numbers share a shorter one, such as `1a:`, by chance


def infer_pattern(samples: Sequence[Any], key: str = "") -> Any:
    """Return the narrowest pattern for the values that several runs had under one key."""
    first = samples[0]
    types = {type(sample) for sample in samples}
    if types == {dict}:
        common_keys = [name for name in first if all(name in sample for sample in samples)]
        return {name: infer_pattern([sample[name] for sample in samples], name) for name in common_keys}
    if types == {list}:
        if len({len(sample) for sample in samples}) > 1:
            return {"~": "list"}
        return [infer_pattern(items, key) for items in zip(*samples, strict=True)]
    if types == {str}:
        return _infer_string_pattern(samples, key)
    if len(types) == 1 and len(set(samples)) == 1:
        return first
    return {"~": "num" if types <= TYPES["num"] else "any"}


def _infer_string_pattern(samples: Sequence[str], key: str) -> Any:
    if all(map(FORMATS["time"].fullmatch, samples)):
        return {"~": "time"}
    if len(set(samples)) == 1:
        return samples[0]
    if all(map(FORMATS["uuid"].fullmatch, samples)):
        return {"~": "uuid"}
    # Random characters may agree by chance, so a prefix ends with a separator, as `vault:v1:` does.
    columns = takewhile(lambda column: len(set(column)) == 1, zip(*samples, strict=False))
    prefix = "".join(column[0] for column in columns).rstrip(string.ascii_letters + string.digits)
    if prefix.startswith("-----BEGIN"):
        prefix = prefix.splitlines(keepends=True)[0]
    return {"~": "str"} if key in TOKEN_KEYS or len(prefix) < PREFIX_LENGTH_MIN else {"~": "str", "prefix": prefix}


def find_mismatches(pattern: Any, value: Any, path: str) -> Iterator[str]:
    """Describe each part of a value that does not match. An object may have more keys than its pattern."""
    if isinstance(pattern, dict) and "~" not in pattern and isinstance(value, dict):
        for key, item in pattern.items():
            if key in value:
                yield from find_mismatches(item, value[key], f"{path}.{key}")
            else:
                yield f"{path}.{key}: missing"
    elif isinstance(pattern, list) and isinstance(value, list) and len(pattern) == len(value):
        for index, item in enumerate(pattern):
            yield from find_mismatches(item, value[index], f"{path}.{index}")
    elif not _is_match(pattern, value):
        yield f"{path}: expected {json.dumps(pattern):.120}, got {json.dumps(value):.120}"


def _is_match(pattern: Any, value: Any) -> bool:
    match pattern:
        case {"~": "any"}:
            return True
        case {"~": "str"}:
            return isinstance(value, str) and value != "" and value.startswith(pattern.get("prefix", ""))
        case {"~": kind} if kind in FORMATS:
            return isinstance(value, str) and FORMATS[kind].fullmatch(value) is not None
        case {"~": kind}:
            return type(value) in TYPES[kind]
    return pattern == value and isinstance(pattern, bool) == isinstance(value, bool)
