r"""Overwrite secrets in a stream with asterisks, also where they are JSON-escaped or URL-encoded. No I/O.

The output has the length of the input, so `Content-Length` stays right. It does not depend on how the stream is split.
A secret is UTF-8 without a line end.

Encoders disagree on what to escape: PHP's JSON has `\/`, .NET's has `\u002B`, and Python's `quote` leaves a slash. So
a pattern accepts every spelling of each character but letters and digits. It is slower than `bytes.find`, and is used
only on data that has the secret's longest run of letters and digits.
"""

import json
import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Final

ESCAPE_BYTES_MAX: Final = 6
"""The longest spelling of one byte, as in `\\u002B`."""
PATTERNS_MAX: Final = 64
"""Cached patterns. Only a key that an API echoes needs one, and the longest key's takes about 150 KiB."""

_ALPHANUMERIC_RUN: Final = re.compile(rb"[A-Za-z0-9]+")


def mask_secrets(data: bytes, secrets: Sequence[bytes]) -> bytes:
    """Return complete data with every occurrence of a secret overwritten."""
    return _overwrite_occurrences(data, data, secrets)


class StreamMasker:
    """Masks one stream. It delays the last bytes of an incomplete line, because they could be the start of a secret.

    It delays them whatever they are. Otherwise a caller who makes the API echo a guess would see from the split whether
    the guess starts the key, and could work out the key one character at a time.
    """

    def __init__(self, secrets: Sequence[bytes]) -> None:
        self._secrets = secrets
        self._delay_bytes_max = max(map(_compute_escaped_length_max, secrets), default=1) - 1
        self._delayed = b""
        self._delayed_output = b""
        """`_delayed` with its asterisks so far: the end of one occurrence can be the start of the next."""

    def mask_chunk(self, chunk: bytes) -> memoryview:
        """Return the bytes that can be sent after a chunk has arrived.

        The chunk is copied only once. A second copy made 256 KiB take 350 microseconds instead of 40.
        """
        data = self._delayed + chunk
        output = data if self._delayed_output == self._delayed else self._delayed_output + chunk
        output = _overwrite_occurrences(data, output, self._secrets)
        split = max(len(data) - self._delay_bytes_max, 0)
        split = max(split, data.rfind(b"\n", split) + 1, data.rfind(b"\r", split) + 1)
        self._delayed = data[split:]
        self._delayed_output = output[split:]
        return memoryview(output)[:split]

    def finish(self) -> bytes:
        """Return the delayed bytes of a complete stream. Those of a truncated one may be most of a secret."""
        return self._delayed_output


def _compute_escaped_length_max(secret: bytes) -> int:
    return len(secret) + (ESCAPE_BYTES_MAX - 1) * len(_ALPHANUMERIC_RUN.sub(b"", secret))


def _overwrite_occurrences(data: bytes, output: bytes, secrets: Sequence[bytes]) -> bytes:
    """Return `output` with asterisks wherever `data` has a secret."""
    masked = None  # most chunks have no secret, and are not copied
    for secret in secrets:
        for start, end in _find_occurrences(data, secret):
            masked = masked or bytearray(output)
            masked[start:end] = b"*" * (end - start)
    return output if masked is None else bytes(masked)


def _find_occurrences(data: bytes, secret: bytes) -> Iterator[tuple[int, int]]:
    """Yield the start and the end of each occurrence of a secret, in any spelling. Occurrences may overlap."""
    if len(data) < len(secret) or max(_ALPHANUMERIC_RUN.findall(secret), key=len, default=b"") not in data:
        return
    pattern = _compile_pattern(secret)
    start = -1
    while match := pattern.search(data, start + 1):
        start = match.start()
        yield match.span()


@lru_cache(PATTERNS_MAX)
def _compile_pattern(secret: bytes) -> re.Pattern[bytes]:
    """Compile a pattern for a secret in which each character is spelled the same way throughout, as encoders do.

    With a choice at every position, a secret with many backslashes would take exponential time.
    """
    group_names: dict[str, bytes] = {}
    parts = []
    for character in secret.decode():
        if character.isascii() and character.isalnum():
            parts.append(character.encode())
        elif character in group_names:
            parts.append(b"(?P=%s)" % group_names[character])
        else:
            group_names[character] = b"c%d" % ord(character)
            choices = b"|".join(map(re.escape, _list_spellings(character)))
            parts.append(b"(?P<%s>%s)" % (group_names[character], choices))
    return re.compile(b"".join(parts))


def _list_spellings(character: str) -> list[bytes]:
    """List the spellings of a character in JSON and in URLs, longest first."""
    spellings = {"\\/"} if character == "/" else {"+"} if character == " " else set()
    for text in (character, character.encode().decode("latin-1")):  # many servers read a header as Latin-1
        spellings |= {text, json.dumps(text)[1:-1]}
        code_units = text.encode("utf-16-be").hex(" ", 2).split()
        octets = text.encode().hex(" ").split()
        for convert_case in (str.lower, str.upper):
            spellings.add("".join(f"\\u{convert_case(unit)}" for unit in code_units))
            spellings.add("".join(f"%{convert_case(octet)}" for octet in octets))
    return sorted((spelling.encode() for spelling in spellings), key=len, reverse=True)
