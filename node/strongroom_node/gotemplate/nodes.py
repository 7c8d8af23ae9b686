"""The syntax tree. `str(node)` is the node as Go's error messages quote it.

The nodes are named tuples, which are several times cheaper to define than dataclasses when the agent starts.
"""

from collections.abc import Mapping
from typing import NamedTuple

from strongroom_node.gotemplate.literals import quote


class Literal(NamedTuple):
    """A string, number, boolean or `nil`, with its source text."""

    offset: int
    text: str
    value: str | int | float | complex | bool | None

    def __str__(self) -> str:
        """Return the source text."""
        return self.text


class Identifier(NamedTuple):
    """The name of a function."""

    offset: int
    name: str

    def __str__(self) -> str:
        """Return the name."""
        return self.name


class Selector(NamedTuple):
    """A value and the fields to select from it: `.`, `.a.b`, `$x`, `$x.a` or `(pipeline).a`.

    The base is a variable's name, "" for the dot, or an expression.
    """

    offset: int
    base: str | Identifier | Pipeline
    names: tuple[str, ...]

    def __str__(self) -> str:
        """Format the selector."""
        return _format_operand(self.base) + "".join(f".{name}" for name in self.names) or "."


class Command(NamedTuple):
    """One stage of a pipeline: a value, or a function or method with its arguments."""

    offset: int
    operands: tuple[Operand, ...]

    def __str__(self) -> str:
        """Format the command."""
        return " ".join(map(_format_operand, self.operands))


class Pipeline(NamedTuple):
    """Commands separated by `|`, and the variables that the result declares (`:=`) or is assigned to (`=`)."""

    offset: int
    variables: tuple[str, ...]
    is_assignment: bool
    commands: tuple[Command, ...]

    def __str__(self) -> str:
        """Format the pipeline."""
        operator = " = " if self.is_assignment else " := "
        return (", ".join(self.variables) + operator if self.variables else "") + " | ".join(map(str, self.commands))


Operand = Literal | Identifier | Selector | Pipeline


class Text(NamedTuple):
    """Text outside actions, after trimming."""

    offset: int
    text: str

    def __str__(self) -> str:
        """Describe the text without quoting it: it may be long, or contain a secret."""
        return "text"


class Action(NamedTuple):
    """A pipeline whose result is printed, unless it sets a variable."""

    offset: int
    pipeline: Pipeline

    def __str__(self) -> str:
        """Format the action."""
        return "{{" + str(self.pipeline) + "}}"


class Block(NamedTuple):
    """An `if`, `with` or `range`. An `else if` or `else with` is a block that is alone in `else_body`."""

    offset: int
    keyword: str
    pipeline: Pipeline
    body: Body
    else_body: Body

    def __str__(self) -> str:
        """Format the opening action."""
        return "{{" + f"{self.keyword} {self.pipeline}" + "}}"


class Jump(NamedTuple):
    """A `break` or `continue`. While parsing, also the `else` or `end` that closes a body."""

    offset: int
    keyword: str

    def __str__(self) -> str:
        """Format the action."""
        return "{{" + self.keyword + "}}"


class TemplateCall(NamedTuple):
    """A `template` action, or the call that a `block` action stands for."""

    offset: int
    name: str
    pipeline: Pipeline | None

    def __str__(self) -> str:
        """Format the action."""
        return "{{template " + quote(self.name) + (f" {self.pipeline}" if self.pipeline else "") + "}}"


Statement = Text | Action | Block | Jump | TemplateCall
Body = tuple[Statement, ...]
Node = Statement | Command | Operand


class Tree(NamedTuple):
    """A parsed source: its templates by name, where "" is the main one. `name` identifies it in error messages."""

    name: str
    source: str
    templates: Mapping[str, Body]


def _format_operand(operand: Operand | str) -> str:
    return f"({operand})" if isinstance(operand, Pipeline) else str(operand)
