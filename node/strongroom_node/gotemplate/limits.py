"""The limits that bound the time and memory of one template."""

import re
from collections.abc import Callable
from io import StringIO
from typing import Final

from strongroom_node.gotemplate.errors import FunctionError
from strongroom_node.gotemplate.values import Missing, Struct

TEMPLATE_BYTES_MAX: Final = 1 << 20
OUTPUT_BYTES_MAX: Final = 16 << 20
"""The maximum size of the output, and of each intermediate value."""

DEPTH_MAX: Final = 100
"""Maximum combined nesting of blocks, parentheses and template calls. Also the maximum nesting depth of a value.

It keeps Python's stack below 1,000 frames.
"""

STEPS_MAX: Final = 1_000_000
"""Maximum steps of one evaluation, which take a few seconds of CPU time."""

BYTES_PER_STEP: Final = 64
"""Bytes that functions may read or create for the cost of one step, so one evaluation allocates at most 64 MB."""

COPIED_BYTES_PER_STEP: Final = 4096
"""Bytes of string arguments that cost one step in an `ignores_collection_size` function, such as `len`.

The cost is lower than usual, because such a function does no more than copy its arguments.
"""

_ITEM_BYTES: Final = 16
"""The size of a list item or a map entry, without its text."""


class EvaluationBudget:
    """The steps that one evaluation may still take."""

    __slots__ = ("_steps_left", "_steps_max", "output_bytes_max")

    def __init__(self, steps_max: int = STEPS_MAX, output_bytes_max: int = OUTPUT_BYTES_MAX) -> None:
        self._steps_left = self._steps_max = steps_max
        self.output_bytes_max = output_bytes_max

    def spend(self, steps: int) -> None:
        """Deduct steps. Raises FunctionError if there are not enough."""
        self._steps_left -= steps
        if self._steps_left < 0:
            raise FunctionError(f"the template takes more than {self._steps_max:,} steps")

    def require(self, steps: int) -> None:
        """Raise FunctionError unless this many steps are left. If they are, nothing is deducted."""
        if steps > self._steps_left:
            self.spend(steps)

    def spend_for_size(self, value: object) -> None:
        """Deduct the cost of reading a whole value. Raises FunctionError if it is too large, too deep or cyclic."""
        self.spend(estimate_size(value) // BYTES_PER_STEP)


def check_size(size_bytes: int) -> None:
    """Raise FunctionError if a value of this size is too large. Call it before allocating the value."""
    if size_bytes > OUTPUT_BYTES_MAX:
        raise FunctionError(f"a value is larger than {OUTPUT_BYTES_MAX >> 20} MiB")


def check_item_count(count: int) -> None:
    """Raise FunctionError if a list of this many items is too large."""
    check_size(count * _ITEM_BYTES)


def replace_matches(pattern: re.Pattern[str], replace: Callable[[re.Match[str]], str], text: str) -> str:
    """Do what `pattern.sub` does, but raise FunctionError as soon as the result is too large."""
    result, offset = StringIO(newline=""), 0
    for count, match in enumerate(pattern.finditer(text)):
        check_item_count(count)
        result.write(text[offset : match.start()] + replace(match))
        check_size(result.tell())
        offset = match.end()
    return result.getvalue() + text[offset:] if offset else text


def estimate_size(value: object) -> int:
    """Estimate the size of a value in bytes once it is printed, counting shared parts each time they occur."""
    size = 0
    level = [value]
    for depth in range(DEPTH_MAX + 1):
        children: list[object] = []
        for item in level:
            if isinstance(item, str):
                size += len(item)
                continue
            if isinstance(item, list):
                children += item
            elif isinstance(item, dict):
                children += item
                children += item.values()
            elif isinstance(item, Struct):
                children += item.fields.values()
            elif isinstance(item, Missing):
                children.append(item.value)
            check_item_count(len(children))
        size += len(children) * (_ITEM_BYTES + 2 * depth)  # indented formats add two spaces for each level
        check_size(size)
        if not children:
            return size
        level = children
    raise FunctionError(f"a value is nested more than {DEPTH_MAX} levels deep")
