"""The errors of templates. No message contains a value that the template computed, because it may be a secret."""

from collections.abc import Collection, Hashable
from typing import Final, NamedTuple

REDACTED: Final = "[redacted]"


class TemplateError(ValueError):
    """A template cannot be parsed or evaluated. As in Go, lines count from 1, and columns are bytes counted from 0."""

    def __init__(self, message: str, name: str, source: str = "", offset: int = 0) -> None:
        line_start = source.rfind("\n", 0, offset) + 1
        self.message = message
        self.name = name
        self.line = source.count("\n", 0, offset) + 1
        self.column = len(source[line_start:offset].encode(errors="replace"))
        self.dependencies: tuple[Hashable, ...] = ()
        """The secrets and other dependencies that the template read before it failed. The caller sets them."""
        super().__init__(f"template: {name}:{self.line}:{self.column}: {message}")


class MissingValueError(TemplateError):
    """A template would publish a missing key or a nil. Go reports no error here."""


class Excerpt(NamedTuple):
    """A part of an argument, for a FunctionError. It is redacted unless the whole argument is a literal."""

    argument: object
    part: object


class FunctionError(Exception):
    """A function rejects its arguments. Each `{}` in the message is replaced by one of the values.

    Never format a value into the message itself: the evaluator shows only those that are literals of the template.
    """

    def __init__(self, message: str, *values: object) -> None:
        super().__init__(message)
        self._values = values

    def format_message(self, literals: Collection[object]) -> str:
        """Return the message, with every value redacted that is not one of these literals.

        Values are compared by identity, so that the message does not reveal whether a secret equals a literal.
        """
        *parts, last = str(self).split("{}", len(self._values))
        excerpts = (value if isinstance(value, Excerpt) else Excerpt(value, value) for value in self._values)
        visible_parts = (
            part if any(argument is literal for literal in literals) else REDACTED for argument, part in excerpts
        )
        return "".join(f"{part}{value}" for part, value in zip(parts, visible_parts, strict=True)) + last
