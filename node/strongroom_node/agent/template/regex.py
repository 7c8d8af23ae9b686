"""Regular expressions with Go's syntax, errors and iteration rules, on RE2. Import this module on first use."""

import re
import time
from collections.abc import Iterator
from io import StringIO
from typing import Any, Final

import re2

from strongroom_node.gotemplate.errors import Excerpt, FunctionError
from strongroom_node.gotemplate.limits import COPIED_BYTES_PER_STEP, EvaluationBudget, check_size, replace_matches
from strongroom_node.gotemplate.regex_syntax import map_group_names, translate_unicode_classes

_OPERATIONS_PER_STEP: Final = 256
"""RE2 operations per budget step. An operation (one instruction on one byte) takes about 10 ns."""
_NANOSECONDS_PER_STEP: Final = 3000

_Spans = list[tuple[int, int]]
"""The start and end of a match, then of each group. A group that did not participate in the match is `_UNMATCHED`."""
_UNMATCHED: Final = (-1, -1)

_REFERENCE: Final = re.compile(r"\$(?:\$|\{(\w+)\}|(\w+))")
_INVALID_BYTE: Final = re.compile("[\ud800-\udfff]")
_CONTINUATION_BYTES: Final = bytes(range(0x80, 0xC0))
_GO_MESSAGES: Final = {
    "missing )": "missing closing )",
    "missing ]": "missing closing ]",
    "trailing \\": "trailing backslash at end of expression",
    "no argument for repetition operator": "missing argument to repetition operator",
    "invalid repetition size": "invalid repeat count",
    "bad repetition operator": "invalid nested repetition operator",
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "invalid named capture group": "invalid named capture",
    "pattern too large - compile failed": "expression too large",
}


class Regex:
    """A compiled pattern whose work is charged to the budget of one evaluation. Raises FunctionError."""

    def __init__(self, pattern: str, budget: EvaluationBudget) -> None:
        budget.spend(len(pattern))
        self._compiled = _compile(pattern)
        self._group_numbers = map_group_names(pattern)
        self._budget = budget
        budget.spend(self._compiled.programsize // 16)

    def matches(self, text: str) -> bool:
        """Return whether the pattern matches anywhere in the text."""
        return next(self._iterate(text), None) is not None

    def find_spans(self, text: str) -> Iterator[tuple[int, int]]:
        """Yield the start and end of each match."""
        return (spans[0] for spans in self._iterate(text))

    def replace_all(self, text: str, replacement: str, *, is_literal: bool = False) -> str:
        """Replace every match. Unless the replacement is literal, `$1` and `${name}` in it refer to groups."""
        result, copied_offset = StringIO(newline=""), 0
        for spans in self._iterate(text):
            start, end = spans[0]
            result.write(text[copied_offset:start])
            result.write(replacement if is_literal else self._expand(replacement, text, spans))
            check_size(result.tell())
            copied_offset = end
        return result.getvalue() + text[copied_offset:]

    def _iterate(self, text: str) -> Iterator[_Spans]:
        """Yield the matches. As in Go, an empty match directly after another match does not count."""
        # Go reads an invalid byte as U+FFFD. This replacement preserves character offsets, so the spans are also valid
        # for the original text.
        encoded = _INVALID_BYTE.sub("\ufffd", text).encode()
        byte_offset = character_offset = 0
        previous_end = -1
        for match in self._search(encoded):
            start, end = match.span()
            is_inside_character = end < len(encoded) and encoded[end] in _CONTINUATION_BYTES  # RE2 finds `\B` there
            if end == previous_end or is_inside_character:
                continue
            character_offset += _count_characters(encoded[byte_offset:start])
            byte_offset = start
            previous_end = end
            yield [
                _UNMATCHED
                if low < 0
                else (
                    character_offset + _count_characters(encoded[start:low]),
                    character_offset + _count_characters(encoded[start:high]),
                )
                for low, high in map(match.span, range(self._compiled.groups + 1))
            ]

    def _search(self, encoded: bytes) -> Iterator[Any]:
        """Yield RE2's matches, and charge the CPU time of each search.

        A search cannot be interrupted, so the budget must cover its worst case: every instruction on every byte.
        Charging the worst case for every match would reject ordinary templates. Only the CPU time shows whether a
        search read one byte or all the remaining text.
        """
        self._budget.require(len(encoded) * self._compiled.programsize // _OPERATIONS_PER_STEP)
        matches = self._compiled.finditer(encoded)
        while True:
            started_at = time.thread_time_ns()
            match = next(matches, None)
            self._budget.spend(1 + (time.thread_time_ns() - started_at) // _NANOSECONDS_PER_STEP)
            if match is None:
                return
            self._budget.spend(self._compiled.groups * (1 + (match.end() - match.start()) // COPIED_BYTES_PER_STEP))
            yield match

    def _expand(self, replacement: str, text: str, spans: _Spans) -> str:
        def lookup(reference: re.Match[str]) -> str:
            self._budget.spend(1)
            name = reference[1] or reference[2]
            if name is None:
                return "$"
            numbers = [int(name)] if re.fullmatch("0|[1-9][0-9]{0,8}", name) else self._group_numbers.get(name, [])
            for number in numbers:
                if number < len(spans) and spans[number] != _UNMATCHED:
                    return text[slice(*spans[number])]
                self._budget.spend(1)
            return ""

        return replace_matches(_REFERENCE, lookup, replacement)


def _count_characters(encoded: bytes) -> int:
    return len(encoded.translate(None, _CONTINUATION_BYTES))


def _compile(pattern: str) -> Any:
    if _INVALID_BYTE.search(pattern):
        raise FunctionError("error parsing regexp: invalid UTF-8")
    options = re2.Options()
    options.log_errors = False  # RE2 would print the pattern, which may be a secret
    try:
        return re2.compile(translate_unicode_classes(pattern).encode(), options)
    except re2.error as error:
        problem, _, part = error.args[0].decode(errors="replace").partition(": ")
    if part not in pattern:  # RE2 quotes the translated pattern
        part = pattern
    message = f"error parsing regexp: {_GO_MESSAGES.get(problem, problem)}: `{{}}`"
    raise FunctionError(message, Excerpt(pattern, part))
