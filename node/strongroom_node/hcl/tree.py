"""The syntax tree: objects, lists and literals. Positions are computed on demand."""

import re
from bisect import bisect_right
from dataclasses import dataclass
from enum import Enum
from typing import Final, NamedTuple

import msgspec


class Position(NamedTuple):
    """Line and column, both counted from 1, columns in characters."""

    line: int
    column: int

    def __str__(self) -> str:
        """Return `LINE:COLUMN`."""
        return f"{self.line}:{self.column}"


class HCLError(ValueError):
    """A syntax or value error, printed in Vault's format: `At LINE:COLUMN: reason`.

    `hint` names the likely cause, and becomes part of `reason`.
    """

    def __init__(self, position: Position, reason: str, hint: str = "") -> None:
        self.position = position
        self.reason = f"{reason}; {hint}" if hint else reason
        super().__init__(f"At {position}: {self.reason}")


class Source:
    """The source text of a tree."""

    __slots__ = ("_line_starts", "text")

    def __init__(self, text: str) -> None:
        self.text = text
        self._line_starts: list[int] = []

    def position(self, offset: int) -> Position:
        """Return the line and column of an offset. An offset past the end counts as part of the last line."""
        if not self._line_starts:
            self._line_starts = [0, *(newline.end() for newline in re.finditer("\n", self.text))]
        line = bisect_right(self._line_starts, offset)
        return Position(line, offset - self._line_starts[line - 1] + 1)


_NO_SOURCE: Final = Source("")


@dataclass(frozen=True, slots=True)
class Limits:
    """Limits on one document. Within them, parsing takes linear time."""

    size_max: int = 1 << 20
    """Maximum length in characters."""
    depth_max: int = 64
    """Maximum nesting of objects and lists; bounds the recursion."""
    tokens_max: int = 200_000


class Kind(Enum):
    """The form in which a literal was written."""

    STRING = "string"
    HEREDOC = "heredoc"
    NUMBER = "number"
    FLOAT = "float"
    BOOL = "bool"
    NULL = "null"


class _Node(msgspec.Struct, frozen=True, gc=False):
    """Base of all nodes. Nearly every token creates a node, so nodes must be cheap. They never form cycles."""

    def __repr__(self) -> str:
        """Omit the values, which may be secret."""
        return f"<{type(self).__name__}>"


class Literal(_Node, frozen=True, gc=False):
    """A scalar. `text` is the original notation of a number or boolean, or the value of a string.

    A literal that does not come from a document may carry its own position in `offset`.
    """

    kind: Kind
    value: str | int | float | bool | None
    text: str
    offset: int | Position = msgspec.field(name="at", default=0)
    source: Source = _NO_SOURCE

    @property
    def position(self) -> Position:
        """Return the position at which the literal starts."""
        return self.offset if isinstance(self.offset, Position) else self.source.position(self.offset)


class ListValue(_Node, frozen=True, gc=False):
    """A list, in order."""

    items: tuple[Value, ...]
    offset: int = msgspec.field(name="at")
    source: Source

    @property
    def position(self) -> Position:
        """Return the position at which the list starts."""
        return self.source.position(self.offset)


class Key(_Node, frozen=True, gc=False):
    """A block type, label or attribute name: an identifier or a quoted string, from `offset` to `end`."""

    text: str
    offset: int = msgspec.field(name="at")
    end: int
    source: Source

    @property
    def raw(self) -> str:
        """Return the key as written, including its quotes."""
        return self.source.text[self.offset : self.end]

    @property
    def position(self) -> Position:
        """Return the position at which the key starts."""
        return self.source.position(self.offset)


class Item(_Node, frozen=True, gc=False):
    """`key "label" { ... }` or `key = value`. `assigned_at` is the offset of the `=`, or -1 if there is none."""

    keys: tuple[Key, ...]
    value: Value
    assigned_at: int

    @property
    def name(self) -> str:
        """Return the first key."""
        return self.keys[0].text

    @property
    def position(self) -> Position:
        """Return the position of the first key."""
        return self.keys[0].position

    @property
    def assign_line(self) -> int:
        """Return the line of the `=`, or 0 for a block without one, as in Vault's messages."""
        return 0 if self.assigned_at < 0 else self.keys[0].source.position(self.assigned_at).line


class ObjectValue(_Node, frozen=True, gc=False):
    """An object's items in source order. A repeated name appears once per occurrence."""

    items: tuple[Item, ...]
    offset: int = msgspec.field(name="at")
    source: Source
    is_json: bool = False

    @property
    def position(self) -> Position:
        """Return the position at which the object starts."""
        return self.source.position(self.offset)

    def find(self, name: str) -> Value | None:
        """Return the value of the unlabeled item called `name`, or None. If there are several, the last one wins."""
        for item in reversed(self.items):
            if item.keys[0].text == name and len(item.keys) == 1:
                return item.value
        return None

    def find_all(self, name: str) -> tuple[Item, ...]:
        """Return every item whose first key is `name`."""
        return tuple([item for item in self.items if item.keys[0].text == name])


type Value = Literal | ListValue | ObjectValue
