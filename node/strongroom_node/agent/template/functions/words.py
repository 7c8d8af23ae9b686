"""Sprig's functions on words and lines. As in Go, widths are in bytes."""

import re
from itertools import groupby
from typing import Final

from strongroom_node.agent.template.functions.text import SPACES, to_lower, to_upper
from strongroom_node.gotemplate import Function
from strongroom_node.gotemplate.limits import check_item_count, check_size, replace_matches
from strongroom_node.gotemplate.values import from_bytes, to_bytes

_WORD: Final = re.compile(f"[^{SPACES}]+")
_TITLE_WORD: Final = re.compile(f"[^\0-/:-@[-^`{{-\x7f{SPACES}]+")
"""Go's `strings.Title` ends a word at white space, and at ASCII other than letters, digits and the underscore."""
_WORD_SEPARATORS: Final = f"-_{SPACES}"


def _capitalize_words(text: str) -> str:
    return replace_matches(_TITLE_WORD, lambda word: to_upper(word[0][0]) + word[0][1:], text)


def _uncapitalize_words(text: str) -> str:
    return replace_matches(_WORD, lambda word: to_lower(word[0][0]) + word[0][1:], text)


def _swap_case(text: str) -> str:
    return text.translate(
        {ord(character): to_lower(character) if character.isupper() else to_upper(character) for character in set(text)}
    )


def _read_as_latin1(text: str) -> str:
    """Treat each byte as a character. Sprig does so in `initials` and `nospace`, which garbles non-ASCII text."""
    return to_bytes(text).decode("latin-1")


def _take_initials(text: str) -> str:
    check_item_count(len(text))
    return "".join(word[0] for word in _WORD.findall(_read_as_latin1(text)))


def _remove_spaces(text: str) -> str:
    characters = _read_as_latin1(text)
    remainder = characters.translate(dict.fromkeys(map(ord, SPACES)))
    return text if remainder == characters else remainder


def _to_pascal_case(text: str) -> str:
    """Capitalize each word, and remove one separator between words. As in Sprig, `FOO_BAR` becomes `FooBar`."""
    check_item_count(len(text))
    runs = ["".join(run) for _, run in groupby(text, _WORD_SEPARATORS.__contains__)]
    parts = []
    for index, run in enumerate(runs):
        if run[0] in _WORD_SEPARATORS:
            parts.append(run[:-1] if 0 < index < len(runs) - 1 else run)
            continue
        capitals = next((offset for offset, letter in enumerate(run) if not letter.isupper()), len(run))
        parts.append(to_upper(run[0]) + to_lower(run[1:capitals]) + run[max(capitals, 1) :])
    return "".join(parts)


def _abbreviate(width: int, text: str) -> str:
    raw = to_bytes(text)
    return text if width < 4 or len(raw) <= width else from_bytes(raw[: width - 3]) + "..."


def _abbreviate_both(offset: int, width: int, text: str) -> str:
    """Abbreviate to a width, such that the byte at the offset remains."""
    raw = to_bytes(text)
    if width < (7 if offset > 0 else 4) or len(raw) <= width:
        return text
    offset = min(offset, len(raw) - (width - 3))
    return _abbreviate(width, text) if offset <= 4 else "..." + _abbreviate(width - 3, from_bytes(raw[offset:]))


def _wrap_lines(text: str, width: int, separator: str, *, splits_words: bool) -> str:
    raw, width = to_bytes(text), max(width, 1)
    check_item_count(len(raw))
    lines, offset = [], 0
    while len(raw) - offset > width:
        if raw[offset : offset + 1] == b" ":
            offset += 1
            continue
        end = raw.rfind(b" ", offset, offset + width + 1)
        if end < 0:
            end = offset + width if splits_words else raw.find(b" ", offset)
        if end < 0:
            break
        lines.append(raw[offset:end])
        offset = end + (raw[end : end + 1] == b" ")
    check_size(len(lines) * len(separator))
    return from_bytes(to_bytes(separator or "\n").join([*lines, raw[offset:]]))


def _wrap(width: int, text: str) -> str:
    return _wrap_lines(text, width, "\n", splits_words=False)


def _wrap_with(width: int, separator: str, text: str) -> str:
    return _wrap_lines(text, width, separator, splits_words=True)


def _pluralize(singular: str, plural: str, count: int) -> str:
    return singular if count == 1 else plural


def _greet() -> str:
    return "Hello!"


WORD_FUNCTIONS: Final[dict[str, Function]] = {
    "sprig_abbrev": _abbreviate,
    "sprig_abbrevboth": _abbreviate_both,
    "sprig_camelcase": _to_pascal_case,
    "sprig_hello": _greet,
    "sprig_initials": _take_initials,
    "sprig_nospace": _remove_spaces,
    "sprig_plural": _pluralize,
    "sprig_swapcase": _swap_case,
    "sprig_title": _capitalize_words,
    "sprig_untitle": _uncapitalize_words,
    "sprig_wrap": _wrap,
    "sprig_wrapWith": _wrap_with,
}
