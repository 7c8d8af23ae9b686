"""Keeps a missing key out of what a template publishes.

There is one rule: a missing key is a marked nil, whatever a function computes from it is marked too, and the template
fails if a marked value reaches the output or an external function. All values are Go's, so conditions and defaults
work as usual, and a template that succeeds has Go's output.

Only scalars are marked. A collection carries the marks of its elements, so a missing list is just an empty one. A
boolean is the result of a test, and is never marked. Any other nil, such as a JSON null, counts as a missing key once
it is printed or formatted as anything but `null`.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, NamedTuple

from strongroom_node.gotemplate.values import Missing, get_go_value


class NilGuard(NamedTuple):
    """The functions that the rule treats differently, and its messages."""

    passing_functions: Collection[str]
    """The functions that only store or select their arguments. They receive the marks, and their result gets none."""
    external_functions: Collection[str]
    """The functions whose arguments leave the template, as a request or a file."""
    explain_missing_key: Callable[[str, Mapping[Any, Any]], str]
    """Returns the error for a quoted or redacted key that a map lacks."""
    nil_reason: str
    """The error for any other nil."""

    def find_mark(self, values: list[Any]) -> Missing | None:
        """Return a mark among the values, preferably one with a reason. The values must not be cyclic."""
        marks = list(_iter_marks(values))
        if any(value is None for value in values):
            marks.append(Missing(self.nil_reason))
        return max(marks, key=lambda mark: bool(mark.reason), default=None)

    def find_argument_mark(self, name: str, values: list[Any], arguments: list[Any]) -> Missing | None:
        """Return the mark for a function's result. `arguments` are the `values` after conversion to its types."""
        if name in self.passing_functions:
            return None
        # The conversion removes a scalar's mark. It also turns nil into an empty collection, which needs none.
        pairs = zip(values, arguments, strict=True)
        return self.find_mark([argument if isinstance(argument, (list, dict)) else value for value, argument in pairs])

    def mark_result(self, result: Any, mark: Missing) -> Any:
        """Return a function's result with the mark of its arguments."""
        return result if result == "null" and mark.reason == self.nil_reason else add_marks(result, mark)


def _iter_marks(values: Collection[Any]) -> Iterator[Missing]:
    for value in values:
        if type(value) is Missing:
            yield value
        elif isinstance(value, (list, dict)):
            yield from _iter_marks(value.values() if isinstance(value, dict) else value)


def add_marks(value: Any, mark: Missing) -> Any:
    """Return a copy in which each scalar other than a boolean has the reason of `mark`."""
    return _map_scalars(
        lambda scalar: scalar if isinstance(scalar, bool) else Missing(mark.reason, get_go_value(scalar)), value
    )


def remove_marks(value: Any) -> Any:
    """Return a copy with Go's values at every depth."""
    return _map_scalars(get_go_value, value)


def _map_scalars(convert: Callable[[Any], Any], value: Any) -> Any:
    if isinstance(value, list):
        return type(value)(_map_scalars(convert, item) for item in value)
    if isinstance(value, dict):
        return type(value)((key, _map_scalars(convert, item)) for key, item in value.items())
    return convert(value)
