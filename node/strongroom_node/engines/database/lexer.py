"""Split an operator's SQL into statements and find its placeholders, by the lexical rules of each database.

Sources: https://www.postgresql.org/docs/current/sql-syntax-lexical.html,
https://dev.mysql.com/doc/refman/8.4/en/comments.html, https://mariadb.com/kb/en/string-literals/.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from strongroom_node.sdk.errors import BadRequest

NESTING_MAX: Final = 8
"""Maximum nesting depth of dollar-quoted code. Each level needs another scan; real statements have two or three."""
CONTEXT_CHARACTERS: Final = 256
"""Length of the preceding code that is examined to classify a placeholder or a dollar quote."""


class StatementInvalid(BadRequest):
    """The text cannot be parsed, or a value does not fit its placeholder."""


@dataclass(frozen=True, slots=True)
class Quoting:
    """One kind of string or quoted identifier."""

    body: re.Pattern[str]
    """Matches up to the closing quote."""
    has_backslash_escapes: bool
    """Whether a backslash in a value must be doubled."""


@dataclass(frozen=True, slots=True, eq=False)
class Dialect:
    """The lexical rules of a database."""

    identifier_quote: str
    tokens: re.Pattern[str]
    quotings: Mapping[str, Quoting]
    """Keyed by the opening characters, in upper case."""
    has_nested_comments: bool


def _define_quoting(opening_quote: str, *, backslash_escapes_quote: bool = False) -> tuple[str, Quoting]:
    quote = opening_quote[-1]
    parts = [rf"[^{quote}\\]++", r"\\."] if backslash_escapes_quote else [f"[^{quote}]++"]
    parts.append(quote * 2)
    if opening_quote == "E'":
        parts.append(r"'[ \t\f]*+(?:--[^\n\r]*+)?[\n\r](?:\s|--[^\n\r]*+)*'")  # continued on the next line
    body = re.compile(f"(?:{'|'.join(parts)})*", re.DOTALL)
    return opening_quote, Quoting(body, has_backslash_escapes=backslash_escapes_quote or opening_quote.startswith("U&"))


_PLACEHOLDER: Final = re.compile(r"(?P<placeholder>\{\{ *+\.?[A-Za-z_][\w.-]*+ *+\}\})")
_LETTER: Final = r"A-Za-z_\x80-\U0010ffff"
_WORD_START: Final = rf"(?<![{_LETTER}0-9$])"

POSTGRESQL: Final = Dialect(
    '"',
    re.compile(
        rf"""{_PLACEHOLDER.pattern}|(?P<dollar>{_WORD_START}\$(?:[{_LETTER}][{_LETTER}0-9]*+)?\$)"""
        rf"""|(?P<quote>{_WORD_START}(?:[eE]'|[uU]&['"])|['"])|(?P<line>--[^\n\r]*)|(?P<block>/\*)|(?P<end>;)"""
    ),
    dict([*map(_define_quoting, ("'", '"', "U&'", 'U&"')), _define_quoting("E'", backslash_escapes_quote=True)]),
    has_nested_comments=True,
)
MYSQL: Final = Dialect(
    "`",
    re.compile(
        rf"""{_PLACEHOLDER.pattern}|(?P<quote>['"`])|(?P<line>(?:#|--(?![^\x00-\x20\x7f]))[^\n]*)"""
        r"|(?P<block>/\*(?!M?!))|(?P<end>;)"  # the server executes what is inside /*! */ and /*M! */
    ),
    dict([_define_quoting("`"), *(_define_quoting(quote, backslash_escapes_quote=True) for quote in "'\"")]),
    has_nested_comments=False,
)
PLAIN_TEXT: Final = Dialect("", _PLACEHOLDER, {}, has_nested_comments=False)
"""For databases without SQL: each text is one statement, and values are inserted without escaping."""

_COMMENT_DELIMITER: Final = re.compile(r"/\*|\*/")
_PASSWORD_CLAUSE: Final = re.compile(
    r"""\b(?:PASSWORD|IDENTIFIED\s++(?:WITH\s++\S++\s++)?BY)\s*+(?:[(=]\s*+)?(?:E?'++|U&'|"|\$\w*+\$)\Z""",
    re.IGNORECASE,
)
_ROLE_STATEMENT: Final = re.compile(r"\b(?:CREATE|ALTER)\s++(?:ROLE|USER|GROUP)\s++(?!MAPPING\b)", re.IGNORECASE)
_KEYWORD_BEFORE_CODE: Final = re.compile(r"\b(?:(?:DO|AS|LANGUAGE\s++\S++)\s*+\Z|EXECUTE\b)", re.IGNORECASE)
_KEYWORD_BEFORE_LITERAL: Final = re.compile(r"\b(?:PASSWORD|UNTIL|IS)\s*+\Z", re.IGNORECASE)
_SQL_START: Final = re.compile(
    r"\s*+(?:--|/\*|(?:ALTER|BEGIN|CALL|COMMENT|CREATE|DECLARE|DELETE|DO|DROP|GRANT|INSERT|REASSIGN|REVOKE|SELECT|SET"
    r"|UPDATE|WITH)[\s;])",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class Placeholder:
    """A `{{name}}`, with the quoting context that is needed to escape its value."""

    name: str
    quote: str
    """The enclosing quote character; `$` in a dollar-quoted literal, which has no escapes; empty outside quotes."""
    has_backslash_escapes: bool
    is_password: bool
    """Whether the placeholder starts the string of a PASSWORD or IDENTIFIED BY clause."""
    is_role_password: bool
    """Whether the placeholder is the entire string of such a clause in CREATE ROLE or ALTER ROLE."""


@dataclass(frozen=True, slots=True)
class DollarQuoted:
    """The content of a dollar-quoted string."""

    tag: str
    fragments: tuple[Fragment, ...]


Fragment = str | Placeholder | DollarQuoted


def split_statements(text: str, dialect: Dialect) -> list[tuple[str, tuple[Fragment, ...]]]:
    """Split SQL into statements, and return a (head, fragments) pair for each. Raises StatementInvalid.

    The head is the first `CONTEXT_CHARACTERS` characters of the statement, without comments.
    """
    scanner = _Scanner(text, dialect, depth=0)
    scanner.scan()
    scanner.end_statement()
    return scanner.statements


class _Scanner:
    """Scans one text from left to right. Dollar-quoted code gets a nested scanner, which allows unclosed quotes."""

    def __init__(self, text: str, dialect: Dialect, *, depth: int) -> None:
        self.statements: list[tuple[str, tuple[Fragment, ...]]] = []
        self._text = text
        self._dialect = dialect
        self._depth = depth
        self._fragments: list[Fragment] = []
        self._head = self._tail = ""
        """The first and last `CONTEXT_CHARACTERS` of the current statement, without comments."""

    def scan(self) -> list[Fragment]:
        """Scan the whole text, and return the fragments after the last complete statement."""
        position = 0
        while token := self._dialect.tokens.search(self._text, position):
            self._add_code(self._text[position : token.start()])
            position = self._consume(token)
        self._add_code(self._text[position:])
        return self._fragments

    def end_statement(self) -> None:
        """Store the current statement unless it is blank."""
        if any(not isinstance(fragment, str) or fragment.strip() for fragment in self._fragments):
            self.statements.append((self._head, tuple(self._fragments)))
        self._fragments, self._head, self._tail = [], "", ""

    def _consume(self, token: re.Match[str]) -> int:
        """Add the construct that begins with a token, and return where it ends."""
        match token.lastgroup:
            case "quote":
                return self._consume_quoted(token)
            case "dollar":
                return self._consume_dollar_quoted(token)
            case "line" | "block":
                end = token.end() if token.lastgroup == "line" else self._find_comment_end(token.end())
                self._fragments.append(self._text[token.start() : end])
                self._record_context(" ")
                return end
            case "placeholder":
                self._add_content(token[0], "", has_backslash_escapes=False)
            case _ if self._depth:
                self._fragments.append(";")
                self._tail = ""
            case _:
                self.end_statement()
        return token.end()

    def _find_comment_end(self, start: int) -> int:
        if not self._dialect.has_nested_comments:
            end = self._text.find("*/", start)
            return len(self._text) if end < 0 else end + 2
        level = 1
        for delimiter in _COMMENT_DELIMITER.finditer(self._text, start):
            level += 1 if delimiter[0] == "/*" else -1
            if not level:
                return delimiter.end()
        return len(self._text)

    def _consume_quoted(self, token: re.Match[str]) -> int:
        quoting, quote = self._dialect.quotings[token[0].upper()], token[0][-1]
        body = quoting.body.match(self._text, token.end())
        end = body.end() if body else token.end()
        if not self._text.startswith(quote, end):
            return self._consume_unterminated(token)
        self._add_code(token[0])
        self._add_content(self._text[token.end() : end], quote, has_backslash_escapes=quoting.has_backslash_escapes)
        self._add_code(quote)
        return end + 1

    def _consume_dollar_quoted(self, token: re.Match[str]) -> int:
        tag = token[0]
        end = self._text.find(tag, token.end())
        if end < 0:
            return self._consume_unterminated(token)
        body, outer_fragments = self._text[token.end() : end], self._fragments
        if self._is_code(body):
            if self._depth == NESTING_MAX:
                raise StatementInvalid(f"dollar quotes are nested more than {NESTING_MAX} deep")
            self._fragments = _Scanner(body, self._dialect, depth=self._depth + 1).scan()
        else:
            self._fragments = []
            self._record_context(tag)
            self._add_content(body, "$", has_backslash_escapes=False)
        outer_fragments.append(DollarQuoted(tag, tuple(self._fragments)))
        self._fragments = outer_fragments
        self._record_context(tag)
        return end + len(tag)

    def _is_code(self, body: str) -> bool:
        """Return whether the server parses a dollar-quoted string as code, whose own quotes then need escaping."""
        if _PLACEHOLDER.fullmatch(body) or _KEYWORD_BEFORE_LITERAL.search(self._tail):
            return False
        return bool(_KEYWORD_BEFORE_CODE.search(self._tail) or _SQL_START.match(body))

    def _consume_unterminated(self, token: re.Match[str]) -> int:
        if not self._depth:
            raise StatementInvalid(f"unterminated quoted text starting with {token[0]}")
        # The code may be in another language, in which this character is not a quote.
        self._add_content(self._text[token.start() :], token[0][-1], has_backslash_escapes=False)
        return len(self._text)

    def _add_content(self, content: str, quote: str, *, has_backslash_escapes: bool) -> None:
        """Add the content of a string, with its placeholders."""
        position = 0
        for match in _PLACEHOLDER.finditer(content):
            self._add_code(content[position : match.start()])
            position = match.end()
            is_password = self._tail.endswith(("'", '"', "$")) and bool(_PASSWORD_CLAUSE.search(self._tail))
            is_entire_string = content[position : position + 1] in {"", "'"}
            is_role_password = is_password and is_entire_string and bool(_ROLE_STATEMENT.search(self._tail))
            self._fragments.append(
                Placeholder(match[0][2:-2], quote, has_backslash_escapes, is_password, is_role_password)
            )
            self._record_context("?")
        self._add_code(content[position:])

    def _add_code(self, code: str) -> None:
        if code:
            self._fragments.append(code)
            self._record_context(code)

    def _record_context(self, code: str) -> None:
        if len(self._head) < CONTEXT_CHARACTERS:
            self._head = (self._head + code).lstrip()[:CONTEXT_CHARACTERS]
        self._tail = (self._tail + code)[-CONTEXT_CHARACTERS:]
