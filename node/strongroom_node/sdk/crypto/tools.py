"""The random and hash endpoints, shared by `sys/tools` and the transit engine."""

import hashlib
from typing import Final

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, Field, FieldInvalid, Ignored, Int, Text
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64, encode_base64
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_bytes

RANDOM_BYTES_MAX: Final = 128 * 1024
"""The maximum number of random bytes in one response, as in Vault."""
RANDOM_BYTES_DEFAULT: Final = 32
INLINE_BYTES_MAX: Final = 1 << 18
"""Longer input is processed off the event loop; hashing this much takes less than a millisecond."""

_SOURCES: Final = frozenset({"platform", "seal", "all"})
_ALGORITHMS: Final = {
    "sha2-224": "sha224",
    "sha2-256": "sha256",
    "sha2-384": "sha384",
    "sha2-512": "sha512",
    "sha3-224": "sha3_224",
    "sha3-256": "sha3_256",
    "sha3-384": "sha3_384",
    "sha3-512": "sha3_512",
}


def _encode_output(raw: bytes, encoding: str) -> str:
    return raw.hex() if encoding == "hex" else encode_base64(raw)


def _parse_byte_count(request: Request) -> int:
    """Return the requested number of bytes. The URL takes precedence over the body. Raises BadRequest."""
    url_count = request.fields.get("urlbytes")
    if url_count is None:
        count = int(request.get("bytes", RANDOM_BYTES_DEFAULT))
    else:
        try:
            count = int(_RANDOM_FIELDS["bytes"].coerce(url_count))
        except FieldInvalid as error:
            raise BadRequest("error parsing url-set byte count") from error
    if count < 1:
        raise BadRequest("'bytes' cannot be less than 1")
    if count > RANDOM_BYTES_MAX:
        raise BadRequest(f"'bytes' should be less than {RANDOM_BYTES_MAX}")
    return count


async def generate_random(_engine: Engine, request: Request) -> Response:
    """Generate random bytes. Every `source` uses the kernel's generator."""
    source = request.get("source", "platform")
    if source not in _SOURCES:
        raise BadRequest(f'unsupported entropy source "{source[:32]}"; must be "platform" or "seal", or "all"')
    encoding = request.get("format", "base64")
    if encoding not in {"hex", "base64"}:
        raise BadRequest(f'unsupported encoding format "{encoding[:32]}"; must be "hex" or "base64"')
    return Response(data={"random_bytes": _encode_output(random_bytes(_parse_byte_count(request)), encoding)})


async def generate_random_from_url(engine: Engine, request: Request) -> Response:
    """Generate random bytes for a URL whose last segment is either the entropy source or the number of bytes."""
    url_value = request.fields.pop("source_or_bytes")
    request.fields["source" if url_value in _SOURCES else "urlbytes"] = url_value
    return await generate_random(engine, request)


async def hash_input(engine: Engine, request: Request) -> Response:
    """Hash the request's input."""
    algorithm = request.fields.get("urlalgorithm") or request.get("algorithm", "sha2-256")
    encoding = request.get("format", "hex")
    if encoding not in {"hex", "base64"}:
        raise BadRequest(f'unsupported encoding format {encoding[:32]}; must be "hex" or "base64"')
    if algorithm not in _ALGORITHMS:
        raise BadRequest(f"unsupported algorithm {algorithm[:32]}")
    try:
        data = decode_base64(request.get("input", ""))
    except Base64Invalid as error:
        raise BadRequest(f"unable to decode input as base64: {error}") from error
    name = _ALGORITHMS[algorithm]
    if len(data) <= INLINE_BYTES_MAX:
        raw_digest = hashlib.new(name, data).digest()
    else:
        raw_digest = await engine.system.run_blocking(lambda: hashlib.new(name, data).digest())
    return Response(data={"sum": _encode_output(raw_digest, encoding)})


_RANDOM_FIELDS: Final[dict[str, Field]] = {
    "bytes": Int("Number of bytes.", default=RANDOM_BYTES_DEFAULT),
    "format": Text("hex or base64.", default="base64", options=("base64", "hex")),
    "source": Text("platform, seal or all.", default="platform", options=("platform", "seal", "all")),
    "drbg": Ignored("Random bytes always come from the kernel's generator."),
}
_HASH_FIELDS: Final[dict[str, Field]] = {
    "input": Text("Input to hash, in base64.", required=True, max_length=BULK_LENGTH_MAX, base64=True, common=True),
    "algorithm": Text("sha2-224, sha2-256, sha2-384, sha2-512, or sha3- with the same sizes.", default="sha2-256"),
    "format": Text("hex or base64.", default="hex"),
}


def declare_tool_paths(prefix: str) -> tuple[Path, ...]:
    """Return the path declarations below a prefix, which is empty or ends with a slash."""
    return (
        Path(
            f"{prefix}random",
            fields=_RANDOM_FIELDS,
            update=generate_random,
            where=Where.ANY_NODE,
            help="Generate random bytes.",
        ),
        Path(
            f"{prefix}random/{{source_or_bytes}}",
            fields={**_RANDOM_FIELDS, "source_or_bytes": Text("The source, or the number of bytes.")},
            update=generate_random_from_url,
            where=Where.ANY_NODE,
            help="Generate random bytes.",
        ),
        Path(
            f"{prefix}random/{{source}}/{{urlbytes}}",
            fields={**_RANDOM_FIELDS, "urlbytes": Text("Number of bytes.")},
            update=generate_random,
            where=Where.ANY_NODE,
            help="Generate random bytes.",
        ),
        Path(
            f"{prefix}hash",
            fields=_HASH_FIELDS,
            update=hash_input,
            where=Where.ANY_NODE,
            response_fields={"sum": Text("The hash of the input.")},
            help="Hash data.",
        ),
        Path(
            f"{prefix}hash/{{urlalgorithm}}",
            fields={**_HASH_FIELDS, "urlalgorithm": Text("Hash algorithm.")},
            update=hash_input,
            where=Where.ANY_NODE,
            response_fields={"sum": Text("The hash of the input.")},
            help="Hash data.",
        ),
    )
