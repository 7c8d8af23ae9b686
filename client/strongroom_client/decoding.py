"""Strict decoding of users' files: no byte is replaced, and errors name the line."""

import codecs
from typing import Final

_BOMS: Final = (
    (codecs.BOM_UTF8, "UTF-8"),
    (codecs.BOM_UTF32_LE, "UTF-32"),  # before UTF-16, whose BOM is a prefix of this one
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
)


def detect_bom(content: bytes) -> str:
    """Return the encoding indicated by a leading byte-order mark, or an empty string without one."""
    return next((name for bom, name in _BOMS if content.startswith(bom)), "")


def decode_document(content: bytes, name: str) -> str:
    """Decode a policy, JSON or PEM document in the encoding of its byte-order mark, or else as UTF-8.

    Raises ValueError with the file, the line and the cause.
    """
    encoding = detect_bom(content)
    try:
        text = content.decode("utf-8-sig" if encoding == "UTF-8" else encoding or "utf-8")
    except UnicodeDecodeError as error:
        raise ValueError(_describe_decode_error(error, name, encoding or "UTF-8")) from error
    if "\r" in text and "\n" not in text:
        text = text.replace("\r", "\n")  # otherwise a comment on the first line would swallow the rest
    if "\x00" in text:
        line = text.count("\n", 0, text.index("\x00")) + 1
        raise ValueError(f"{name} is not UTF-8 text: line {line} contains a NUL byte")
    return text


def decode_value(content: bytes, name: str) -> str:
    """Decode a value that must stay byte-exact, which only UTF-8 allows. Raises ValueError like `decode_document`."""
    try:
        return content.decode("utf-8")
    except UnicodeDecodeError as error:
        encoding = detect_bom(content)
        if encoding not in {"", "UTF-8"}:
            raise ValueError(f"{name} is {encoding}, not UTF-8") from error
        raise ValueError(_describe_decode_error(error, name, "UTF-8")) from error


def _describe_decode_error(error: UnicodeDecodeError, name: str, encoding: str) -> str:
    line = error.object.count(b"\n", 0, error.start) + 1
    return f"{name} is not {encoding}: line {line} has the byte 0x{error.object[error.start]:02x}"
