"""Log commands: versioned msgpack with everything needed to apply them, and nothing that varies between nodes.

A write command is `[1, [key, payload, key, payload, ...]]`. A payload is a record's flags and body, without the
record's log index. A nil payload deletes the key. One command can hold several transactions, in order.
"""

from collections.abc import Iterable
from typing import Final

import msgpack

from strongroom_cluster.errors import CommandInvalid
from strongroom_storage.log import Operation

VERSION_WRITE: Final = 1

# Larger than a full batch plus the largest transaction. A longer command is rejected before parsing.
COMMAND_BYTES_MAX: Final = 32 << 20

_PAYLOAD_TYPES: Final = frozenset({bytes, type(None)})

_pack = msgpack.Packer(use_bin_type=True).pack


def encode_write(operations: Iterable[Operation]) -> bytes:
    """Encode a command that performs the operations in order."""
    keys_and_payloads: list[bytes | None] = []
    for operation in operations:
        keys_and_payloads += operation
    packed: bytes = _pack((VERSION_WRITE, keys_and_payloads))
    return packed


def decode_write(command: bytes) -> list[bytes | None]:
    """Decode a write command into alternating keys and payloads. Raises CommandInvalid if it is malformed."""
    if len(command) > COMMAND_BYTES_MAX:
        raise CommandInvalid("a command is too large")
    try:
        decoded = msgpack.unpackb(command, raw=False)
    except (ValueError, TypeError, msgpack.exceptions.UnpackException) as error:
        raise CommandInvalid("a command is not valid msgpack") from error
    match decoded:
        case [version, list(keys_and_payloads)] if (
            version == VERSION_WRITE and len(keys_and_payloads) % 2 == 0 and _are_operations_valid(keys_and_payloads)
        ):
            return keys_and_payloads
        case [int(version), *_] if version != VERSION_WRITE:
            raise CommandInvalid(f"a command has version {version}; this release supports {VERSION_WRITE}")
        case _:
            raise CommandInvalid("a command is malformed")


def _are_operations_valid(keys_and_payloads: list[object]) -> bool:
    """Return whether all keys are non-empty bytes without a leading NUL, and payloads non-empty bytes or nil."""
    keys, payloads = keys_and_payloads[::2], keys_and_payloads[1::2]
    if not keys:
        return True
    has_valid_types = set(map(type, keys)) == {bytes} and _PAYLOAD_TYPES.issuperset(map(type, payloads))
    return has_valid_types and min(keys) >= b"\x01" and b"" not in payloads  # type: ignore[type-var, operator]  # all bytes
