"""Preserve a caller's JSON verbatim, including numeric precision and key order."""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.byte_count import count_byte_up_to
from strongroom_node.sdk.request import Request

BODY_BYTES_MAX: Final = (1 << 20) - 64
"""Maximum size of a secret's JSON: Vault's maximum entry size (1 MiB), minus the barrier's overhead."""
DEPTH_MAX: Final = 128
"""Maximum nesting depth: far more than real secrets need, and safe for every parser that reads them back."""
KEYS_MAX: Final = 10_000
"""Maximum number of keys and list items in one secret, summed over all levels."""


class _Document(msgspec.Struct):
    """The body of a KV v2 write, with `data` kept as raw JSON."""

    data: msgspec.Raw = msgspec.Raw()


_decode_document = msgspec.json.Decoder(_Document).decode
_encode = msgspec.json.Encoder().encode
decode_members = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
"""Decodes a JSON object's members without parsing their values. For duplicate names, the last one wins."""


def extract_v2_body(request: Request) -> bytes:
    """Return the JSON object under `data` in a KV v2 write. Raises BadRequest."""
    if "data" not in request.data:
        raise BadRequest("no data provided")
    value = request.data["data"]
    if isinstance(value, dict) and request.body:
        try:
            raw = bytes(_decode_document(request.body).data)
        except msgspec.DecodeError, RecursionError:
            raw = b""
        if raw.startswith(b"{") and _is_utf8(raw):
            return validate_secret_json(raw)
    return validate_secret_json(_encode(request.fields.get("data", {})))


def extract_v1_body(request: Request) -> bytes:
    """Return the JSON object that forms the body of a KV v1 write. Raises BadRequest."""
    raw = request.body.strip(b" \t\r\n")
    if raw.startswith(b"{") and _is_utf8(raw):
        try:
            if decode_members(raw).keys() == request.data.keys():
                return validate_secret_json(raw)
        except msgspec.DecodeError, RecursionError:
            pass
    return validate_secret_json(_encode(request.data))


def validate_secret_json(raw: bytes) -> bytes:
    """Return the JSON unchanged, or raise BadRequest if it exceeds a size, depth or key limit."""
    if len(raw) > BODY_BYTES_MAX:
        raise BadRequest(f"the secret is larger than {BODY_BYTES_MAX} bytes")
    # Parse only if a limit may be exceeded. The number of opening brackets is an upper bound on the depth. The number
    # of commas and opening brackets is an upper bound on the number of keys and list items.
    brackets = count_byte_up_to(raw, b"{", DEPTH_MAX + 1) + count_byte_up_to(raw, b"[", DEPTH_MAX + 1)
    if brackets > DEPTH_MAX or (
        len(raw) > KEYS_MAX and count_byte_up_to(raw, b",", KEYS_MAX + 1) + brackets > KEYS_MAX
    ):
        _check_depth_and_keys(raw)
    return raw


def _check_depth_and_keys(raw: bytes) -> None:
    try:
        level: list[Any] = [msgspec.json.decode(raw)]
    except RecursionError as error:
        raise BadRequest("the secret is nested too deeply") from error
    depth = members = 0
    while level:
        next_level: list[Any] = []
        for value in level:
            if isinstance(value, dict):
                next_level.extend(value.values())
            elif isinstance(value, list):
                next_level.extend(value)
        members += len(next_level)
        depth += bool(next_level)
        if depth > DEPTH_MAX:
            raise BadRequest(f"the secret is nested more than {DEPTH_MAX} levels deep")
        if members > KEYS_MAX:
            raise BadRequest(f"the secret contains more than {KEYS_MAX} keys")
        level = next_level


def _is_utf8(raw: bytes) -> bool:
    try:
        raw.decode()
    except UnicodeDecodeError:
        return False
    return True
