"""Regular expression functions. The argument order is (text, replacement) in Sprig, and the reverse in Vault."""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from strongroom_node.agent.template.functions.context import FunctionContext
from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.values import NilStringList, StringList


def _match(context: FunctionContext, pattern: str, text: str) -> bool:
    return context.compile_regex(pattern).matches(text)


def _match_if_valid(context: FunctionContext, pattern: str, text: str) -> bool:
    """Match as Sprig's `regexMatch` does, for which an invalid pattern matches nothing."""
    try:
        regex = context.compile_regex(pattern)
    except FunctionError:
        return False
    return regex.matches(text)


def _replace(context: FunctionContext, pattern: str, replacement: str, text: str) -> str:
    return context.compile_regex(pattern).replace_all(text, replacement)


def _replace_with_sprig_argument_order(context: FunctionContext, pattern: str, text: str, replacement: str) -> str:
    return _replace(context, pattern, replacement, text)


def _replace_literally(context: FunctionContext, pattern: str, text: str, replacement: str) -> str:
    return context.compile_regex(pattern).replace_all(text, replacement, is_literal=True)


def _find_spans(context: FunctionContext, pattern: str, text: str, count: int) -> Iterator[tuple[int, int]]:
    return islice(context.compile_regex(pattern).find_spans(text), count if count >= 0 else None)


def _find_all(context: FunctionContext, pattern: str, text: str, count: int) -> StringList:
    return StringList(text[start:end] for start, end in _find_spans(context, pattern, text, count)) or NilStringList()


def _find(context: FunctionContext, pattern: str, text: str) -> str:
    return "".join(_find_all(context, pattern, text, 1))


def _split(context: FunctionContext, pattern: str, text: str, count: int) -> StringList:
    """Split into at most `count` parts, or into all if it is negative. An empty match at either end adds no part."""
    spans = _find_spans(context, pattern, text, count)
    if count == 0:
        return NilStringList()
    if pattern and not text:
        return StringList([""])
    parts, offset, latest_start = StringList(), 0, 0
    for start, end in spans:
        if len(parts) == count - 1:
            break
        if end:
            parts.append(text[offset:start])
        offset, latest_start = end, start
    if latest_start != len(text):
        parts.append(text[offset:])
    return parts


PATTERN_FUNCTIONS: Final[dict[str, Function]] = {
    "regexMatch": _match,
    "regexReplaceAll": _replace,
    "sprig_regexMatch": _match_if_valid,
    "sprig_mustRegexMatch": _match,
    **dict.fromkeys(("sprig_regexFind", "sprig_mustRegexFind"), _find),
    **dict.fromkeys(("sprig_regexFindAll", "sprig_mustRegexFindAll"), _find_all),
    **dict.fromkeys(("sprig_regexReplaceAll", "sprig_mustRegexReplaceAll"), _replace_with_sprig_argument_order),
    **dict.fromkeys(("sprig_regexReplaceAllLiteral", "sprig_mustRegexReplaceAllLiteral"), _replace_literally),
    **dict.fromkeys(("sprig_regexSplit", "sprig_mustRegexSplit"), _split),
}
