"""Operator-defined SQL statements, and the escaping of values for their placeholders."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, ClassVar, Final

import msgspec

from strongroom_node.engines.database.lexer import (
    MYSQL,
    PLAIN_TEXT,
    POSTGRESQL,
    Dialect,
    DollarQuoted,
    Fragment,
    Placeholder,
    StatementInvalid,
    split_statements,
)
from strongroom_node.sdk.fields import Field, FieldInvalid, Text
from strongroom_node.sdk.memo import memoize
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64

__all__ = [
    "MYSQL",
    "PLAIN_TEXT",
    "POSTGRESQL",
    "Dialect",
    "Statement",
    "StatementInvalid",
    "StatementsField",
    "parse_statements",
    "quote_sql",
]

STATEMENTS_MAX: Final = 1000
CHARACTERS_MAX: Final = 65_536
"""Maximum length of one statements field. Every lease stores a copy of its role's revocation statements."""

PLACEHOLDERS: Final = ("name", "username", "password", "expiration")

_UNQUOTED_IDENTIFIER: Final = re.compile(r"[a-z_][a-z0-9_]*")
_USER_COMMAND: Final = re.compile(r"(?:CREATE|ALTER) (?:ROLE|USER|GROUP) (?!MAPPING\b)")


@dataclass(frozen=True, slots=True)
class Statement:
    """One statement as the operator wrote it."""

    dialect: Dialect
    command: str
    """The first words in upper case, without comments, each followed by one space."""
    fragments: tuple[Fragment, ...]

    @property
    def text(self) -> str:
        """Return the operator's text without the placeholders."""
        return " ".join(fragment for fragment in _flatten(self.fragments) if isinstance(fragment, str))

    @property
    def placeholders(self) -> list[Placeholder]:
        """Return the placeholders outside comments, including unknown ones."""
        return [fragment for fragment in _flatten(self.fragments) if isinstance(fragment, Placeholder)]

    def fill(self, values: Mapping[str, str], verifier: str = "") -> str:
        """Return the statement with its placeholders replaced by the escaped `values`.

        If `verifier`, a SCRAM verifier, is given, it replaces the password where the statement sets a role's password.
        Raises StatementInvalid.
        """
        return "".join(self._render(fragment, values, verifier) for fragment in self.fragments)

    def _render(self, fragment: Fragment, values: Mapping[str, str], verifier: str) -> str:
        if isinstance(fragment, str):
            return fragment
        if isinstance(fragment, DollarQuoted):
            body = "".join(self._render(child, values, verifier) for child in fragment.fragments)
            if (body + fragment.tag).index(fragment.tag) < len(body):
                raise StatementInvalid(f"a value inside {fragment.tag} contains this delimiter: use a longer tag")
            return fragment.tag + body + fragment.tag
        placeholder_text = f"{{{{{fragment.name}}}}}"
        if fragment.name not in PLACEHOLDERS:
            if fragment.is_password:
                raise StatementInvalid(
                    f"the unknown placeholder {placeholder_text} would be used as a literal password: "
                    f"use {{{{password}}}}"
                )
            return placeholder_text  # such as an array literal
        if fragment.name not in values:
            raise StatementInvalid(f"{placeholder_text} is not available in this type of statement")
        if (
            verifier
            and fragment.name == "password"
            and (fragment.is_role_password or _USER_COMMAND.match(self.command))
        ):
            return self._escape(verifier, fragment)
        return self._escape(values[fragment.name], fragment)

    def _escape(self, value: str, placeholder: Placeholder) -> str:
        if placeholder.quote == "$":
            return value
        if placeholder.has_backslash_escapes:
            value = value.replace("\\", "\\\\")
        if placeholder.quote:
            return value.replace(placeholder.quote, placeholder.quote * 2)
        return value if _UNQUOTED_IDENTIFIER.fullmatch(value) else quote_sql(value, self.dialect.identifier_quote)


def _flatten(fragments: Sequence[Fragment]) -> Iterator[str | Placeholder]:
    for fragment in fragments:
        if isinstance(fragment, DollarQuoted):
            yield from (fragment.tag, *_flatten(fragment.fragments), fragment.tag)
        else:
            yield fragment


def quote_sql(value: str, quote: str) -> str:
    """Quote an identifier or, for PostgreSQL, a string."""
    return quote + value.replace(quote, quote * 2) + quote


def parse_statements(texts: Sequence[str], dialect: Dialect) -> tuple[Statement, ...]:
    """Parse the value of a statements field. Raises StatementInvalid."""
    if len(texts) + sum(map(len, texts)) > CHARACTERS_MAX:
        raise StatementInvalid(f"statements must have at most {CHARACTERS_MAX} characters")
    statements = _parse(tuple(texts), dialect)
    if len(statements) > STATEMENTS_MAX:
        raise StatementInvalid(f"at most {STATEMENTS_MAX} statements are allowed")
    return statements


@memoize
def _parse(texts: tuple[str, ...], dialect: Dialect) -> tuple[Statement, ...]:
    return tuple(
        Statement(dialect, "".join(f"{word} " for word in re.findall(r"\w+", head.upper())[:3]), fragments)
        for text in texts
        for sql in _decode(text)
        for head, fragments in split_statements(sql, dialect)
    )


def _decode(text: str) -> list[str]:
    """Decode a field value: one SQL string or a JSON array of strings, either optionally in base64."""
    try:
        decoded_text = decode_base64(text.strip()).decode()
    except Base64Invalid, UnicodeDecodeError:
        decoded_text = text
    if decoded_text.lstrip().startswith("["):
        with suppress(msgspec.DecodeError, RecursionError):
            return msgspec.json.decode(decoded_text, type=list[str])
    return [decoded_text]


class StatementsField(Field):
    """A field of SQL statements: one string, or an array of strings."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "array", "items": {"type": "string"}}

    def coerce(self, value: Any) -> Any:
        """Convert the value to a list of strings, without splitting at commas."""
        if isinstance(value, (list, tuple)):
            return [str(Text.coerce(_TEXT, item)) for item in value]
        if isinstance(value, str):
            return [value] if value.strip() else []
        raise FieldInvalid("expected statements as a string or an array of strings")

    def split_items(self, value: Any) -> list[str]:
        """Return the decoded statements, without their semicolons."""
        texts = (sql for text in self.coerce(value) for sql in _decode(text))
        return [statement for sql in texts for statement in map(str.strip, _split_in_any_dialect(sql)) if statement]

    def estimate_splits(self, text: str) -> int:
        """Count the semicolons too, after decoding."""
        texts = _decode(text)
        return _SPLITS_PER_DECODING * len(texts) + text.count(",") + "".join(texts).count(";")


def _split_in_any_dialect(sql: str) -> list[str]:
    """Split at each semicolon that may end a statement. A policy is checked before the database is known."""
    if sql.startswith('["') or sql.endswith('"]'):  # a policy's glob for a JSON array
        return re.split(r'"\s*+,\s*+"?|;', sql.strip('[]"'))
    if len(sql) > CHARACTERS_MAX or _DIALECT_SYNTAX.search(sql):
        return sql.split(";")
    return _PORTABLE_STATEMENT.findall(sql)


_TEXT: Final = Text()
_DIALECT_SYNTAX: Final = re.compile(r"[\\$`#\[]|--|/\*")
"""Matches the escapes, quotes and comments after which databases disagree on what is quoted."""
_PORTABLE_STATEMENT: Final = re.compile(r"""(?:[^;'"]++|'[^']*+'|"[^"]*+"|['"])+""")
_SPLITS_PER_DECODING: Final = 8
"""Decoding a string takes as long as checking this many items."""
