"""Go's notation for strings and numbers, as its package `strconv` reads and writes it."""

import math
import re
from typing import Final

from strongroom_node.gotemplate.limits import replace_matches
from strongroom_node.gotemplate.values import INT_MIN, UINT_MAX, from_bytes, is_invalid_byte, to_bytes

_CHARACTERS_BY_LETTER: Final = dict(zip("abfnrtv\\", "\a\b\f\n\r\t\v\\", strict=True))
_ESCAPES_BY_CHARACTER: Final = {character: f"\\{letter}" for letter, character in _CHARACTERS_BY_LETTER.items()}
_ESCAPE: Final = re.compile(r"\\(x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-3][0-7]{2}|.?)", re.DOTALL)
_MAY_NEED_ESCAPING: Final = re.compile(r"[^ !#-&(-\[\]-~]")


def unquote(literal: str) -> str:
    """Return the value of a string literal in any kind of quotes. Raises ValueError."""
    quote_character, body = literal[0], literal[1:-1]
    if quote_character == "`":
        return body.replace("\r", "")

    def unescape(escape: re.Match[str]) -> str:
        code = escape[1]
        if len(code) <= 1:
            if code != quote_character and code not in _CHARACTERS_BY_LETTER:
                raise ValueError("invalid syntax")
            return _CHARACTERS_BY_LETTER.get(code, quote_character)
        number = int(code, 8) if code[0].isdigit() else int(code[1:], 16)
        if code[0] not in "uU":
            return from_bytes(bytes([number]))
        if number > 0x10FFFF or 0xD800 <= number <= 0xDFFF:
            raise ValueError("invalid syntax")
        return chr(number)

    return from_bytes(to_bytes(_ESCAPE.sub(unescape, body)))  # joins escaped bytes that form one character


def quote(text: str, quote_character: str = '"', *, ascii_only: bool = False) -> str:
    """Return the string literal for a text, as `%q` prints it."""

    def escape(match: re.Match[str]) -> str:
        character, code = match[0], ord(match[0])
        if character in "'\"":
            return f"\\{quote_character}" if character == quote_character else character
        if character in _ESCAPES_BY_CHARACTER:
            return _ESCAPES_BY_CHARACTER[character]
        if code < 0x80 or is_invalid_byte(character):
            return f"\\x{code & 0xFF:02x}"
        if character.isprintable() and not ascii_only:
            return character
        return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"

    return quote_character + replace_matches(_MAY_NEED_ESCAPING, escape, text) + quote_character


def parse_character(literal: str) -> int:
    """Return the code point of a character constant such as `'a'`. Raises ValueError."""
    text = unquote(literal)
    if len(text) != 1:
        raise ValueError(f"malformed character constant: {literal}")
    return ord(text) & 0xFF if is_invalid_byte(text) else ord(text)


def parse_integer(text: str) -> int:
    """Parse an integer whose prefix gives its base; a leading 0 means octal. Raises ValueError."""
    if not text.isascii() or text != text.strip() or len(text) > 256:
        raise ValueError("invalid syntax")
    return int(text, 8 if re.match(r"[+-]?0[0-9_]", text) else 0)


def parse_number(literal: str) -> int | float | complex:
    """Return the value of a number literal. Raises ValueError."""
    is_hexadecimal = "x" in literal.lower()
    number: int | float | complex
    try:
        if literal.endswith("i"):
            return complex(literal[:-1] + "j") if literal[-2].isdigit() else complex("")
        if is_hexadecimal and "p" in literal.lower():
            number = float.fromhex(literal)
        elif not is_hexadecimal and re.search("[.eE]", literal):
            number = float(literal)
        else:
            number = parse_integer(literal)
    except ValueError, OverflowError:
        number = math.inf
    if isinstance(number, float) and math.isinf(number) and not literal.lstrip("+-").isdigit():
        raise ValueError(f"illegal number syntax: {quote(literal)}")
    if number == math.inf or (isinstance(number, int) and not INT_MIN <= number <= UINT_MAX):
        raise ValueError(f"integer overflow: {quote(literal)}")
    return number


def split_digits(number: float) -> tuple[str, int]:
    """Return the fewest significant digits that round-trip a finite float, and its exponent in scientific notation."""
    mantissa, _, exponent = repr(abs(number)).partition("e")
    integer_part, _, fraction = mantissa.partition(".")
    digits = (integer_part + fraction).lstrip("0")
    if not digits:
        return "0", 0
    return digits.rstrip("0"), int(exponent or 0) + len(digits) - len(fraction) - 1


def format_float(number: float, fixed_point_exponents: range = range(-4, 6)) -> str:
    """Format a finite float with the fewest digits that round-trip.

    Use scientific notation unless the decimal exponent is in `fixed_point_exponents`.
    """
    digits, exponent = split_digits(number)
    sign = "-" if math.copysign(1, number) < 0 else ""
    if exponent not in fixed_point_exponents:
        return f"{sign}{digits[0]}.{digits[1:]}".rstrip(".") + f"e{exponent:+03d}"
    if exponent < 0:
        return f"{sign}0.{'0' * (-exponent - 1)}{digits}"
    return f"{sign}{digits[: exponent + 1].ljust(exponent + 1, '0')}.{digits[exponent + 1 :]}".rstrip(".")
