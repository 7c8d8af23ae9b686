"""Strict decoding of users' files as UTF-8. Errors name the cause and the remedy, and quote nothing from the file."""

import re


def decode_document(content: bytes, name: str) -> str:
    """Decode a policy, configuration or token, with or without a byte-order mark. Raises ValueError."""
    if b"\0" in content:  # UTF-16 without a byte-order mark is often valid UTF-8
        raise ValueError(_describe_encoding(content, content.index(b"\0"), name))
    text = decode_value(content, name).removeprefix("\ufeff")
    if lone_cr := re.search(r"\r[^\r\n]", text):  # a comment would swallow the lines after it
        line = text.count("\n", 0, lone_cr.start()) + 1
        raise ValueError(f"{name} has a CR without LF in line {line}; save it with LF or CRLF line endings")
    if text.endswith("\x1a"):  # it would become part of the last value
        raise ValueError(f"{name} ends with Ctrl+Z, the end-of-file mark of DOS; remove that character")
    return text


def decode_value(content: bytes, name: str) -> str:
    """Decode a value that must stay byte-exact. Raises ValueError."""
    try:
        return content.decode()
    except UnicodeDecodeError as error:
        raise ValueError(_describe_encoding(content, error.start, name)) from None


def _describe_encoding(content: bytes, offset: int, name: str) -> str:
    line = content.count(b"\n", 0, offset) + 1
    cause = "it has NUL bytes, like UTF-16 or binary data" if b"\0" in content else f"line {line} has another encoding"
    return f"{name} is not UTF-8: {cause}; save it as UTF-8"
