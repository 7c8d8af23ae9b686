"""Signature options parsed from a request: hash, padding, salt length and marshaling."""

import re
from typing import Final

import msgspec
from cryptography.hazmat.primitives import hashes

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Request

HASHES: Final[dict[str, hashes.HashAlgorithm]] = {
    "sha1": hashes.SHA1(),  # noqa: S303  -- as in Vault, for legacy verifiers; never the default
    "sha2-224": hashes.SHA224(),
    "sha2-256": hashes.SHA256(),
    "sha2-384": hashes.SHA384(),
    "sha2-512": hashes.SHA512(),
    "sha3-224": hashes.SHA3_224(),
    "sha3-256": hashes.SHA3_256(),
    "sha3-384": hashes.SHA3_384(),
    "sha3-512": hashes.SHA3_512(),
}
HASH_DEFAULT: Final = "sha2-256"
NO_HASH: Final = "none"
MU_HASH: Final = "mldsa-mu"
"""The `hash_algorithm` for an input that is ML-DSA's message representative, mu (FIPS 204, section 6.2).

A client computes mu itself, so that it need not send a large message.
"""
MU_REQUIREMENTS_ERROR: Final = f"hash_algorithm={MU_HASH} requires prehashed=true and a ML-DSA compatible key"

SALT_AUTO: Final = 0
"""The PSS salt length that signs with the longest possible salt, and verifies with a salt of any length."""
SALT_HASH: Final = -1
"""The PSS salt length that equals the hash length.

`SALT_AUTO` and `SALT_HASH` have the same values as in Go, because callers may send 0 or -1 for "auto" or "hash".
"""

_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,9}")


class SignatureOptions(msgspec.Struct, frozen=True):
    """The signature options of a request. `hash` is None for PKCS#1 v1.5 over raw input, without a DigestInfo."""

    hash: hashes.HashAlgorithm | None
    prehashed: bool = False
    scheme: str = "pss"
    salt_length: int = msgspec.field(name="salt", default=SALT_AUTO)
    is_jws: bool = False
    is_mu: bool = False

    def compute_digest(self, data: bytes) -> bytes:
        """Return the digest to sign: the hash of the input, or the input itself if it is prehashed."""
        if self.prehashed or self.hash is None:
            return data
        hasher = hashes.Hash(self.hash)
        hasher.update(data)
        return hasher.finalize()


_DEFAULT_OPTIONS: Final = SignatureOptions(HASHES[HASH_DEFAULT])
_OPTION_NAMES: Final = frozenset(
    {
        "urlalgorithm",
        "hash_algorithm",
        "algorithm",
        "prehashed",
        "signature_algorithm",
        "marshaling_algorithm",
        "salt_length",
    }
)


def parse_signature_options(request: Request) -> SignatureOptions:
    """Parse the options of a sign or verify request. The URL's algorithm takes precedence. Raises BadRequest."""
    fields = request.fields
    if _OPTION_NAMES.isdisjoint(fields):
        return _DEFAULT_OPTIONS
    name = fields.get("urlalgorithm") or fields.get("hash_algorithm") or fields.get("algorithm") or HASH_DEFAULT
    prehashed = bool(fields.get("prehashed", False))
    scheme = str(fields.get("signature_algorithm", ""))
    marshaling = request.get("marshaling_algorithm", "asn1")
    if marshaling not in {"asn1", "jws"}:
        raise BadRequest(f'invalid marshaling type "{marshaling[:32]}"')
    if name == MU_HASH:
        if not prehashed:
            raise BadRequest(MU_REQUIREMENTS_ERROR)
        return SignatureOptions(None, prehashed, is_jws=marshaling == "jws", is_mu=True)
    if name == NO_HASH:
        algorithm = None
    elif (algorithm := HASHES.get(name)) is None:
        raise BadRequest(f'invalid hash algorithm "{name[:32]}"')
    return SignatureOptions(
        algorithm,
        prehashed,
        scheme or "pss",
        _parse_salt_length(request.get("salt_length", "auto")),
        marshaling == "jws",
    )


def _parse_salt_length(text: str) -> int:
    word = text.lower()
    if word == "auto":
        return SALT_AUTO
    if word == "hash":
        return SALT_HASH
    if _NUMBER.fullmatch(text) is None:
        raise BadRequest(f"salt length neither 'auto', 'hash', nor an int: {text[:32]}")
    if (length := int(text)) < SALT_HASH:
        raise BadRequest(f"salt length is invalid: {length}")
    return length
