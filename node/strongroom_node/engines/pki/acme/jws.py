"""Parsing and verification of JWS-signed requests (RFC 8555, section 6.2). No I/O."""

import hmac
from typing import Any, Final, NamedTuple

import msgspec
from joserfc.errors import JoseError
from joserfc.jwk import Key, OctKey, RSAKey, import_key
from joserfc.jws import JWSRegistry

from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.sdk.crypto.x509 import RSA_EXPONENT_BITS_MAX
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

ALGORITHMS: Final = ("ES256", "ES384", "ES512", "EdDSA", "RS256", "PS256")
KEY_BYTES_MAX: Final = 4096
"""Maximum size of an account's JWK. An RSA-8192 key is 1.4 KiB."""
_RSA_MODULUS_BASE64_LENGTHS: Final = range(342, 1367)
"""Valid lengths of a modulus in base64url: 2048 to 8192 bits. Smaller keys are weak, larger ones slow to verify."""
CONTAINERS_MAX: Final = 1000
"""Maximum JSON objects and arrays, which base64 hides from the listener's limits. The largest order has 102."""

_REGISTRY: Final = JWSRegistry(algorithms=[*ALGORITHMS, "HS256"])


class UnverifiedJWS(NamedTuple):
    """A parsed JWS whose signature has not been verified yet."""

    header: dict[str, Any]
    payload: bytes
    signature: bytes
    signing_input: bytes

    def decode_payload(self) -> dict[str, Any]:
        """Return the payload as a JSON object, which is empty if there is no payload. Raises ACMEProblem."""
        return _parse_json_object(self.payload, "payload") if self.payload else {}


def parse_jws(fields: dict[str, Any]) -> UnverifiedJWS:
    """Parse a JWS in flattened JSON serialization. Raises ACMEProblem."""
    for name in ("protected", "payload", "signature"):
        if not isinstance(fields.get(name), str) or (name != "payload" and not fields[name]):
            raise ACMEProblem("malformed", f"missing required field '{name}': the request message was malformed")
    try:
        header, payload, signature = (decode_base64url(fields[name]) for name in ("protected", "payload", "signature"))
    except Base64Invalid:
        raise ACMEProblem("malformed", "a part of the request is not valid base64url") from None
    signing_input = f"{fields['protected']}.{fields['payload']}".encode()
    return UnverifiedJWS(_parse_json_object(header, "protected"), payload, signature, signing_input)


def _parse_json_object(raw: bytes, name: str) -> dict[str, Any]:
    if raw.count(b"[") + raw.count(b"{") > CONTAINERS_MAX:
        raise ACMEProblem("malformed", f"{name} has more than {CONTAINERS_MAX} objects and arrays")
    try:
        return msgspec.json.decode(raw, type=dict[str, Any])
    except JSON_ERRORS:
        raise ACMEProblem("malformed", f"{name} is not a JSON object") from None


def parse_jwk(document: object) -> Key:
    """Parse and validate an account's public JWK. Raises ACMEProblem."""
    if not isinstance(document, dict) or len(msgspec.json.encode(document)) > KEY_BYTES_MAX:
        raise ACMEProblem("badPublicKey", "jwk is not a JSON object, or is too large")
    key_type = document.get("kty")
    if not isinstance(key_type, str) or key_type not in {"EC", "OKP", "RSA"} or "d" in document:
        raise ACMEProblem("badPublicKey", "jwk must be a public key of type EC, OKP or RSA")
    if key_type == "RSA" and len(str(document.get("n", ""))) not in _RSA_MODULUS_BASE64_LENGTHS:
        raise ACMEProblem("badPublicKey", "an RSA key must have 2048 to 8192 bits")
    try:
        public_members = {name: value for name, value in document.items() if name in {"kty", "crv", "x", "y", "n", "e"}}
        key = import_key(public_members)
        key.thumbprint()
    except JoseError, ValueError, TypeError, KeyError, AttributeError:
        raise ACMEProblem("badPublicKey", "jwk cannot be parsed") from None
    if isinstance(key, RSAKey) and key.public_key.public_numbers().e.bit_length() > RSA_EXPONENT_BITS_MAX:
        raise ACMEProblem("badPublicKey", f"the exponent of an RSA key must have at most {RSA_EXPONENT_BITS_MAX} bits")
    return key


def encode_jwk(key: Key) -> dict[str, str]:
    """Return the public JWK that an account stores."""
    return {field: str(value) for field, value in key.as_dict(private=False).items() if field != "kid"}


def verify_signature(jws: UnverifiedJWS, key: Key) -> None:
    """Raise ACMEProblem unless the key signed the request."""
    algorithm = jws.header.get("alg")
    if algorithm not in ALGORITHMS:
        raise ACMEProblem("badSignatureAlgorithm", f"alg must be one of {', '.join(ALGORITHMS)}")
    if not _has_valid_signature(jws, str(algorithm), key):
        raise ACMEProblem("malformed", "the signature does not match the key")


def _has_valid_signature(jws: UnverifiedJWS, algorithm: str, key: Key) -> bool:
    try:
        return _REGISTRY.get_alg(algorithm).verify(jws.signing_input, jws.signature, key)
    except JoseError, ValueError, TypeError, AttributeError:  # the key type does not match the algorithm
        return False


def verify_eab(document: object, secret: bytes, key: Key, url: str) -> None:
    """Raise ACMEProblem unless an external account binding is valid for this account key (RFC 8555, section 7.3.4)."""
    if not isinstance(document, dict):
        raise ACMEProblem("malformed", "externalAccountBinding is not an object")
    binding = parse_jws(document)
    is_valid = (
        binding.header.get("alg") == "HS256"
        and binding.header.get("url") == url
        and "nonce" not in binding.header
        and _has_valid_signature(binding, "HS256", OctKey.import_key(secret))
    )
    if not is_valid or not hmac.compare_digest(parse_jwk(binding.decode_payload()).thumbprint(), key.thumbprint()):
        raise ACMEProblem(
            "unauthorized",
            "the external account binding has an invalid signature, or does not match this request or account key",
        )
