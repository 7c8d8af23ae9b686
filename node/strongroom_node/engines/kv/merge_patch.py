"""JSON merge patch that preserves the numeric precision of untouched values.

Source: RFC 7386 §2.
"""

from typing import Any

import msgspec

from strongroom_node.engines.kv.body import DEPTH_MAX
from strongroom_node.sdk.errors import BadRequest

_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(float_hook=lambda digits: msgspec.Raw(digits.encode())).decode


def merge_patch(target: bytes, patch: bytes) -> bytes:
    """Apply a patch to a target; both are JSON values. Raises BadRequest if the patch nests too deeply.

    Each value is decoded once and the result is encoded once, because this work blocks the event loop.
    """
    return _encode(_merge_values(_decode(target), _decode(patch), 0))


def _merge_values(target: Any, patch: Any, depth: int) -> Any:
    if not isinstance(patch, dict):
        return patch
    if depth > DEPTH_MAX:
        raise BadRequest(f"the patch is nested more than {DEPTH_MAX} levels deep")
    members = target if isinstance(target, dict) else {}
    for name, change in patch.items():
        if change is None:
            members.pop(name, None)
        else:
            members[name] = _merge_values(members.get(name), change, depth + 1)
    return members
