"""Hints about the likely cause of a syntax error, appended to the standard message. No I/O."""

import json
import re
from typing import Final

_WORD: Final = re.compile(r"[^\W\d][\w\-.]*")
_KEYWORDS: Final = frozenset({"true", "false", "null"})
_CHARACTER_HINTS: Final = {
    **dict.fromkeys("“”„‟«»″", 'replace typographic quotes with straight double quotes (")'),
    **dict.fromkeys("'‘’‚´", 'strings must be in double quotes (")'),  # noqa: RUF001 -- intentional
    "`": "remove the Markdown code fence",
}
_HCL_HINTS: Final = {
    ":": "use = for values and { } for blocks; YAML is not supported",
    "/": "paths must be in double quotes",
}
_JSON_HINTS: Final = dict.fromkeys("/#", "JSON does not allow comments")
_COMMENTS: Final = re.compile(r"(?:\s|(?:#|//)[^\n]*|/\*(?s:.*?)\*/)*+")


def find_syntax_hint(text: str, offset: int, *, is_json: bool, has_secrets: bool) -> str:
    """Return a hint about the character or word at an offset, or an empty string if there is none."""
    char = text[offset : offset + 1]
    if match := _WORD.match(text, offset):
        word = match[0].lower()
        if word in _KEYWORDS and word != match[0]:
            return f"{word} must be lower case"
        return "" if word in _KEYWORDS else "strings must be in double quotes"
    if char == "{" and not is_json and (match := _COMMENTS.match(text, 0, offset + 1)) and match.end() == offset:
        return "JSON does not allow comments and must begin with {"
    hint = _CHARACTER_HINTS.get(char) or (_JSON_HINTS if is_json else _HCL_HINTS).get(char)
    if hint is None and char and char not in '[]{}",=:+-.<' and not char.isdigit():
        if has_secrets and char.isprintable():  # an invisible character is named, because no editor shows it
            return "this character is valid only within double quotes"
        hint = f"the character {json.dumps(char, ensure_ascii=not char.isprintable())} is not valid here"
    return hint or ""
