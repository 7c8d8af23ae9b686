"""Generate signing keys, and sign and verify tokens (JWS, RFC 7515)."""

import hashlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from joserfc import jws, jwt
from joserfc.errors import JoseError, UnsupportedAlgorithmError
from joserfc.jwk import ECKey, Key, KeyParameters, OKPKey, RSAKey
from joserfc.jws import JWSRegistry

from strongroom_node.engines.identity.oidc.records import SigningKey
from strongroom_storage.crypto.entropy import random_uuid

if TYPE_CHECKING:
    from joserfc._rfc7515.model import JWSAlgModel  # the library has no public name for this type

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

_GENERATORS: Final[dict[str, Callable[[], PrivateKey]]] = {
    **dict.fromkeys(("RS256", "RS384", "RS512"), lambda: rsa.generate_private_key(65537, 2048)),
    "ES256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "ES384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "ES512": lambda: ec.generate_private_key(ec.SECP521R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate,
}
ALGORITHMS: Final = tuple(_GENERATORS)
_KEY_CLASSES: Final[dict[str, type[Key]]] = {"RS": RSAKey, "ES": ECKey, "Ed": OKPKey}

TOKEN_BYTES_MAX: Final = 64 << 10
"""Maximum size of a token's claims: enough for two thousand groups. Many servers reject longer HTTP headers."""


class TokenInvalid(ValueError):
    """The token is malformed or fails validation."""


class _Registry(JWSRegistry):
    max_payload_length = TOKEN_BYTES_MAX

    def get_alg(self, name: str) -> JWSAlgModel:
        """Return an allowed algorithm, without the library's warning that RFC 9864 renames EdDSA.

        Vault's clients expect the old name.
        """
        if name not in (self.allowed or ()):
            raise UnsupportedAlgorithmError
        return self.algorithms[name]


_VERIFICATION_REGISTRY: Final = _Registry()


def generate_key_pair(algorithm: str) -> SigningKey:
    """Generate a key pair. RSA takes 50 ms or more."""
    private: Any = _GENERATORS[algorithm]()  # its type matches the key class chosen below
    parameters: KeyParameters = {"kid": random_uuid(), "alg": algorithm, "use": "sig"}
    public = _KEY_CLASSES[algorithm[:2]].import_key(private.public_key(), parameters).as_dict(private=False)
    return SigningKey(private=_encode_private_key(private), public={name: str(value) for name, value in public.items()})


def import_key(jwk: dict[str, str]) -> SigningKey:
    """Import a key pair or a public key from a JWK that has `kid` and `alg`. Raises ValueError or JoseError."""
    key = _KEY_CLASSES[jwk["alg"][:2]].import_key(dict(jwk))
    public = {name: str(value) for name, value in key.as_dict(private=False).items()}
    return SigningKey(private=_encode_private_key(key.private_key) if key.private_key else b"", public=public)


def _encode_private_key(key: Any) -> bytes:
    encoded: bytes = key.private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return encoded


def load_private_key(key: SigningKey) -> Key:
    """Load a private key for signing.

    RSA key validation is skipped, because the cluster generated the key and the primality tests block all other threads
    for 70 ms or more.
    """
    private: Any = serialization.load_der_private_key(key.private, None, unsafe_skip_rsa_key_validation=True)
    return _KEY_CLASSES[key.public["alg"][:2]].import_key(private, {"alg": key.public["alg"]})


def sign(key: Key, public_jwk: dict[str, str], claims: dict[str, Any]) -> str:
    """Sign the claims as a JWT. RSA takes about a millisecond."""
    algorithm = public_jwk["alg"]
    registry = _Registry(algorithms=[algorithm])
    return jwt.encode({"alg": algorithm, "kid": public_jwk["kid"]}, claims, key, registry=registry, default_type=None)


def read_key_id(token: str) -> str:
    """Return a token's unverified key ID (`kid`). Raise TokenInvalid if the token is malformed."""
    try:
        header = jws.extract_compact(token.encode(), registry=_VERIFICATION_REGISTRY).headers()
        return str(header.get("kid", ""))
    except JoseError, ValueError, TypeError, AttributeError, RecursionError:
        raise TokenInvalid("error parsing token: it is not a signed JWT") from None


def verify(public_jwk: dict[str, str], token: str) -> dict[str, Any]:
    """Return a token's claims. Raise TokenInvalid unless this key signed it with the key's own algorithm."""
    algorithm = public_jwk["alg"]
    try:
        key = _KEY_CLASSES[algorithm[:2]].import_key(dict(public_jwk))
        return dict(jwt.decode(token, key, registry=_Registry(algorithms=[algorithm])).claims)
    except JoseError, ValueError, TypeError, RecursionError:
        raise TokenInvalid("the signature is invalid") from None


def compute_half_hash(text: str, algorithm: str) -> bytes:
    """Return the left half of a hash, for `at_hash` and `c_hash` (OpenID Connect Core 1.0, section 3.1.3.6)."""
    name = "sha512" if algorithm == "EdDSA" else f"sha{algorithm[2:]}"
    digest = hashlib.new(name, text.encode()).digest()
    return digest[: len(digest) // 2]
