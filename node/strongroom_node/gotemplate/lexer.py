"""Splits a template into text and the tokens of its actions."""

import re
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from strongroom_node.gotemplate.literals import quote


@dataclass(frozen=True, slots=True)
class Syntax:
    """The delimiters of actions, and whether to accept more than Go does.

    `is_lenient` is for templates that earlier releases stored: operands need no space between them (so there are no
    field chains), comments may have spaces around them, strings may use JSON's escapes, and any Unicode whitespace
    character is treated as a space.
    """

    left_delimiter: str = "{{"
    right_delimiter: str = "}}"
    is_lenient: bool = False


class Kind(Enum):
    """The kind of a token."""

    TEXT = auto()
    OPEN = auto()
    CLOSE = auto()
    KEYWORD = auto()
    IDENTIFIER = auto()
    FIELD = auto()
    VARIABLE = auto()
    STRING = auto()
    CHARACTER = auto()
    NUMBER = auto()
    PUNCTUATION = auto()
    ERROR = auto()
    EOF = auto()


class Token(NamedTuple):
    """A token and its offset in the source. The text of an ERROR token is the message."""

    kind: Kind
    text: str
    offset: int
    follows_space: bool = False

    def __str__(self) -> str:
        """Describe the token as Go's error messages do."""
        if self.kind is Kind.EOF:
            return "EOF"
        if self.kind is Kind.KEYWORD:
            return f"<{self.text}>"
        return quote(self.text[:10]) + ("..." if len(self.text) > 10 else "")


_KEYWORDS: Final = frozenset(
    {".", "block", "break", "continue", "define", "else", "end", "if", "nil", "range", "template", "with"}
)
_SPACES: Final = " \t\r\n"
_NUMBER: Final = (
    r"[+-]?(?:0[xX][0-9a-fA-F_]*(?:\.[0-9a-fA-F_]*)?(?:[pP][+-]?[0-9_]*)?|0[oO][0-7_]*|0[bB][01_]*"
    r"|[0-9_]*(?:\.[0-9_]*)?(?:[eE][+-]?[0-9_]*)?)i?"
)
_TOKEN: Final = re.compile(
    r"""(?P<STRING>"(?:[^"\\\n]|\\.)*+"|`[^`]*+`)|(?P<CHARACTER>'(?:[^'\\\n]|\\.)*+')"""
    rf"|(?P<NUMBER>(?=[-+0-9]|\.[0-9]){_NUMBER}(?:(?=[+-]){_NUMBER})?)"
    r"""|(?P<FIELD>\.\w*)|(?P<VARIABLE>\$\w*)|(?P<IDENTIFIER>\w+)|(?P<PUNCTUATION>:=|(?![:"'`])[ -~])"""
)
_LENIENT_NUMBER: Final = re.compile(r"(?P<NUMBER>-?[0-9]+)(?=\.[A-Za-z_]|\.(?![0-9])|-)")
_WORD_CHARACTER: Final = re.compile(r"\w")
_ERRORS_BY_CHARACTER: Final = {
    "": "unclosed action",
    ":": "expected :=",
    '"': "unterminated quoted string",
    "`": "unterminated raw quoted string",
    "'": "unterminated character constant",
}


class _InvalidToken(Exception):
    """The source has an invalid token. The exception's arguments are a message and an offset."""


def tokenize(source: str, syntax: Syntax) -> Iterator[Token]:
    """Yield the tokens of a template. The last one is EOF or an ERROR, which the parser reports in its context."""
    try:
        yield from _Lexer(source, syntax).scan()
    except _InvalidToken as error:
        yield Token(Kind.ERROR, *error.args)


def _describe_character(character: str) -> str:
    return f"U+{ord(character):04X}" + (f" '{character}'" if character.isprintable() else "")


class _Lexer:
    def __init__(self, source: str, syntax: Syntax) -> None:
        self._source = source
        self._syntax = syntax
        self._spaces = None if syntax.is_lenient else _SPACES
        space = r"\s" if syntax.is_lenient else f"[{_SPACES}]"
        padding = r"\s*" if syntax.is_lenient else ""
        close = (
            rf"(?:{space}(?P<trim>-){re.escape(syntax.right_delimiter)}{space}*|{re.escape(syntax.right_delimiter)})"
        )
        self._open = re.compile(rf"{re.escape(syntax.left_delimiter)}(?P<trim>-{space})?(?P<comment>{padding}/\*)?")
        self._close = re.compile(close)
        self._comment_close = re.compile(rf"\*/\s*?{close}" if syntax.is_lenient else rf"\*/{close}")
        self._space = re.compile(rf"(?:(?!{space}-{re.escape(syntax.right_delimiter)}){space})*")

    def scan(self) -> Iterator[Token]:
        offset = 0
        while opening := self._open.search(self._source, offset):
            text = self._source[offset : opening.start()]
            if text := text.rstrip(self._spaces) if opening["trim"] else text:
                yield Token(Kind.TEXT, text, offset)
            if opening["comment"]:
                offset = self._skip_comment(opening.end())
            else:
                yield Token(Kind.OPEN, self._syntax.left_delimiter, opening.start())
                offset = yield from self._scan_action(opening.end())
        if offset < len(self._source):
            yield Token(Kind.TEXT, self._source[offset:], offset)
        yield Token(Kind.EOF, "", len(self._source))

    def _skip_comment(self, start: int) -> int:
        end = self._source.find("*/", start)
        if end < 0:
            raise _InvalidToken("unclosed comment", start)
        find_closing = self._comment_close.search if self._syntax.is_lenient else self._comment_close.match
        closing = find_closing(self._source, end)
        if closing is None:
            raise _InvalidToken("comment ends before closing delimiter", start)
        return closing.end()

    def _scan_action(self, offset: int) -> Generator[Token, None, int]:
        """Yield the tokens of an action with its closing delimiter, and return the offset after it."""
        open_parentheses, previous_text = 0, ""
        while True:
            spaces = self._space.match(self._source, offset)
            start = spaces.end() if spaces else offset
            if closing := self._close.match(self._source, start):
                if open_parentheses:
                    raise _InvalidToken("unclosed left paren", start)
                yield Token(Kind.CLOSE, self._syntax.right_delimiter, start)
                return closing.end()
            kind, text = self._scan_token(start)
            if kind is Kind.PUNCTUATION:
                open_parentheses += (text == "(") - (text == ")")
                if open_parentheses < 0:
                    raise _InvalidToken("unexpected right paren", start)
            yield Token(kind, text, start, start > offset or (self._syntax.is_lenient and previous_text != "$"))
            offset, previous_text = start + len(text), text

    def _scan_token(self, start: int) -> tuple[Kind, str]:
        source, is_lenient = self._source, self._syntax.is_lenient
        match = (is_lenient and _LENIENT_NUMBER.match(source, start)) or _TOKEN.match(source, start)
        if not match:
            character = source[start : start + 1]
            message = (
                _ERRORS_BY_CHARACTER.get(character)
                or f"unrecognized character in action: {_describe_character(character)}"
            )
            raise _InvalidToken(message, start)
        kind, text, end = Kind[str(match.lastgroup)], match[0], match.end()
        if kind is Kind.NUMBER:
            if _WORD_CHARACTER.match(source, end):
                raise _InvalidToken(f"bad number syntax: {quote(source[start : end + 1])}", start)
            if re.search(r"(?<=[^eEpP])[+-]", text) and not text.endswith("i"):
                raise _InvalidToken(f"bad number syntax: {quote(text)}", start)
        elif kind in {Kind.FIELD, Kind.VARIABLE, Kind.IDENTIFIER}:
            if not (is_lenient or self._is_terminator(end)):
                raise _InvalidToken(f"bad character {_describe_character(source[end])}", start)
            if text in _KEYWORDS:
                kind = Kind.KEYWORD
        return kind, text

    def _is_terminator(self, offset: int) -> bool:
        return self._source[offset : offset + 1] in _SPACES + ".,|:()" or self._source.startswith(
            self._syntax.right_delimiter, offset
        )
