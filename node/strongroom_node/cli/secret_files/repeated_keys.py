"""Find repeated keys in JSON that a person wrote. A parser keeps only the last value of each."""

import json
import re
from typing import Final

_TOKEN: Final = re.compile(r'("(?:[^"\\]|\\.)*+")(\s*+:)?|[{}]')


def list_repeated_key_warnings(text: str) -> list[str]:
    """Return a warning for each key that its object already has, at any depth. `text` must be valid JSON."""
    warnings = []
    open_objects: list[set[str]] = []
    line_number = 1
    position = 0
    for token in _TOKEN.finditer(text):
        if token[0] == "{":
            open_objects.append(set())
        elif token[0] == "}":
            open_objects.pop()
        elif token[2]:
            key = json.loads(token[1])
            if key in open_objects[-1]:
                line_number += text.count("\n", position, token.start())
                position = token.start()
                warnings.append(
                    f"Line {line_number}: {token[1]} appears again, and this value replaces the earlier one."
                )
            open_objects[-1].add(key)
    return warnings
