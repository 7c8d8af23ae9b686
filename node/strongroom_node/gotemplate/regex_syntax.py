"""Bridge the differences between Go's regular expressions and RE2's. Import this module on first use.

Go accepts the long names of categories, ignores case and separators in a name, and has four classes that RE2 lacks.
It also resolves a name that several groups share.
"""

import re
import sys
from array import array
from collections.abc import Iterator
from functools import cache
from typing import Final

import re2

_GROWTH_CHARACTERS_MAX: Final = 128 << 10
"""Allows ten uses of the unassigned code points, whose 700 ranges replace a few characters of a pattern."""

_CATEGORIES: Final = {
    "letter": "L", "casedletter": "Lc", "uppercaseletter": "Lu", "lowercaseletter": "Ll", "titlecaseletter": "Lt",
    "modifierletter": "Lm", "otherletter": "Lo",
    "mark": "M", "combiningmark": "M", "nonspacingmark": "Mn", "spacingmark": "Mc", "enclosingmark": "Me",
    "number": "N", "decimalnumber": "Nd", "digit": "Nd", "letternumber": "Nl", "othernumber": "No",
    "punctuation": "P", "punct": "P", "connectorpunctuation": "Pc", "dashpunctuation": "Pd", "openpunctuation": "Ps",
    "closepunctuation": "Pe", "initialpunctuation": "Pi", "finalpunctuation": "Pf", "otherpunctuation": "Po",
    "symbol": "S", "mathsymbol": "Sm", "currencysymbol": "Sc", "modifiersymbol": "Sk", "othersymbol": "So",
    "separator": "Z", "spaceseparator": "Zs", "lineseparator": "Zl", "paragraphseparator": "Zp",
    "other": "C", "control": "Cc", "cntrl": "Cc", "format": "Cf", "surrogate": "Cs", "privateuse": "Co",
    "unassigned": "Cn",
}  # fmt: skip
"""The aliases of Unicode's General_Category values, in lowercase and without separators."""

_GRAPHIC: Final = r"\pL\pM\pN\pP\pS\pZ"
_ASSIGNED: Final = _GRAPHIC + r"\pC"
_UNASSIGNED: Final = "<unassigned>"
_MISSING_CLASSES: Final = {
    "Ascii": ("[:ascii:]", "[:^ascii:]"),
    "Assigned": (_ASSIGNED, _UNASSIGNED),
    "C": (r"\pC" + _UNASSIGNED, _GRAPHIC),
    "Cn": (_UNASSIGNED, _ASSIGNED),
    "Lc": (r"\p{Lu}\p{Ll}\p{Lt}", r"\PL\p{Lm}\p{Lo}"),
}
"""The items of a bracket expression for each class, and for its complement."""

_ESCAPE: Final = r"\\(?P<sign>[pP])(?:\{(?P<caret>\^?)(?P<name>[\w -]+)\}|(?P<letter>\w))|\\."
_CAPTURE: Final = r"\((?:\?P?<(?P<group>[^<>()\\\[]+)>|(?!\?))"
_TOKEN: Final = re.compile(rf"\\Q.*?(?:\\E|\Z)|{_ESCAPE}|{_CAPTURE}|(?P<bracket>\[\^?\]?)", re.ASCII | re.DOTALL)
_TOKEN_IN_BRACKETS: Final = re.compile(rf"{_ESCAPE}|\[:\^?[a-z]+:\]|(?P<bracket>\])", re.ASCII | re.DOTALL)


def translate_unicode_classes(pattern: str) -> str:
    """Return the pattern in RE2's syntax. Unknown names stay, for RE2 to report. Raises re2.error if it is too long."""
    parts: list[str] = []
    offset = growth = 0
    for token, is_in_brackets in _iter_tokens(pattern):
        text = _translate_class(token, is_in_brackets=is_in_brackets) if token["sign"] else token[0]
        if text is None:
            break
        growth += len(text) - len(token[0])
        if growth > _GROWTH_CHARACTERS_MAX:
            raise re2.error(b"pattern too large - compile failed")
        parts += pattern[offset : token.start()], text
        offset = token.end()
    return "".join(parts) + pattern[offset:]


def map_group_names(pattern: str) -> dict[str, list[int]]:
    """Return the numbers of the groups with each name in a valid pattern. RE2 reports only the first."""
    numbers: dict[str, list[int]] = {}
    captures = (token for token, _ in _iter_tokens(pattern) if token[0].startswith("("))
    for number, token in enumerate(captures, 1):
        if token["group"]:
            numbers.setdefault(token["group"], []).append(number)
    return numbers


def _iter_tokens(pattern: str) -> Iterator[tuple[re.Match[str], bool]]:
    """Yield each escape, bracket and start of a group, and whether it is inside a bracket expression."""
    offset = 0
    is_in_brackets = False
    while token := (_TOKEN_IN_BRACKETS if is_in_brackets else _TOKEN).search(pattern, offset):
        yield token, is_in_brackets
        offset = token.end()
        is_in_brackets ^= bool(token["bracket"])


def _translate_class(token: re.Match[str], *, is_in_brackets: bool) -> str | None:
    spelling = token["name"] or token["letter"]
    if _is_known_to_re2(spelling):  # this keeps `\pC` without the unassigned code points, as in Go before 1.25
        return token[0]
    is_negated = (token["sign"] == "P") != bool(token["caret"])
    key = re.sub("[ _-]", "", spelling).lower()
    name = _CATEGORIES.get(key, key.capitalize())
    if name not in _MISSING_CLASSES:
        return rf"\{'P' if is_negated else 'p'}{{{name}}}" if _is_known_to_re2(name) else None
    items = _MISSING_CLASSES[name][is_negated]
    if _UNASSIGNED in items:
        items = items.replace(_UNASSIGNED, _build_unassigned_ranges())
    # The empty class keeps a preceding `a-` an error. It would otherwise form a range with the first item.
    return rf"\P{{Any}}{items}" if is_in_brackets else f"[{items}]"


def _is_known_to_re2(name: str) -> bool:
    options = re2.Options()
    options.log_errors = False
    try:
        re2.compile(rf"\p{{{name}}}{{0}}", options)  # no repetition, so the class is only parsed
    except re2.error:
        return False
    return True


@cache
def _build_unassigned_ranges() -> str:
    """Return the ranges from RE2's own tables, because Python may have another version of Unicode."""
    code_points = array("I", range(sys.maxunicode + 1)).tobytes().decode("utf-32", "surrogatepass")
    matches = re2.finditer(f"[^{_ASSIGNED}]+".encode(), code_points.encode(errors="surrogatepass"))
    runs = (match.group().decode() for match in matches)
    return "".join(rf"\x{{{ord(run[0]):x}}}-\x{{{ord(run[-1]):x}}}" for run in runs)
