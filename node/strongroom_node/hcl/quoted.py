"""Decoding of quoted strings and heredocs."""

import json
import re
from typing import Final

_SIMPLE_ESCAPES: Final = {
    "a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "\\": "\\", '"': '"',
}  # fmt: skip
_FRAGMENT = re.compile(
    r"(?P<text>[^\\$]+)"
    r"|(?P<open>\$\{)"
    r"|(?P<dollar>\$)"
    r"|\\(?:(?P<simple>[abfnrtv\\\"])|(?P<octal>[0-7]{3})|x(?P<byte>[0-9a-fA-F]{2})"
    r"|u(?P<short>[0-9a-fA-F]{4})|U(?P<long>[0-9a-fA-F]{8}))"
)
_BRACE = re.compile(r"[{}]")


class EscapeInvalid(ValueError):
    """An invalid escape sequence. `offset` is the index of the character after the backslash."""

    def __init__(self, offset: int) -> None:
        super().__init__("illegal char escape")
        self.offset = offset


def decode_string(body: str) -> str:
    """Decode the characters between the quotes of an HCL string.

    `${...}` is kept verbatim, including escapes. Raises EscapeInvalid, or another ValueError for invalid UTF-8.
    """
    decoded = bytearray()
    offset = 0
    while offset < len(body):
        fragment = _FRAGMENT.match(body, offset)
        if fragment is None:
            raise EscapeInvalid(offset + 1)
        kind = fragment.lastgroup
        start = offset
        offset = fragment.end()
        if kind == "open":
            end = _find_interpolation_end(body, offset)
            decoded += body[fragment.start() : end].encode()
            offset = end
        elif kind in ("text", "dollar"):
            decoded += fragment[0].encode()
        elif kind == "simple":
            decoded += _SIMPLE_ESCAPES[fragment["simple"]].encode()
        elif kind == "octal":
            decoded += _encode_byte(int(fragment["octal"], 8), start)
        elif kind == "byte":
            decoded += _encode_byte(int(fragment["byte"], 16), start)
        else:
            decoded += _encode_code_point(int(fragment["short"] or fragment["long"], 16), start)
    try:
        return decoded.decode()
    except UnicodeDecodeError:
        raise ValueError("illegal UTF-8 encoding") from None


def _find_interpolation_end(body: str, offset: int) -> int:
    depth = 1
    for brace in _BRACE.finditer(body, offset):
        depth += 1 if brace[0] == "{" else -1
        if depth == 0:
            return brace.end()
    raise ValueError("literal not terminated")


def _encode_byte(number: int, start: int) -> bytes:
    if number > 0xFF:
        raise EscapeInvalid(start + 1)
    return bytes((number,))


def _encode_code_point(number: int, start: int) -> bytes:
    if number > 0x10FFFF or 0xD800 <= number <= 0xDFFF:
        raise EscapeInvalid(start + 1)
    return chr(number).encode()


def decode_json_string(body: str) -> str:
    """Decode the characters between the quotes of a JSON string. Raises ValueError for invalid escapes."""
    if "\\" not in body:
        return body
    value = json.loads(f'"{body}"')
    if not isinstance(value, str) or any(0xD800 <= ord(char) <= 0xDFFF for char in value):
        raise ValueError("illegal UTF-8 encoding")
    return value


def decode_heredoc(body: str, indent: str, is_indented: bool) -> str:
    """Return the lines of a heredoc, each with its newline.

    `indent` is the whitespace before the end marker. With `<<-` (`is_indented`), `indent` is removed from the lines if
    all of them start with it.
    """
    if not is_indented:
        return body + indent
    lines = body.split("\n")[:-1]
    if indent and all(line.startswith(indent) for line in lines):
        return "".join(line[len(indent) :] + "\n" for line in lines)
    return body
