"""Reject repeated keys in JSON that a person wrote. A parser keeps only the last value of each."""

import json
import re
from typing import Final

from strongroom_node.cli.formats.table import escape_controls

_TOKEN: Final = re.compile(r'("(?:[^"\\]|\\.)*+")(\s*+:)?|[{}]')


def reject_repeated_keys(text: str) -> None:
    """Raise ValueError if an object at any depth has a key twice. `text` must be valid JSON."""
    open_objects: list[set[str]] = []
    for token in _TOKEN.finditer(text):
        if token[0] == "{":
            open_objects.append(set())
        elif token[0] == "}":
            open_objects.pop()
        elif token[2]:
            key = json.loads(token[1])
            if key in open_objects[-1]:
                line_number = len(re.findall(r"\r\n?|\n", text[: token.start()])) + 1
                raise ValueError(escape_controls(f"Line {line_number}: the key {token[1]} appears twice. Remove one."))
            open_objects[-1].add(key)
