"""Format versions, which determine what nodes of different releases can exchange. This module does no I/O.

During a rolling upgrade, a cluster has members of two versions. Each side lists its formats in the connection
handshake, so that the other sends nothing newer. The log and the store use `Members.format`, which an operator
raises once all members can read a later one. docs/design/consensus.md#versions explains how to extend a format.
"""

from collections.abc import Callable
from typing import Final

import msgspec

# The format of the first release, and of stored data that names no format.
OLDEST_FORMAT: Final = 1
# The latest format that this version reads. Increment it once per release, with the first change that may be used only
# when all members can read it.
LATEST_FORMAT: Final = 8
# The only release that a running cluster mixes with and rolls back to, and its latest format. No cluster of this
# version writes in a lower one, so a check for that format or a lower one is always true.
PREVIOUS_RELEASE: Final = "0.10.0"
PREVIOUS_FORMAT: Final = 8
# What to do about members of an earlier release. A leader of this version raises the format, which closes the way back.
OLDER_RELEASE_REMEDY: Final = (
    f"Run {PREVIOUS_RELEASE} on all nodes first, or stop all nodes and start them with this version."
    " This node can go back to its former release, unless a node of this version has been active."
)


class WireMessage(msgspec.Struct, frozen=True, array_like=True):
    """A message between nodes, `[code, field, ...]`. `tag` is the code, which never changes once released.

    New fields go last and have a default. A node ignores unknown fields and unknown messages.
    """


class _Head(msgspec.Struct, array_like=True):
    """The first element of any message, which is the code of its type."""

    code: int


_decode_head: Final = msgspec.msgpack.Decoder(_Head).decode


def find_latest_format(is_readable: Callable[[int], bool]) -> int:
    """Return the latest format that passes a check."""
    return max(filter(is_readable, range(OLDEST_FORMAT, LATEST_FORMAT + 1)), default=OLDEST_FORMAT)


def build_alpn_protocols(name: str) -> dict[str, int]:
    """Return the protocol names to offer in a handshake, latest first, each mapped to its format."""
    return {f"{name}/{number}": number for number in range(LATEST_FORMAT, PREVIOUS_FORMAT - 1, -1)}


def is_from_newer_version(body: bytes | memoryview, codes: frozenset[int]) -> bool:
    """Return whether undecodable bytes are a message of a type that only later versions know."""
    try:
        return _decode_head(body).code not in codes
    except msgspec.MsgspecError, UnicodeDecodeError:
        return False
