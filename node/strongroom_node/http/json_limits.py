"""Check a JSON body against its limits before decoding it.

The checks use bulk `bytes` methods; a Python loop over the body's delimiters would take a hundred times as long. Work
that could exceed a few milliseconds is done in chunks and yields to the event loop in between.
"""

from collections.abc import Iterator
from itertools import accumulate
from typing import Final

from strongroom_node.http.settings import JSONLimits
from strongroom_node.sdk.parsing.byte_count import count_byte_up_to

ESCAPES_MAX: Final = 2_000_000
"""Limit on the escapes in one body. Decoding them is one uninterruptible call that takes up to 25 ns for each.

The largest value that can be stored, 8 MiB, has fewer even if every character is written as `\\u4e2d`.
"""
UNAUTHENTICATED_BYTES_MAX: Final = 512 << 10
UNAUTHENTICATED_DELIMITERS_MAX: Final = 25_000
"""Limit on the strings and commas in an unauthenticated body.

Together with the size limit, it ensures that the body blocks the event loop for a few milliseconds at most. The largest
known bodies, signed login requests, have about 50.
"""
UNAUTHENTICATED_LARGE_BODY_DELIMITERS_MAX: Final = 12_000
UNAUTHENTICATED_LARGE_BODY_THRESHOLD_BYTES: Final = 256 << 10
"""Size above which an unauthenticated body has the lower limit on strings and commas.

Such a body could consist of numbers with over 19 digits. Each takes 0.3 us to parse, ten times as long as a short one.
"""
UNAUTHENTICATED_CONTAINERS_MAX: Final = 300
LONG_NUMBERS_MAX: Final = 1000
"""Limit on numbers with more than about 300 digits, such as RSA moduli.

Python parses one in quadratic time, up to 0.1 ms. An unauthenticated body may not contain any.
"""

_COUNT_CHUNK_BYTES: Final = 2 << 20
_SPLIT_CHUNK_BYTES: Final = 64 << 10
_DIGITS_TO_ZEROS: Final = bytes(ord("0") if byte in b"0123456789" else 0 for byte in range(256))
_LONG_NUMBER: Final = b"0" * 320
_SAMPLE_STRIDE: Final = 31
"""Distance between the bytes that are sampled to rule out long numbers.

It is prime, because with a stride of 32 the base64 of repetitive text can have a digit at every sampled position.
"""
_LONG_NUMBER_SAMPLED: Final = b"0" * (len(_LONG_NUMBER) // _SAMPLE_STRIDE)
_NON_BRACKET_BYTES: Final = bytes(set(range(256)) - set(b"[]{}"))
_DEPTH_CHANGES: Final = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}
_MEMORY_BYTES_BY_DELIMITER: Final = {b",": 24, b":": 24, b"[": 40, b"{": 88}
"""Approximates OpenBao's estimate, so that its `max_request_json_memory` keeps its meaning: 24 bytes for a key or a
value, and 16 more for an array or 64 for an object."""
_MEMORY_BYTES_PER_QUOTE: Final = 3
"""A string costs 8 bytes more than its text. Its two quotes are already counted with the text."""


class JSONLimitExceeded(Exception):
    """A body exceeds a limit, which the message names."""


def check_json_limits(body: bytes, limits: JSONLimits) -> Iterator[None]:
    """Raise JSONLimitExceeded if a body exceeds its limits. Invalid JSON may pass. Yields between chunks.

    Delimiters are first counted even inside strings. The precise check runs only if such a count exceeds a limit.
    """
    containers = quotes = commas = escapes = long_numbers = 0
    for chunk in _split_into_chunks(body, _COUNT_CHUNK_BYTES):
        containers += count_byte_up_to(chunk, b"[", limits.depth + 1) + count_byte_up_to(chunk, b"{", limits.depth + 1)
        quotes += count_byte_up_to(chunk, b'"', 2 * limits.strings + 1)
        commas += count_byte_up_to(chunk, b",", limits.entries + 1)
        long_numbers += _count_long_numbers(chunk)
        if len(body) > ESCAPES_MAX:
            escapes += count_byte_up_to(chunk, b"\\", ESCAPES_MAX + 1)
            yield
    if escapes > ESCAPES_MAX:
        raise JSONLimitExceeded(f"more than {ESCAPES_MAX} escape sequences")
    is_within_limits = (
        containers <= limits.depth
        and (quotes <= 2 * limits.strings or not limits.strings)
        and (max(containers, commas) <= limits.entries or not limits.entries)
        and long_numbers <= LONG_NUMBERS_MAX
    )
    if not is_within_limits or limits.memory_bytes:
        yield from _check_structure(body, limits)


def _check_structure(body: bytes, limits: JSONLimits) -> Iterator[None]:
    """Check the limits precisely, ignoring characters inside strings."""
    quotes = containers = commas = depth = long_numbers = memory_bytes = 0
    is_escaped = is_in_string = False
    for raw_chunk in _split_into_chunks(body, _SPLIT_CHUNK_BYTES):
        chunk = raw_chunk[is_escaped:]
        is_escaped = bool((len(chunk) - len(chunk.rstrip(b"\\"))) % 2)
        chunk = chunk[: len(chunk) - is_escaped]
        parts = chunk.replace(b"\\\\", b"").replace(b'\\"', b"").split(b'"')
        outside_strings = b"".join(parts[is_in_string::2])
        quotes += len(parts) - 1
        is_in_string = bool(quotes % 2)
        containers += outside_strings.count(b"[") + outside_strings.count(b"{")
        commas += outside_strings.count(b",")
        long_numbers += _count_long_numbers(outside_strings)
        depths = list(
            accumulate(
                map(_DEPTH_CHANGES.__getitem__, outside_strings.translate(None, _NON_BRACKET_BYTES)), initial=depth
            )
        )
        depth = depths[-1]
        if max(depths) > limits.depth:
            raise JSONLimitExceeded(f"nested more than {limits.depth} levels deep")
        if quotes > 2 * limits.strings > 0:
            raise JSONLimitExceeded(f"more than {limits.strings} strings")
        if max(containers, commas) > limits.entries > 0:
            raise JSONLimitExceeded(f"more than {limits.entries} entries")
        if long_numbers > LONG_NUMBERS_MAX:
            raise JSONLimitExceeded(f"more than {LONG_NUMBERS_MAX} numbers with hundreds of digits")
        if limits.memory_bytes:
            memory_bytes += _estimate_memory(raw_chunk, outside_strings, len(parts) - 1)
            if memory_bytes > limits.memory_bytes:
                raise JSONLimitExceeded(f"more than {limits.memory_bytes} bytes of estimated memory")
        yield


def _estimate_memory(chunk: bytes, outside_strings: bytes, quotes: int) -> int:
    structure_bytes = sum(size * outside_strings.count(mark) for mark, size in _MEMORY_BYTES_BY_DELIMITER.items())
    return structure_bytes + len(chunk) - len(outside_strings) + _MEMORY_BYTES_PER_QUOTE * quotes


def check_unauthenticated_limits(body: bytes) -> None:
    """Raise JSONLimitExceeded unless an unauthenticated body is small. Delimiters inside strings count too."""
    count_max = UNAUTHENTICATED_CONTAINERS_MAX + 1
    if count_byte_up_to(body, b"[", count_max) + count_byte_up_to(body, b"{", count_max) >= count_max:
        raise JSONLimitExceeded(
            f"more than {UNAUTHENTICATED_CONTAINERS_MAX} objects and arrays in an unauthenticated request"
        )
    count_max = UNAUTHENTICATED_DELIMITERS_MAX + 1
    delimiters = count_byte_up_to(body, b",", count_max) + count_byte_up_to(body, b'"', 2 * count_max) // 2
    if delimiters >= count_max:
        raise JSONLimitExceeded(f"more than {UNAUTHENTICATED_DELIMITERS_MAX} entries in an unauthenticated request")
    if (
        delimiters > UNAUTHENTICATED_LARGE_BODY_DELIMITERS_MAX
        and len(body) > UNAUTHENTICATED_LARGE_BODY_THRESHOLD_BYTES
    ):
        raise JSONLimitExceeded(
            f"more than {UNAUTHENTICATED_LARGE_BODY_DELIMITERS_MAX} entries in a large unauthenticated request"
        )
    if _count_long_numbers(body):
        raise JSONLimitExceeded("a number with hundreds of digits in an unauthenticated request")


def _count_long_numbers(text: bytes) -> int:
    """Count the runs of 320 digits. Sampling every 31st byte is enough to rule them out."""
    if _LONG_NUMBER_SAMPLED not in text[::_SAMPLE_STRIDE].translate(_DIGITS_TO_ZEROS):
        return 0
    return text.translate(_DIGITS_TO_ZEROS).count(_LONG_NUMBER)


def _split_into_chunks(body: bytes, size: int) -> Iterator[bytes]:
    if len(body) <= size:
        yield body
    else:
        for offset in range(0, len(body), size):
            yield body[offset : offset + size]
