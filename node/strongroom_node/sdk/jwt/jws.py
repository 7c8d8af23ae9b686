"""Parse signed tokens (JWS, RFC 7515) and verify their signatures with known keys.

A token cannot choose how it is verified: the allowed algorithms are all asymmetric, and a key is used only with
algorithms of its own type. A public key is therefore never used as an HMAC secret, and `none` is never accepted.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

import msgspec
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from joserfc import jws
from joserfc.errors import JoseError, UnsupportedAlgorithmError
from joserfc.jwk import ECKey, Key, KeyParameters, OKPKey, RSAKey, import_key
from joserfc.jws import JWSRegistry

from strongroom_node.sdk.crypto.certificates import read_public_key
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

if TYPE_CHECKING:
    from joserfc._rfc7515.model import JWSAlgModel  # the library has no public name for this type

_ED25519_NAMES: Final = frozenset({"EdDSA", "Ed25519"})
"""Two names for one algorithm. RFC 9864 introduced the second, and issuers use both."""

ALGORITHMS: Final = (
    *("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512"),
    *sorted(_ED25519_NAMES),
)
TOKEN_CHARACTERS_MAX: Final = 128 * 1024
"""The maximum length of a token, which is enough for ten thousand group names."""
KEYS_MAX: Final = 100
"""The maximum number of keys in a key set. A token without a key ID is tried against every key."""
RSA_BITS_MIN: Final = 2048
_RSA_MODULUS_CHARACTERS_MIN: Final = 342  # RSA_BITS_MIN in base64url characters


class _Registry(JWSRegistry):
    max_header_length = 16 * 1024  # some issuers embed their certificates in the header
    max_payload_length = TOKEN_CHARACTERS_MAX

    def get_alg(self, name: str) -> JWSAlgModel:
        """Return an allowed algorithm, without the library's warning about the name EdDSA, which issuers still use."""
        if name not in (self.allowed or ()):
            raise UnsupportedAlgorithmError
        return self.algorithms[name]


_PARSING_REGISTRY: Final = _Registry()


class SignedToken:
    """An unverified JWT. `verify_claims` returns its contents only after verifying the signature."""

    def __init__(self, text: str) -> None:
        """Parse the token. Raise BadRequest if it is malformed or too long."""
        if len(text) > TOKEN_CHARACTERS_MAX:
            raise BadRequest(f"error validating token: the token exceeds {TOKEN_CHARACTERS_MAX} characters")
        try:
            self._compact_jws = jws.extract_compact(text.encode(), registry=_PARSING_REGISTRY)
            key_id = self._compact_jws.headers().get("kid")
        except JoseError, ValueError, TypeError, AttributeError, RecursionError:
            raise BadRequest("error validating token: it is not a signed JWT") from None
        self.key_id: str = key_id if isinstance(key_id, str) else ""

    def verify_claims(self, keys: Iterable[Key], algorithms: Sequence[str]) -> dict[str, Any] | None:
        """Return the claims if one of the keys signed the token with one of the algorithms, else None."""
        names = [*algorithms, *_ED25519_NAMES] if _ED25519_NAMES.intersection(algorithms) else list(algorithms)
        registry = _Registry(algorithms=names, strict_check_header=False)
        if not any(self._is_signed_by(key, registry) for key in keys):
            return None
        return self.read_unverified_claims()

    def read_unverified_claims(self) -> dict[str, Any]:
        """Return the claims without verifying the signature, for example to find the key. Raises BadRequest."""
        try:
            return msgspec.json.decode(self._compact_jws.payload, type=dict[str, Any])
        except JSON_ERRORS:
            raise BadRequest("error validating token: its claims are not a JSON object") from None

    def has_known_key_id(self, keys: Iterable[Key]) -> bool:
        """Return whether the token's key ID matches one of these keys. If not, the keys may be outdated."""
        return bool(self.key_id) and any(key.kid in {None, self.key_id} for key in keys)

    def _is_signed_by(self, key: Key, registry: JWSRegistry) -> bool:
        if self.key_id and key.kid and key.kid != self.key_id:
            return False
        try:
            return jws.validate_compact(self._compact_jws, key, registry=registry)
        except JoseError, ValueError, TypeError:  # mismatched key type, algorithm or header
            return False


def load_pem_key(text: str, key_id: str = "") -> Key:
    """Load a signing key from a PEM public key or certificate. Raise ValueError if it is unsupported."""
    public_key = read_public_key(text)
    parameters: KeyParameters | None = {"kid": key_id} if key_id else None
    if isinstance(public_key, rsa.RSAPublicKey) and public_key.key_size >= RSA_BITS_MIN:
        return RSAKey.import_key(public_key, parameters)
    if isinstance(public_key, ec.EllipticCurvePublicKey):
        return ECKey.import_key(public_key, parameters)
    if isinstance(public_key, ed25519.Ed25519PublicKey):
        return OKPKey.import_key(public_key, parameters)
    raise ValueError("not a supported signing key")


def parse_jwks(document: object) -> tuple[Key, ...]:
    """Return the signing keys of a JWK set (RFC 7517, section 5). Raise ValueError if the document is not one."""
    jwks = document.get("keys") if isinstance(document, Mapping) else None
    if not isinstance(jwks, list) or len(jwks) > KEYS_MAX:
        raise ValueError("not a JWKS")
    return tuple(key for entry in jwks if (key := _import_jwk(entry)) is not None)


def _import_jwk(entry: Any) -> Key | None:
    """Import a JWK. Return None for a key that is unsuitable for signatures or of an unknown type (RFC 7517)."""
    try:
        if entry["kty"] == "oct" or (entry["kty"] == "RSA" and len(entry["n"]) < _RSA_MODULUS_CHARACTERS_MIN):
            return None
        if entry.get("alg") in _ED25519_NAMES:
            entry = {name: value for name, value in entry.items() if name != "alg"}  # tokens use either name
        return import_key(entry)
    except JoseError, ValueError, TypeError, KeyError, AttributeError:
        return None
