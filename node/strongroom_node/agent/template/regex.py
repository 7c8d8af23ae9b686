"""Regular expressions with Go's syntax, errors and iteration rules, on RE2. Import this module on first use."""

import re
from collections.abc import Iterator
from io import StringIO
from typing import Any, Final

import re2

from strongroom_node.gotemplate.errors import Excerpt, FunctionError
from strongroom_node.gotemplate.limits import COPIED_BYTES_PER_STEP, Budget, check_size, replace_matches

_OPERATIONS_PER_STEP: Final = 256
"""At worst, RE2 runs each instruction of a program for each byte, which takes about 10 ns."""

_REFERENCE: Final = re.compile(r"\$(?:\$|\{(\w+)\}|(\w+))")
_INVALID_BYTE: Final = re.compile("[\ud800-\udfff]")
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

    def __init__(self, pattern: str, budget: Budget) -> None:
        budget.spend(len(pattern))
        self._compiled = _compile(pattern)
        self._budget = budget
        budget.spend(self._compiled.programsize // 16)

    def matches(self, text: str) -> bool:
        """Return whether the pattern matches anywhere in the text."""
        return next(self._iterate(text), None) is not None

    def find_spans(self, text: str) -> Iterator[tuple[int, int]]:
        """Yield the start and end of each match."""
        return (match.span() for match in self._iterate(text))

    def replace_all(self, text: str, replacement: str, *, is_literal: bool = False) -> str:
        """Replace every match. Unless the replacement is literal, `$1` and `${name}` in it refer to groups."""
        result, copied = StringIO(newline=""), 0
        for match in self._iterate(text):
            result.write(text[copied : match.start()])
            result.write(replacement if is_literal else self._expand(replacement, text, match))
            check_size(result.tell())
            copied = match.end()
        return result.getvalue() + text[copied:]

    def _iterate(self, text: str) -> Iterator[Any]:
        """Yield the matches. As in Go, an empty match directly after another match does not count."""
        self._budget.spend(1 + len(text) * self._compiled.programsize // _OPERATIONS_PER_STEP)
        previous_end = -1
        # Go reads an invalid byte as U+FFFD. The offsets stay the same, so results are cut from the original.
        for match in self._compiled.finditer(_INVALID_BYTE.sub("\ufffd", text)):
            # Each search may read the whole rest of the text.
            self._budget.spend(2 + self._compiled.groups + (len(text) - match.end()) // COPIED_BYTES_PER_STEP)
            if match.end() > previous_end:
                yield match
            previous_end = match.end()

    def _expand(self, replacement: str, text: str, match: Any) -> str:
        def look_up(reference: re.Match[str]) -> str:
            self._budget.spend(1)
            name = reference[1] or reference[2]
            if name is None:
                return "$"
            index = int(name) if re.fullmatch("0|[1-9][0-9]{0,8}", name) else self._compiled.groupindex.get(name)
            if index is None or index > self._compiled.groups:
                return ""
            start, end = match.span(index)
            return text[start:end]

        return replace_matches(_REFERENCE, look_up, replacement)


def _compile(pattern: str) -> Any:
    if _INVALID_BYTE.search(pattern):
        raise FunctionError("error parsing regexp: invalid UTF-8")
    options = re2.Options()
    options.log_errors = False  # RE2 would print the pattern, which may be a secret
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        problem, _, part = error.args[0].decode(errors="replace").partition(": ")
    message = f"error parsing regexp: {_GO_MESSAGES.get(problem, problem)}: `{{}}`"
    raise FunctionError(message, Excerpt(pattern, part))
