"""Encode and decode msgpack, with size and depth limits.

Maps keep insertion order, and tuples are decoded as lists. Extension types are not supported.
"""

from typing import Any, Final

import msgpack

from strongroom_storage.entry import VALUE_BYTES_MAX
from strongroom_storage.errors import CodecInvalid, ValueTooLarge

# Deeper than any legitimate record; msgpack's own limits are 512 (unpack) and 511 (pack).
DEPTH_MAX: Final = 64


def pack(value: Any) -> bytes:
    """Encode an object. Raises ValueTooLarge beyond 1 MiB or 64 levels."""
    try:
        packed: bytes = msgpack.packb(value, use_bin_type=True)
    except ValueError as error:
        raise ValueTooLarge("the value is nested too deeply or too large to be stored") from error
    except OverflowError as error:
        raise ValueTooLarge("the value contains an integer that exceeds 64 bits") from error
    if len(packed) > VALUE_BYTES_MAX:
        raise ValueTooLarge(f"the value is larger than {VALUE_BYTES_MAX} bytes")
    if _is_deeper_than(value, DEPTH_MAX):
        raise ValueTooLarge(f"the value is nested more than {DEPTH_MAX} levels deep")
    return packed


def unpack(packed: bytes) -> Any:
    """Decode what `pack` wrote. Raises CodecInvalid."""
    if len(packed) > VALUE_BYTES_MAX:
        raise CodecInvalid("the stored value is too large")
    try:
        return msgpack.unpackb(packed, raw=False, strict_map_key=False)
    except (ValueError, TypeError, msgpack.exceptions.UnpackException) as error:
        raise CodecInvalid("the stored value is not valid msgpack") from error


def _is_deeper_than(value: Any, levels: int) -> bool:
    """Return whether containers nest deeper than `levels`.

    msgpack has already rejected values that have cycles or exceed its own limit of 511 levels.
    """
    if isinstance(value, dict):
        return levels == 0 or any(
            _is_deeper_than(item, levels - 1) for item in value.values() if isinstance(item, _CONTAINER_TYPES)
        )
    if isinstance(value, (list, tuple)):
        return levels == 0 or any(
            _is_deeper_than(item, levels - 1) for item in value if isinstance(item, _CONTAINER_TYPES)
        )
    return False


_CONTAINER_TYPES: Final = (dict, list, tuple)
