"""Functions on strings. As in Go, lengths and offsets are in bytes, and case conversion keeps the character count."""

import re
import unicodedata
from collections.abc import Callable
from typing import Any, Final

from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.formatting import format_value
from strongroom_node.gotemplate.limits import check_item_count, check_size, replace_matches
from strongroom_node.gotemplate.literals import quote
from strongroom_node.gotemplate.values import StringList, StringMap, from_bytes, is_invalid_byte, to_bytes

SPACES: Final = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
"""The white space of Go's `unicode.IsSpace`. Python's `str.isspace` accepts four more control characters."""

_WORD: Final = re.compile(r"\w++(?:['.:\xb7\u2018\u2019]\w++)*+")
_IDENTIFIER_PART: Final = re.compile(r"U+(?=Ul)|U{2,}|Ul*|l+|0+|[_ ]+|\.[._]*|\?+")
"""Splits a text in which `_classify_character` has replaced each character by its class.

The classes are `U` (upper case), `l` (other letter), `0` (number), `_` (hyphen or underscore), a space (white space),
`.` (other punctuation) and `?` (anything else).
"""


def _map_case(text: str, convert: Callable[[str], str]) -> str:
    if text.isascii():
        return convert(text)
    table = {
        ord(character): mapped_character
        for character in set(text)
        if len(mapped_character := "\ufffd" if is_invalid_byte(character) else convert(character)) == 1
    }
    return text.translate(table)


def to_upper(text: str) -> str:
    """Convert to upper case. As in Go, a character that would expand to several, such as `ß`, is left unchanged."""
    return _map_case(text, str.upper)


def to_lower(text: str) -> str:
    """Convert to lower case. As in Go, each character maps to exactly one character."""
    return _map_case(text, lambda part: part.lower()[: len(part)])


def _to_title(text: str) -> str:
    def capitalize(match: re.Match[str]) -> str:
        word = match[0]
        first = next((index for index, letter in enumerate(word) if letter.islower() or letter.isupper()), 0)
        return word[:first] + word[first].title() + word[first + 1 :]

    return replace_matches(_WORD, capitalize, text)


def _classify_character(character: str) -> str:
    if character in "-_" or character in SPACES:
        return " " if character in SPACES else "_"
    if character.isalpha() and not "\u3400" <= character <= "\u9fcc":  # ideographs do not form words
        return "U" if character.isupper() else "l"
    return {"P": ".", "N": "0"}.get(unicodedata.category(character)[0], "?")


def _join_words(text: str, separator: str) -> str:
    """Lowercase an identifier's words and join them. `HTTPServer`, `http2xx` and `Bld4Floor` each have two words."""
    check_item_count(len(text))
    classes = text.translate({ord(character): _classify_character(character) for character in set(text)})
    parts = list(_IDENTIFIER_PART.finditer(classes))
    kinds = [".", *(part[0][0].replace(" ", "_") for part in parts), "."]
    words, is_in_number = [], False
    for index, part in enumerate(parts, 1):
        previous, kind, next_kind = kinds[index - 1 : index + 2]
        word = text[part.start() : part.end()]
        is_attached = (is_in_number and kind in "l0") or (kind == "0" and next_kind != "l")
        if kind not in "_." and previous not in "_." and not is_attached:
            words.append(separator)
        is_in_number = kind == "0" or (is_in_number and kind == "l")
        words.append(separator * len(word) if kind == "_" else to_lower(word))
    return "".join(words)


def _to_snake_case(text: str) -> str:
    return _join_words(text, "_")


def _to_kebab_case(text: str) -> str:
    return _join_words(text, "-")


def _trim(characters: str, text: str) -> str:
    return text.strip("".join(set(characters)))


def _trim_space(text: str) -> str:
    return text.strip(SPACES)


def _trim_prefix(prefix: str, text: str) -> str:
    return text.removeprefix(prefix)


def _trim_suffix(suffix: str, text: str) -> str:
    return text.removesuffix(suffix)


def _has_prefix(prefix: str, text: str) -> bool:
    return text.startswith(prefix)


def _has_suffix(suffix: str, text: str) -> bool:
    return text.endswith(suffix)


def _has_substring(part: str, text: str) -> bool:
    return part in text


def _replace(old: str, new: str, text: str) -> str:
    check_size(len(text) + text.count(old) * (len(new) - len(old)))
    return text.replace(old, new)


def _repeat(count: int, text: str) -> str:
    if count < 0:
        raise FunctionError("strings: negative Repeat count")
    check_size(count * len(text))
    return text * count


def _indent(spaces: int, text: str) -> str:
    """Indent each line that is not empty."""
    if spaces < 0:
        raise FunctionError("indent value must be a positive integer")
    prefix = _repeat(spaces, " ")
    return replace_matches(re.compile("[^\n]+"), lambda line: prefix + line[0], text)


def _indent_every_line(spaces: int, text: str) -> str:
    prefix = _repeat(spaces, " ")
    return prefix + _replace("\n", "\n" + prefix, text)


def _indent_on_new_line(spaces: int, text: str) -> str:
    return "\n" + _indent_every_line(spaces, text)


def _truncate(length: int, text: str) -> str:
    """Keep the first bytes, or the last ones if the length is negative."""
    raw = to_bytes(text)
    return from_bytes(raw[:length] if length >= 0 else raw[length:])


def _extract_substring(start: int, end: int, text: str) -> str:
    raw = to_bytes(text)
    if start >= 0 and not 0 <= end <= len(raw):
        end = len(raw)
    if not max(start, 0) <= end <= len(raw):
        raise FunctionError("runtime error: slice bounds out of range")
    return from_bytes(raw[max(start, 0) : end])


def _split_untrimmed(separator: str, text: str) -> StringList:
    check_item_count(text.count(separator))
    return StringList(text.split(separator) if separator else text)


def _split(separator: str, text: str) -> StringList:
    text = _trim_space(text)
    return _split_untrimmed(separator, text) if text else StringList()


def _split_to_map(entry_separator: str, key_separator: str, text: str) -> StringMap:
    entries = (entry for entry in _split(entry_separator, text) if key_separator in entry)
    return StringMap(entry.partition(key_separator)[::2] if key_separator else ("", entry) for entry in entries)


def _split_to_numbered_map(separator: str, text: str) -> StringMap:
    return _split_to_limited_map(separator, -1, text)


def _split_to_limited_map(separator: str, count: int, text: str) -> StringMap:
    """Split into at most `count` parts, or into all if it is negative."""
    parts = _split_untrimmed(separator, text) if count else StringList()
    if 0 < count < len(parts):
        parts[count - 1 :] = [separator.join(parts[count - 1 :])]
    return StringMap((f"_{index}", part) for index, part in enumerate(parts))


def _escape_regex(text: str) -> str:
    return replace_matches(re.compile(r"[][\\.+*?()|{}^$]"), lambda match: "\\" + match[0], text)


def _join(separator: str, items: list[str]) -> str:
    check_size(len(separator) * len(items))
    return separator.join(items)


def _to_strings(value: Any) -> StringList:
    items = value if isinstance(value, list) else [value]
    return StringList(format_value(item) for item in items if item is not None)


def _join_values(separator: str, values: Any) -> str:
    return _join(separator, _to_strings(values))


def _sort_strings(values: Any) -> StringList:
    return StringList(sorted(_to_strings(values) if isinstance(values, list) else [format_value(values)], key=to_bytes))


def _concatenate(*values: Any) -> str:
    return " ".join(_to_strings(list(values)))


def _quote(*values: Any) -> str:
    return " ".join(map(quote, _to_strings(list(values))))


def _quote_single(*values: Any) -> str:
    return " ".join(f"'{text}'" for text in _to_strings(list(values)))


def _fail(message: str) -> str:
    raise FunctionError("{}", message)


TEXT_FUNCTIONS: Final[dict[str, Function]] = {
    "indent": _indent,
    "join": _join,
    "replaceAll": _replace,
    "split": _split,
    "splitToMap": _split_to_map,
    "toLower": to_lower,
    "toTitle": _to_title,
    "toUpper": to_upper,
    "trim": _trim,
    "trimPrefix": _trim_prefix,
    "trimSpace": _trim_space,
    "trimSuffix": _trim_suffix,
    "sprig_cat": _concatenate,
    "sprig_contains": _has_substring,
    "sprig_fail": _fail,
    "sprig_hasPrefix": _has_prefix,
    "sprig_hasSuffix": _has_suffix,
    "sprig_indent": _indent_every_line,
    "sprig_join": _join_values,
    "sprig_kebabcase": _to_kebab_case,
    "sprig_lower": to_lower,
    "sprig_nindent": _indent_on_new_line,
    "sprig_quote": _quote,
    "sprig_regexQuoteMeta": _escape_regex,
    "sprig_repeat": _repeat,
    "sprig_replace": _replace,
    "sprig_snakecase": _to_snake_case,
    "sprig_sortAlpha": _sort_strings,
    "sprig_split": _split_to_numbered_map,
    "sprig_splitList": _split_untrimmed,
    "sprig_splitn": _split_to_limited_map,
    "sprig_squote": _quote_single,
    "sprig_substr": _extract_substring,
    "sprig_toString": format_value,
    "sprig_toStrings": _to_strings,
    "sprig_trim": _trim_space,
    **dict.fromkeys(("sprig_trimAll", "sprig_trimall"), _trim),
    "sprig_trimPrefix": _trim_prefix,
    "sprig_trimSuffix": _trim_suffix,
    "sprig_trunc": _truncate,
    "sprig_upper": to_upper,
}
