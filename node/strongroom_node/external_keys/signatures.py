"""The signing input for an HSM, and the conversion and verification of its signatures and public keys."""

from dataclasses import dataclass
from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils

from strongroom_node.sdk.crypto.keys import check_key_algorithm
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.external_keys import ExternalPublicKey, SignatureScheme

_KMS_DIGEST_BITS: Final = {"sha256": 256, "sha384": 384, "sha512": 512}


@dataclass(frozen=True, slots=True)
class SigningInput:
    """One request for a signature. `digest` and `hash` are empty for a key that signs the whole message."""

    public_key: ExternalPublicKey
    message: bytes | None
    """The whole message, or None if the caller has only the digest."""
    digest: bytes = b""
    hash: hashes.HashAlgorithm | None = None
    pss_salt_bytes: int | None = None

    @property
    def is_rsa(self) -> bool:
        """Return whether the key is an RSA key."""
        return isinstance(self.public_key, rsa.RSAPublicKey)

    def require_kms_digest_bits(self) -> int:
        """Return the SHA-2 digest size in bits. Raises BadRequest if no cloud KMS supports the hash or salt length."""
        if self.hash is None or self.hash.name not in _KMS_DIGEST_BITS:
            raise BadRequest("the KMS signs only with SHA-256, SHA-384 or SHA-512")
        if self.pss_salt_bytes not in {None, self.hash.digest_size}:
            raise BadRequest("the KMS supports RSASSA-PSS only with a salt as long as the hash")
        return _KMS_DIGEST_BITS[self.hash.name]


def build_signing_input(public_key: ExternalPublicKey, data: bytes, scheme: SignatureScheme) -> SigningInput:
    """Hash the data, if the key signs digests. Raises BadRequest."""
    if not isinstance(public_key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey):
        return SigningInput(public_key, data)
    if scheme.hash is None:
        raise BadRequest("an external RSA or ECDSA key requires a hash algorithm")
    salt_bytes = scheme.pss_salt_bytes if isinstance(public_key, rsa.RSAPublicKey) else None
    if not scheme.is_prehashed:
        hasher = hashes.Hash(scheme.hash)
        hasher.update(data)
        return SigningInput(public_key, data, hasher.finalize(), scheme.hash, salt_bytes)
    if len(data) != scheme.hash.digest_size:
        raise BadRequest(f"a {scheme.hash.name} digest must be {scheme.hash.digest_size} bytes, not {len(data)}")
    return SigningInput(public_key, None, data, scheme.hash, salt_bytes)


def verify_signature(signing_input: SigningInput, signature: bytes) -> None:
    """Raise InvalidSignature unless the signature verifies with the expected public key and the requested scheme."""
    key = signing_input.public_key
    algorithm = signing_input.hash
    salt_bytes = signing_input.pss_salt_bytes
    if not isinstance(key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey):
        key.verify(signature, signing_input.message or b"")
        return
    assert algorithm is not None  # noqa: S101 -- see `build_signing_input`
    if isinstance(key, rsa.RSAPublicKey):
        scheme = padding.PKCS1v15() if salt_bytes is None else padding.PSS(padding.MGF1(algorithm), salt_bytes)
        key.verify(signature, signing_input.digest, scheme, utils.Prehashed(algorithm))
    else:
        key.verify(signature, signing_input.digest, ec.ECDSA(utils.Prehashed(algorithm)))


def encode_ecdsa_signature(concatenated: bytes) -> bytes:
    """Convert the concatenation of r and s, which PKCS#11 and Azure return, to DER."""
    half = len(concatenated) // 2
    return utils.encode_dss_signature(int.from_bytes(concatenated[:half]), int.from_bytes(concatenated[half:]))


def load_der_public_key(der: bytes) -> ExternalPublicKey:
    """Load a SubjectPublicKeyInfo from an HSM, which a tenant may control. Raises BadRequest."""
    try:
        check_key_algorithm(der)
        key = serialization.load_der_public_key(der)
    except ValueError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, ExternalPublicKey):
        raise BadRequest("the public key is invalid, or of an unsupported type")
    return key
