"""The wire format of ciphertexts, signatures and HMACs: `vault:v<version>:<base64>`."""

import re
from typing import Final

import msgspec
from pybase64 import b64encode

from strongroom_node.engines.transit.record import VERSION_NUMBER_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64

_PREFIX: Final = "vault:v"
_VERSION_PREFIX: Final = re.compile(rf"{_PREFIX}([1-9][0-9]{{0,{len(str(VERSION_NUMBER_MAX)) - 1}}}):")


def split_versioned(text: str, description: str) -> tuple[int, str]:
    """Split a string into its version and base64 body. Raise BadRequest, naming `description`, if it is malformed.

    The version must be in canonical form: a sign, a leading zero or a space is rejected.
    """
    prefix_match = _VERSION_PREFIX.match(text)
    if prefix_match is not None:
        return int(prefix_match[1]), text[prefix_match.end() :]
    if not text.startswith(_PREFIX):
        raise BadRequest(f"invalid {description}: no prefix")
    if ":" not in text[len(_PREFIX) :]:
        raise BadRequest(f"invalid {description}: wrong number of fields")
    raise BadRequest(f"invalid {description}: version number could not be decoded")


def join_versioned(version_number: int, body: str) -> str:
    """Join a version and a base64 body in the wire format."""
    return f"{_PREFIX}{version_number}:{body}"


def build_json_prefix(version_number: int) -> bytes:
    """Return the opening quote and version prefix of a JSON string in the wire format."""
    return f'"{_PREFIX}{version_number}:'.encode()


def encode_json_string(prefix: bytes, raw: bytes) -> msgspec.Raw:
    """Build a JSON string from `prefix` and the base64 of `raw`, so that the JSON encoder need not copy and scan it."""
    return msgspec.Raw(b"".join((prefix, b64encode(raw), b'"')))


def encode_json_base64(raw: bytes) -> msgspec.Raw:
    """Encode bytes as a JSON base64 string."""
    return encode_json_string(b'"', raw)


def decode_base64_field(text: str | None, error_prefix: str = "") -> bytes:
    """Decode a base64 field; a missing field gives empty bytes. Raises BadRequest."""
    if not text:
        return b""
    try:
        return decode_base64(text)
    except Base64Invalid as error:
        raise BadRequest(f"{error_prefix}{error}") from None
