"""Matches by backtracking, but never tries the same branch twice at one position, which makes a search linear."""

import re
from io import StringIO
from typing import Any, Final

from strongroom_node.agent.template.regex.syntax import Op, compile_pattern
from strongroom_node.gotemplate.limits import Budget, check_size, replace_matches

_INSTRUCTIONS_PER_STEP: Final = 4
_SPLIT_INSTRUCTIONS: Final = 8
"""The price of a branch, which also takes memory until the search ends."""

_REFERENCE: Final = re.compile(r"\$(?:\$|\{(\w+)\}|(\w+))")
_WORD_CHARACTER: Final = re.compile(r"\w", re.ASCII)

_Saved = tuple[int, int, Any] | None
"""A linked list of slots with their positions, latest first. Branches share its tail."""


class Regex:
    """A compiled pattern whose work is charged to the budget of one evaluation. Raises FunctionError."""

    def __init__(self, pattern: str, budget: Budget) -> None:
        self._code, self._group_names = compile_pattern(pattern)
        self._budget = budget
        self._unpaid = 0
        budget.spend(8 * len(pattern) + len(self._code))

    def search(self, text: str, start: int = 0) -> list[int] | None:
        """Find the leftmost match. Return the start and end of each group in turn, with -1 for an unused one."""
        tried: set[int] = set()
        for origin in range(start, len(text) + 1):
            if saved := self._run(text, origin, tried):
                self._charge(len(self._group_names))
                spans = [-1] * (2 * len(self._group_names))
                while saved:
                    slot, position, saved = saved
                    spans[slot] = max(spans[slot], position)
                return spans
        return None

    def replace_all(self, text: str, replacement: str) -> str:
        """Replace every match. As in Go, an empty match directly after another match does not count."""
        result, copied, start = StringIO(newline=""), 0, 0
        while spans := self.search(text, start):
            result.write(text[copied : spans[0]])
            if spans[1] > copied or spans[0] == 0:
                result.write(self._expand(replacement, text, spans))
                check_size(result.tell())
            copied, start = spans[1], max(spans[1], start + 1)
        return result.getvalue() + text[copied:]

    def _expand(self, replacement: str, text: str, spans: list[int]) -> str:
        def look_up(reference: re.Match[str]) -> str:
            self._charge(_SPLIT_INSTRUCTIONS + len(self._group_names))
            name = reference[1] or reference[2]
            if name is None:
                return "$"
            for index, group_name in enumerate(self._group_names):
                if name in {group_name, str(index)} and spans[2 * index] >= 0:
                    return text[spans[2 * index] : spans[2 * index + 1]]
            return ""

        return replace_matches(_REFERENCE, look_up, replacement)

    def _charge(self, instructions: int) -> None:
        steps, self._unpaid = divmod(self._unpaid + instructions, _INSTRUCTIONS_PER_STEP)
        self._budget.spend(steps)

    def _run(self, text: str, origin: int, tried: set[int]) -> _Saved:  # noqa: C901 - one branch per operation
        """Match at one position. `tried` holds the branches that have already failed, also from earlier origins."""
        code, size = self._code, len(self._code)
        pending: list[tuple[int, int, _Saved]] = [(0, origin, None)]
        while pending:
            index, position, saved = pending.pop()
            executed = 0
            while index < size:
                op, argument = code[index]
                executed += 1
                if op is Op.CHARACTER:
                    if position >= len(text) or not argument(text[position]):
                        break
                    position += 1
                elif op is Op.SPLIT:
                    if (branch := position * size + index) in tried:
                        break
                    tried.add(branch)
                    self._charge(executed + _SPLIT_INSTRUCTIONS)
                    pending.append((index + argument[1], position, saved))
                    index, executed = index + argument[0] - 1, 0
                elif op is Op.SAVE:
                    saved = (argument, position, saved)
                elif op is Op.JUMP:
                    index += argument - 1
                elif not _holds(argument, text, position):
                    break
                index += 1
            self._charge(executed)
            if index == size:
                return saved
        return None


def _holds(assertion: str, text: str, position: int) -> bool:
    before, after = text[position - 1] if position else "", text[position : position + 1]
    if assertion in {r"\b", r"\B"}:
        is_boundary = bool(_WORD_CHARACTER.match(before)) != bool(_WORD_CHARACTER.match(after))
        return is_boundary == (assertion == r"\b")
    return {r"\A": not before, r"\z": not after, "^": before in {"", "\n"}, "$": after in {"", "\n"}}[assertion]
