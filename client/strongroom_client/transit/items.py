"""The validation of an application's values, and their division into batches. No I/O."""

import re
from binascii import b2a_base64
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterable
from typing import Any, Final

from strongroom_client.errors import ContentInvalid

BATCH_ITEMS_MAX: Final = 200
"""An item has four JSON strings, and OpenBao accepts 1,000 in a request by default."""

BATCH_BYTES_MAX: Final = 512 * 1024
"""In base64, that stays below nginx's default limit of 1 MiB for a body. A larger value is sent alone."""

_KEY_NAME: Final = re.compile(r"\w([\w.-]{0,254}\w)?", re.ASCII)
_VERSION_PREFIX: Final = re.compile(r"vault:v([1-9][0-9]{0,8}):")

type Item = tuple[Any, bytes, int]
"""The bytes or the ciphertext, the associated data, and the key version that is needed, or 0 for the latest."""

type Source[T] = Iterable[T] | AsyncIterable[T]


def check_key_name(name: str) -> None:
    """Raise ContentInvalid unless the name is one path segment. It often holds a tenant's ID from a request."""
    if not _KEY_NAME.fullmatch(name):
        raise ContentInvalid("a key name has up to 256 letters, digits and _, with - and . in the middle")


def parse_plaintext(pair: tuple[bytes, bytes]) -> Item:
    """Validate a plaintext and its associated data. Raises ContentInvalid."""
    plaintext, associated_data = _split_pair(pair)
    return _copy_bytes(plaintext), associated_data, 0


def parse_ciphertext(pair: tuple[str, bytes]) -> Item:
    """Validate a ciphertext and its associated data. Raises ContentInvalid."""
    ciphertext, associated_data = _split_pair(pair)
    if not (isinstance(ciphertext, str) and ciphertext.isascii() and (prefix := _VERSION_PREFIX.match(ciphertext))):
        raise ContentInvalid("the value is not a transit ciphertext, which is a str that starts like vault:v1:")
    return ciphertext, associated_data, int(prefix[1])


def parse_index_input(version: int, value: bytes) -> Item:
    """Validate a value to index. Raises ContentInvalid."""
    if type(version) is not int or version < 1:  # the server takes 0 for the latest, which a rotation changes
        raise ContentInvalid("the version of an index must be an int of at least 1")
    return _copy_bytes(value), b"", version


def _split_pair(pair: Any) -> tuple[object, bytes]:
    try:
        value, associated_data = pair
    except TypeError, ValueError:
        raise ContentInvalid("an item must be a pair of a value and its associated data") from None
    return value, _copy_bytes(associated_data)


def _copy_bytes(value: Any) -> bytes:
    """Copy a mutable buffer, which the caller may fill again before its batch is sent."""
    if type(value) is bytes:
        return value
    try:
        return bytes(memoryview(value))
    except TypeError:
        raise ContentInvalid(f"values and associated data must be bytes, not {type(value).__name__}") from None


def encode_base64(value: bytes) -> str:
    """Encode bytes as transit does."""
    return b2a_base64(value, newline=False).decode()


async def iter_batches[T](source: Source[T], parse: Callable[[T], Item]) -> AsyncGenerator[list[Item]]:
    """Yield the parsed items in batches. An error of an item or of the source is raised after all earlier items."""
    batch: list[Item] = []
    batch_bytes = 0
    try:
        async for value in source if isinstance(source, AsyncIterable) else _iter_async(source):
            item = parse(value)
            item_bytes = len(item[0]) + len(item[1])
            if len(batch) == BATCH_ITEMS_MAX or (batch and batch_bytes + item_bytes > BATCH_BYTES_MAX):
                yield batch
                batch = []
                batch_bytes = 0
            batch.append(item)
            batch_bytes += item_bytes
    except Exception:
        if batch:
            yield batch
        raise
    if batch:
        yield batch


async def _iter_async[T](values: Iterable[T]) -> AsyncGenerator[T]:
    for value in values:
        yield value
