"""The lexer for HCL 1 and its JSON form.

The grammar is that of the original HCL 1 scanner, and so are the error messages, because clients match them. Each
character is examined a bounded number of times. One pattern matches the common tokens with their leading whitespace;
everything else, including errors, takes a slower path.
"""

import re
from typing import Final, Literal

from strongroom_node.hcl.hints import find_syntax_hint
from strongroom_node.hcl.quoted import EscapeInvalid, decode_heredoc, decode_json_string, decode_string
from strongroom_node.hcl.tree import HCLError, Limits, Source

TokenType = Literal[
    "EOF", "IDENT", "NUMBER", "FLOAT", "BOOL", "NULL", "STRING", "HEREDOC",
    "LBRACK", "RBRACK", "LBRACE", "RBRACE", "COMMA", "ASSIGN", "COLON", "PERIOD", "ADD", "SUB",
]  # fmt: skip

_SYMBOLS: Final[dict[str, TokenType]] = {
    "[": "LBRACK", "]": "RBRACK", "{": "LBRACE", "}": "RBRACE", ",": "COMMA", "=": "ASSIGN",
    ".": "PERIOD", "+": "ADD", "-": "SUB",
}  # fmt: skip
_JSON_SYMBOLS: Final[dict[str, TokenType]] = {
    "[": "LBRACK", "]": "RBRACK", "{": "LBRACE", "}": "RBRACE", ",": "COMMA", ":": "COLON",
}  # fmt: skip
_BOOLS: Final = {"true": True, "false": False}

_COMMON_TOKEN = re.compile(
    r'[ \t\r\n]*+(?:([\[\]{},=])|"([^"\\$\n]*+)"|([^\W\d][\w\-.]*+)|([1-9][0-9]{0,17}+)(?![0-9.eE]))'
)
_JSON_COMMON_TOKEN = re.compile(r'[ \t\r\n]*+(?:([\[\]{},:])|"([^"\\\x00-\x1f]*+)")')
_SYMBOL_GROUP = 1
_PLAIN_STRING_GROUP = 2
_WORD_GROUP = 3

_BLANK = re.compile(r"(?:[ \t\r\n]++|(?:#|//)[^\n]*+){0,1000}+")
"""Whitespace and line comments. The pattern repeats at most 1,000 times, because matching holds the GIL."""
_JSON_BLANK = re.compile(r"[ \t\r\n]*+")
_NUMBER = re.compile(r"-?(?:0[xX][0-9a-fA-F]+|[0-9]+(\.[0-9]*)?([eE][+-]?[0-9]+)?|\.[0-9]+([eE][+-]?[0-9]+)?)")
_PLAIN_STRING_CHARACTERS = re.compile(r'[^"\\${}\n]+')
_HEREDOC_HEAD = re.compile(r"<<(-?)(\w*)")
_JSON_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_JSON_STRING = re.compile(r'"([^"\\\x00-\x1f]*+(?:\\.[^"\\\x00-\x1f]*+)*+)"')
_JSON_WORD = re.compile(r"true|false|null")

_DIGITS_MAX: Final = 64
"""Maximum length of a number. No setting needs more, and converting digits takes superlinear time."""


class Lexer:
    """A token stream: `next` returns a token's type, `value` holds its value, and `offset` and `end` its offsets.

    At the end of the input, `next` keeps returning EOF, one column further each time, like the original scanner.
    """

    __slots__ = (
        "_eof_columns",
        "_is_json",
        "_kind",
        "_match",
        "_symbols",
        "_text",
        "_tokens_left",
        "end",
        "has_secrets",
        "offset",
        "source",
        "value",
    )  # fmt: skip

    def __init__(self, text: str, limits: Limits, *, is_json: bool = False, has_secrets: bool = False) -> None:
        self.has_secrets = has_secrets
        self._is_json = is_json
        normalized_text = text.removeprefix("\ufeff").replace("\r\n", "\n")
        if "\r" in normalized_text and "\n" not in normalized_text:
            # Convert CR line endings, because a line comment would otherwise extend to the end of the input.
            normalized_text = normalized_text.replace("\r", "\n")
        self.source = Source(normalized_text)
        self._text = self.source.text
        self.offset = self.end = 0
        self.value: str | int | float | bool | None = None
        if len(text) > limits.size_max:
            raise self.build_error(f"text is longer than {limits.size_max} characters")
        self._eof_columns = 0
        self._tokens_left = limits.tokens_max
        self._symbols = _JSON_SYMBOLS if is_json else _SYMBOLS
        self._match = (_JSON_COMMON_TOKEN if is_json else _COMMON_TOKEN).match
        self._kind: TokenType = "EOF"

    def next(self) -> TokenType:
        """Advance to the next token, skipping comments, and return its type."""
        match = self._match(self._text, self.end)
        if match is None:
            return self._scan_slow_path()
        group = match.lastindex or 0
        word = match[group]
        self.end = end = match.end()
        self._tokens_left -= 1
        if group == _SYMBOL_GROUP:
            self.offset = end - 1
            kind = self._symbols[word]
        elif group == _PLAIN_STRING_GROUP:
            self.offset = end - len(word) - 2
            self.value = word
            kind = "STRING"
        elif group == _WORD_GROUP:
            self.offset = end - len(word)
            self.value = _BOOLS.get(word, word)
            kind = "IDENT" if self.value is word else "BOOL"
        else:
            self.offset = end - len(word)
            self.value = int(word)
            kind = "NUMBER"
        if self._tokens_left < 0:
            raise self.build_error("too many tokens")
        self._kind = kind
        return kind

    def build_error(self, reason: str, offset: int | None = None) -> HCLError:
        """Create an error at the current token, or at the `offset`."""
        return HCLError(self.source.position(self.offset if offset is None else offset), reason)

    def build_unexpected_token_error(self, reason: str) -> HCLError:
        """Create an error for an illegal or unexpected token, with a hint about the likely cause."""
        hint = find_syntax_hint(self._text, self.offset, is_json=self._is_json, has_secrets=self.has_secrets)
        return HCLError(self.source.position(self.offset), reason, hint)

    def _scan_slow_path(self) -> TokenType:
        """Scan a token that the fast pattern did not match."""
        text, previous_end = self._text, self.end
        self._skip_blank()
        self.offset = offset = self.end
        if offset >= len(text):
            if previous_end == offset and self._kind in ("IDENT", "NUMBER", "FLOAT", "BOOL"):
                self._eof_columns = 1  # the original scanner counts the character that terminates such a token
            self._kind = "EOF"
            self.offset = offset + self._eof_columns
            self._eof_columns += 1
            return "EOF"
        if self._match(text, offset) is not None:
            return self.next()
        self._tokens_left -= 1
        if self._tokens_left < 0:
            raise self.build_error("too many tokens")
        self._kind = self._scan_json_token() if self._is_json else self._scan_hcl_token()
        return self._kind

    def _skip_blank(self) -> None:
        text, blank_pattern = self._text, _JSON_BLANK if self._is_json else _BLANK
        while True:
            match = blank_pattern.match(text, self.end)
            if match is not None and match.end() > self.end:
                self.end = match.end()
            elif not self._is_json and text.startswith("/*", self.end):
                end = text.find("*/", self.end + 2)
                if end < 0:
                    raise self.build_error("comment not terminated", self.end)
                self.end = end + 2
            else:
                return

    def _accept_token(self, kind: TokenType, value: str | float | bool | None, end: int) -> TokenType:
        self.value, self.end = value, end
        return kind

    def _scan_hcl_token(self) -> TokenType:
        text, offset = self._text, self.offset
        char = text[offset]
        if char == '"':
            return self._scan_string()
        if char == "<":
            return self._scan_heredoc()
        if match := _NUMBER.match(text, offset):
            is_float = bool(match[1] or match[2] or match[0].lstrip("-").startswith("."))
            return self._accept_number(match[0], is_float, match.end())
        return self._scan_symbol()

    def _scan_symbol(self) -> TokenType:
        char = self._text[self.offset]
        if char not in self._symbols:
            reasons = {"/": "expected '/' for comment", "\0": "unexpected null character (0x00)"}
            raise self.build_unexpected_token_error(reasons.get(char, "illegal char"))
        return self._accept_token(self._symbols[char], None, self.offset + 1)

    def _accept_number(self, text: str, is_float: bool, end: int) -> TokenType:
        if len(text) > _DIGITS_MAX:
            raise self.build_error("number has too many digits")
        if is_float:
            return self._accept_token("FLOAT", float(text), end)
        digits = text.lstrip("-").lower()
        base = 16 if digits.startswith("0x") else 8 if len(digits) > 1 and digits.startswith("0") else 10
        try:
            value = int(digits, base)
        except ValueError:
            raise self.build_error("illegal octal number") from None
        value = -value if text.startswith("-") else value
        if not -(1 << 63) <= value < 1 << 63:
            raise self.build_error("number is out of range")
        return self._accept_token("NUMBER", value, end)

    def _scan_string(self) -> TokenType:
        """Scan a string that contains escapes or `${...}`."""
        end = self._find_string_end()
        try:
            value = decode_string(self._text[self.offset + 1 : end - 1])
        except EscapeInvalid as error:
            raise self.build_error(str(error), self.offset + 1 + error.offset) from None
        except ValueError as error:
            raise self.build_error(str(error)) from None
        return self._accept_token("STRING", value, end)

    def _find_string_end(self) -> int:
        """Return the offset after the closing quote. Quotes and newlines inside `${...}` do not close the string."""
        text = self._text
        offset = self.offset + 1
        brace_depth = 0
        while True:
            if match := _PLAIN_STRING_CHARACTERS.match(text, offset):
                offset = match.end()
            char = text[offset : offset + 1]
            if char == "" or (char == "\n" and brace_depth == 0):
                raise self.build_error("literal not terminated", offset)
            offset += 1
            if char == '"' and brace_depth == 0:
                return offset
            if char == "\\":
                offset += 1
            elif char == "$" and brace_depth == 0 and text.startswith("{", offset):
                brace_depth, offset = 1, offset + 1
            elif char == "{" and brace_depth > 0:
                brace_depth += 1
            elif char == "}" and brace_depth > 0:
                brace_depth -= 1

    def _scan_heredoc(self) -> TokenType:
        text = self._text
        head = _HEREDOC_HEAD.match(text, self.offset)
        if head is None:
            raise self.build_error("heredoc expected second '<', didn't see it")
        if text[head.end() : head.end() + 1] == "":
            raise self.build_error("heredoc not terminated")
        if text[head.end()] != "\n":
            raise self.build_error("invalid characters in heredoc anchor")
        if not head[2]:
            raise self.build_error("zero-length heredoc anchor")
        start = offset = head.end() + 1
        while True:
            newline = text.find("\n", offset)
            end = len(text) if newline < 0 else newline
            if text[offset:end].strip(" \t\r\v\f") == head[2] and text[offset:end].rstrip("\r").endswith(head[2]):
                break
            if newline < 0:
                raise self.build_error("heredoc not terminated")
            offset = newline + 1
        value = decode_heredoc(text[start:offset], text[offset:end].rstrip("\r").removesuffix(head[2]), head[1] == "-")
        return self._accept_token("HEREDOC", value, end)

    def _scan_json_token(self) -> TokenType:
        text, offset = self._text, self.offset
        if text[offset] == '"':
            match = _JSON_STRING.match(text, offset)
            if match is None:
                raise self.build_error("literal not terminated")
            try:
                value = decode_json_string(match[1])
            except ValueError as error:
                raise self.build_error(str(error)) from None
            return self._accept_token("STRING", value, match.end())
        if match := _JSON_NUMBER.match(text, offset):
            return self._accept_number(match[0], bool(match[1] or match[2]), match.end())
        if match := _JSON_WORD.match(text, offset):
            if match[0] == "null":
                return self._accept_token("NULL", None, match.end())
            return self._accept_token("BOOL", match[0] == "true", match.end())
        return self._scan_symbol()
