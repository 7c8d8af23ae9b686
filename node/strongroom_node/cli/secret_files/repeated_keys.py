"""Reject a key with two values in JSON that a person wrote. A parser keeps only the last value."""

import json
import re
from typing import Final

from strongroom_node.cli.formats.table import escape_controls

_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*+"|[][{}:]|[^][{}:,"\s]+')
_COMMENT_KEY: Final = re.compile(r"[_$]+comment_*|//|#")
"""The keys that are used as comments, which JSON lacks."""


def reject_repeated_keys(text: str) -> None:
    """Raise ValueError if an object at any depth has a key twice, with different values. `text` must be valid JSON."""
    matches = list(_TOKEN.finditer(text))
    tokens = [match[0] for match in matches]
    open_objects: list[dict[str, int]] = []  # where the value of each key starts
    for index, token in enumerate(tokens):
        if token == "{":
            open_objects.append({})
        elif token == "}":
            open_objects.pop()
        elif token == ":" and not _COMMENT_KEY.fullmatch(key := json.loads(tokens[index - 1])):
            start = open_objects[-1].get(key)
            if start is not None and _slice_value(tokens, start) != _slice_value(tokens, index + 1):
                line_number = len(re.findall(r"\r\n?|\n", text[: matches[index - 1].start()])) + 1
                message = f"Line {line_number}: the key {tokens[index - 1]} appears twice. Remove one."
                raise ValueError(escape_controls(message))
            open_objects[-1][key] = index + 1


def _slice_value(tokens: list[str], start: int) -> list[str]:
    end = start
    depth = 0
    while end == start or depth:
        depth += (tokens[end] in {"{", "["}) - (tokens[end] in {"}", "]"})
        end += 1
    return tokens[start:end]
