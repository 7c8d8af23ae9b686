"""A formatter for HCL 1 and its JSON form: two-space indentation, aligned equals signs, comments preserved.

It uses the server's parser, so it accepts the same syntax as the server.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from strongroom_client.json_text import write_json
from strongroom_node.hcl import HCLError, Limits, ListValue, Literal, Value, parse, to_plain
from strongroom_node.hcl.lexer import Lexer

_BOM: Final = "\ufeff"
_TRIVIA: Final = re.compile(r"(?P<newline>\n)|(?P<comment>#[^\n]*|//[^\n]*|/\*.*?\*/)", re.DOTALL)


class FormatFailed(Exception):
    """The source cannot be formatted. For a syntax error, the message names the line."""


def format_hcl(source: str) -> str:
    """Return the formatted source with a trailing newline. Raises FormatFailed."""
    try:
        tree = parse(source)
        if tree.is_json:
            return "\n".join(_format_json(tree)) + "\n"
        lines = _Printer(list(_scan_tokens(source.removeprefix(_BOM)))).format_body(0)
        formatted = "\n".join(lines).strip("\n") + "\n" if lines else ""
        is_equivalent = to_plain(parse(formatted)) == to_plain(tree)
    except HCLError as error:
        raise FormatFailed(str(error)) from error
    if not is_equivalent:
        raise FormatFailed("formatting would change its meaning")
    return formatted


def _format_json(value: Value, indent: str = "") -> list[str]:
    """Format JSON with one item per line, preserving duplicate names."""
    if isinstance(value, Literal):
        return [write_json(value.value) if isinstance(value.value, str) else value.text]
    inner_indent = indent + "  "
    if isinstance(value, ListValue):
        pairs = [("", item) for item in value.items]
    else:
        pairs = [(write_json(item.name) + ": ", item.value) for item in value.items]
    opening, closing = "[]" if isinstance(value, ListValue) else "{}"
    if not pairs:
        return [opening + closing]
    lines = [opening]
    for index, (key, item) in enumerate(pairs):
        first_line, *other_lines = _format_json(item, inner_indent)
        lines += [f"{inner_indent}{key}{first_line}", *other_lines]
        lines[-1] += "," if index < len(pairs) - 1 else ""
    return [*lines, indent + closing]


class _Token(NamedTuple):
    kind: str
    text: str


def _scan_tokens(text: str) -> Iterator[_Token]:
    """Yield the lexer's tokens verbatim, along with the comments and newlines between them."""
    lexer = Lexer(text, Limits())
    text, offset = lexer.source.text, 0
    while True:
        is_end = lexer.next() == "EOF"
        start = len(text) if is_end else lexer.offset
        for match in _TRIVIA.finditer(text, offset, start):
            yield _Token(match.lastgroup or "", match.group())
        if is_end:
            return
        offset = lexer.end
        yield _Token("token", text[start:offset])


class _Attribute(NamedTuple):
    """A one-line `key = value`, buffered until the width of its neighbors' keys is known."""

    key: str
    value: str
    comment: str


class _Lines:
    """The output lines of one body, and the attributes that await alignment."""

    def __init__(self, indent: str) -> None:
        self._indent = indent
        self._lines: list[str] = []
        self._pending: list[_Attribute] = []
        self._needs_blank_line = False
        self._follows_comment = False

    def add_attribute(self, item: _Attribute) -> None:
        """Add a one-line attribute."""
        if self._needs_blank_line:
            self.add_blank_line()
        self._follows_comment = False
        self._pending.append(item)

    def add_comment(self, text: str) -> None:
        """Add a comment on its own lines."""
        self._flush_attributes()
        if self._needs_blank_line:
            self.add_blank_line()
        first_line, *other_lines = text.split("\n")
        self._lines += [f"{self._indent}{first_line.strip()}", *(line.rstrip() for line in other_lines)]
        self._follows_comment = True

    def add_block(self, lines: list[str]) -> None:
        """Add a multiline item between blank lines. A comment directly above the item stays attached to it."""
        self._flush_attributes()
        if not self._follows_comment:
            self.add_blank_line()
        self._lines += lines
        self._follows_comment = False
        self._needs_blank_line = True

    def add_blank_line(self) -> None:
        """Add a blank line, unless there already is one."""
        self._flush_attributes()
        if self._lines and self._lines[-1]:
            self._lines.append("")
        self._needs_blank_line = self._follows_comment = False

    def finish(self) -> list[str]:
        """Return all lines, without trailing blank ones."""
        self._flush_attributes()
        while self._lines and not self._lines[-1]:
            self._lines.pop()
        return self._lines

    def _flush_attributes(self) -> None:
        width = max((len(item.key) for item in self._pending), default=0)
        self._lines += [f"{self._indent}{item.key.ljust(width)} = {item.value}{item.comment}" for item in self._pending]
        self._pending.clear()


class _Printer:
    """A printer that turns the tokens of valid HCL into formatted lines, from left to right."""

    def __init__(self, tokens: list[_Token]) -> None:
        self._tokens = [*tokens, _Token("end", "")]
        self._position = 0
        self._displaced_comments: list[str] = []
        """Comments that cannot stay in their position; they move above their item."""

    def format_body(self, depth: int) -> list[str]:
        """Format the items up to a closing brace or the end of the input."""
        lines = _Lines("  " * depth)
        while (token := self._peek_token()).text not in {"}", ""}:
            newlines = self._skip_newlines()
            if newlines:
                if newlines > 1:
                    lines.add_blank_line()
            elif token.kind == "comment":
                self._position += 1
                lines.add_comment(token.text)
            else:
                outer_displaced, self._displaced_comments = self._displaced_comments, []
                item = self._format_item(depth)
                for comment in self._displaced_comments:
                    lines.add_comment(comment)
                self._displaced_comments = outer_displaced
                if isinstance(item, _Attribute):
                    lines.add_attribute(item)
                else:
                    lines.add_block(item)
        return lines.finish()

    def _format_item(self, depth: int) -> _Attribute | list[str]:
        keys: list[str] = []
        while (text := self._next_token()) not in {"{", "="}:
            keys.append(text)
        key = " ".join(keys)
        if text == "{":
            first_line, *other_lines = self._format_block(depth)
            self._skip_comma()
            return [f"{'  ' * depth}{key} {first_line}", *other_lines]
        value = self._format_value(self._next_token(), depth)
        self._skip_comma()
        comment = "" if value[0].startswith("<<") else self._take_trailing_comment()
        if len(value) == 1:
            return _Attribute(key, value[0], comment)
        return [f"{'  ' * depth}{key} = {value[0]}", *value[1:-1], value[-1] + comment]

    def _format_block(self, depth: int) -> list[str]:
        """Format a block whose opening brace has been consumed. The first line is not indented."""
        body_lines = self.format_body(depth + 1)
        self._position += 1
        return ["{", *body_lines, "  " * depth + "}"] if body_lines else ["{}"]

    def _format_value(self, text: str, depth: int) -> list[str]:
        if text == "[":
            return self._format_list(depth)
        return self._format_block(depth) if text == "{" else text.split("\n")

    def _format_list(self, depth: int) -> list[str]:
        """Format a list on one line if it was written on one, otherwise with one item per line."""
        items: list[list[str]] = []
        is_multiline = False
        while True:
            is_multiline |= bool(self._skip_newlines())
            token = self._peek_token()
            self._position += 1
            if token.text == "]":
                break
            if token.kind == "comment":
                items.append([token.text])
                is_multiline = True
            elif token.text != ",":
                value = self._format_value(token.text, depth + 1)
                is_multiline |= len(value) > 1
                # A heredoc's last line may contain only its marker.
                is_heredoc = token.text.startswith("<<")
                items.append([*value, f"{'  ' * (depth + 1)},"] if is_heredoc else [*value[:-1], value[-1] + ","])
        if not is_multiline:
            return ["[" + ", ".join(item[0].removesuffix(",") for item in items) + "]"]
        indent = "  " * (depth + 1)
        body = [indent + line if index == 0 else line for item in items for index, line in enumerate(item)]
        return ["[", *body, "  " * depth + "]"]

    def _peek_token(self) -> _Token:
        return self._tokens[self._position]

    def _next_token(self) -> str:
        """Return the next significant token. Skipped comments move above the item."""
        while True:
            token = self._peek_token()
            self._position += 1
            if token.kind == "token":
                return token.text
            if token.kind == "comment":
                self._displaced_comments.append(token.text)

    def _skip_newlines(self) -> int:
        start = self._position
        while self._peek_token().kind == "newline":
            self._position += 1
        return self._position - start

    def _skip_comma(self) -> None:
        """Skip the optional comma between items, which may follow comments or be on another line."""
        start = self._position
        displaced_count = len(self._displaced_comments)
        if self._scan_for_comma():
            return
        self._position = start
        del self._displaced_comments[displaced_count:]

    def _scan_for_comma(self) -> bool:
        while self._peek_token().kind in {"newline", "comment"}:
            if self._peek_token().kind == "comment":
                self._displaced_comments.append(self._peek_token().text)
            self._position += 1
        self._position += 1
        return self._tokens[self._position - 1].text == ","

    def _take_trailing_comment(self) -> str:
        token = self._peek_token()
        if token.kind != "comment" or "\n" in token.text:
            return ""
        self._position += 1
        return f" {token.text.strip()}"
