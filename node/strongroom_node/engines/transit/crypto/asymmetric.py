"""Asymmetric key versions: RSA, ECDSA, Ed25519 and ML-DSA.

Private keys are loaded on first use and cached. They are not validated on loading, because OpenSSL's check of an
RSA-4096 key blocks every other request for 300 ms. Stored keys were validated when they were generated or imported, and
the barrier guarantees their integrity.
"""

from abc import ABC, abstractmethod
from contextlib import suppress
from typing import ClassVar, Final, cast

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils
from nacl.exceptions import BadSignatureError

from strongroom_node.engines.transit.crypto.derivation import derive_key_bytes
from strongroom_node.engines.transit.crypto.material import (
    CONTEXT_MISSING_MESSAGE,
    KeyVersion,
    RandomBytesFunction,
    VersionRecord,
)
from strongroom_node.engines.transit.crypto.signature_options import SALT_AUTO, SALT_HASH, SignatureOptions
from strongroom_node.engines.transit.key_types import KEY_TYPES, KeyFamily
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.crypto.mldsa import MLDSAPrivateKey, MLDSAPublicKey
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_storage.crypto.entropy import random_bytes

SEED_BYTES: Final = 32
MU_BYTES: Final = 64
_ED25519_SIGNATURE_BYTES: Final = 64
SODIUM_INPUT_BYTES_MAX: Final = 4096
"""libsodium's curve arithmetic is faster than OpenSSL's, but its slower SHA-512 dominates for longer inputs."""
_MLDSA_PREFIX_BYTES: Final = 22
"""Number of bytes before the raw key in an ML-DSA SubjectPublicKeyInfo, in all parameter sets (RFC 9881)."""

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | MLDSAPrivateKey
PublicKey = rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey | MLDSAPublicKey

PADDING_SCHEMES: Final = ("oaep", "pkcs1v15")
_OAEP: Final = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
_NO_SIGNING_KEY_MESSAGE: Final = "requested version for signing does not contain a private part"
_NO_DECRYPTION_KEY_MESSAGE: Final = "cannot decrypt ciphertext, key version does not have a private counterpart"


def load_private_key(der: bytes) -> PrivateKey:
    """Load a trusted private key without validating it."""
    return cast("PrivateKey", serialization.load_der_private_key(der, None, unsafe_skip_rsa_key_validation=True))


def load_public_key(der: bytes) -> PublicKey:
    """Load a trusted public key."""
    return cast("PublicKey", serialization.load_der_public_key(der))


def encode_public_der(key: PublicKey) -> bytes:
    """Encode a public key for storage, as a DER SubjectPublicKeyInfo."""
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def encode_private_der(key: PrivateKey) -> bytes:
    """Encode a private key for storage, as PKCS#8 DER."""
    return key.private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def format_public_key(stored: VersionRecord) -> str:
    """Format a version's public key for a response: PEM, base64 of a raw Ed25519 or ML-DSA key, or "" for none."""
    if not stored.public:
        return ""
    family = KEY_TYPES[stored.type].family
    if family is KeyFamily.MLDSA:
        return encode_base64(stored.public[_MLDSA_PREFIX_BYTES:])
    if family is KeyFamily.ED25519:
        return encode_base64(stored.public[-SEED_BYTES:])  # RFC 8410: the prefix only identifies the algorithm
    return encode_pem("PUBLIC KEY", stored.public) + "\n"


def get_raw_secret(stored: VersionRecord) -> bytes:
    """Return the raw secret for exports and backups; for ML-DSA, the seed. Do not use this for RSA or ECDSA."""
    is_pkcs8 = KEY_TYPES[stored.type].family is KeyFamily.MLDSA
    return stored.secret[-SEED_BYTES:] if is_pkcs8 else stored.secret


class SigningVersion(KeyVersion, ABC):
    """A key version that signs and verifies, or only verifies if it has no private key."""

    __slots__ = ("_private", "_public")

    def __init__(self, stored: VersionRecord) -> None:
        super().__init__(stored)
        self._private: PrivateKey | None = None
        self._public: PublicKey | None = None

    @property
    def has_private(self) -> bool:
        """Return whether the version has a private key."""
        return bool(self.stored.secret)

    def get_public_key(self) -> PublicKey:
        """Return the public key. A derived Ed25519 key has none."""
        if self._public is None:
            self._public = load_public_key(self.stored.public)
        return self._public

    def require_private_key(self, error_message: str = _NO_SIGNING_KEY_MESSAGE) -> PrivateKey:
        """Return the private key. Raise BadRequest with `error_message` if the version has none."""
        if self._private is None:
            if not self.has_private:
                raise BadRequest(error_message)
            self._private = self._decode_private_key()
        return self._private

    def _decode_private_key(self) -> PrivateKey:
        return load_private_key(self.stored.secret)

    def derive_for_context(self, key: TransitKey, context: bytes) -> SigningVersion:  # noqa: ARG002 -- for overrides
        """Return the version that signs for a context: this one, unless the key is derived. Raises BadRequest."""
        if key.derived:
            raise BadRequest(f"key derivation not supported for keys of type {key.type}")
        return self

    @abstractmethod
    def sign(self, data: bytes, options: SignatureOptions) -> bytes:
        """Sign the data. Raise BadRequest if the options do not apply to the key type."""

    @abstractmethod
    def verify(self, data: bytes, signature: bytes, options: SignatureOptions) -> bool:
        """Return whether the signature is valid. Raise BadRequest if it is malformed."""


class RSAVersion(SigningVersion):
    """RSA: OAEP with SHA-256, and signatures with PSS or PKCS#1 v1.5."""

    __slots__ = ()
    _encryption_padding: ClassVar[padding.AsymmetricPadding] = _OAEP

    def with_padding(self, scheme: str) -> KeyVersion:
        """Return a view of this version that uses `oaep` or `pkcs1v15` padding. Raises BadRequest."""
        if scheme not in PADDING_SCHEMES:
            raise BadRequest(f"unknown padding scheme: {scheme[:32]}; use oaep or pkcs1v15")
        return self if scheme == "oaep" else _PKCS1v15Version(self)

    def encrypt(
        self,
        key: TransitKey,
        plaintext: bytes,
        context: bytes,  # noqa: ARG002
        associated_data: bytes,
        random: RandomBytesFunction = random_bytes,  # noqa: ARG002  -- OpenSSL generates the padding's randomness
    ) -> bytes:
        """Encrypt a message. Raise BadRequest if it is too long for the key size."""
        _reject_associated_data(key, associated_data)
        try:
            return cast("rsa.RSAPublicKey", self.get_public_key()).encrypt(plaintext, self._encryption_padding)
        except ValueError:
            raise BadRequest("failed to RSA encrypt the plaintext: message too long for RSA key size") from None

    def decrypt(self, key: TransitKey, blob: bytes, context: bytes, associated_data: bytes) -> bytes:  # noqa: ARG002
        """Decrypt a ciphertext, in up to 3 ms. The error does not reveal why a ciphertext is invalid."""
        _reject_associated_data(key, associated_data)
        private = cast("rsa.RSAPrivateKey", self.require_private_key(_NO_DECRYPTION_KEY_MESSAGE))
        try:
            return private.decrypt(blob, self._encryption_padding)
        except ValueError:
            raise BadRequest("failed to RSA decrypt the ciphertext: decryption error") from None

    def sign(self, data: bytes, options: SignatureOptions) -> bytes:
        """Sign the data, in up to 3 ms."""
        private = cast("rsa.RSAPrivateKey", self.require_private_key())
        try:
            return private.sign(
                options.compute_digest(data),
                self._select_signature_padding(options, is_signing=True),
                _select_prehash(options),
            )
        except ValueError:
            raise BadRequest(_describe_input_error(options)) from None

    def verify(self, data: bytes, signature: bytes, options: SignatureOptions) -> bool:
        """Return whether the RSA signature is valid."""
        public = cast("rsa.RSAPublicKey", self.get_public_key())
        try:
            public.verify(
                signature,
                options.compute_digest(data),
                self._select_signature_padding(options, is_signing=False),
                _select_prehash(options),  # type: ignore[arg-type]  # the stub omits NoDigestInfo, which is accepted
            )
        except InvalidSignature:
            return False
        except ValueError:
            raise BadRequest(_describe_input_error(options)) from None
        return True

    def _select_signature_padding(self, options: SignatureOptions, *, is_signing: bool) -> padding.AsymmetricPadding:
        if options.scheme == "pkcs1v15":
            return padding.PKCS1v15()
        if options.scheme != "pss":
            raise BadRequest(f"unsupported rsa signature algorithm {options.scheme[:32]}")
        if options.hash is None:
            raise BadRequest("hash_algorithm=none requires both prehashed=true and signature_algorithm=pkcs1v15")
        salt_bytes_max = self.key_type.bits // 8 - options.hash.digest_size - 2
        if options.salt_length > salt_bytes_max:
            raise BadRequest(f"requested salt length {options.salt_length} is invalid")
        if options.salt_length == SALT_AUTO:
            return padding.PSS(padding.MGF1(options.hash), salt_bytes_max if is_signing else padding.PSS.AUTO)
        return padding.PSS(
            padding.MGF1(options.hash),
            options.hash.digest_size if options.salt_length == SALT_HASH else options.salt_length,
        )


class _PKCS1v15Version(RSAVersion):
    """An RSA version that encrypts with PKCS#1 v1.5, for systems without OAEP.

    OpenSSL decrypts an invalid ciphertext to pseudorandom bytes (implicit rejection), so there is no padding oracle.
    """

    __slots__ = ("_oaep",)
    _encryption_padding = padding.PKCS1v15()

    def __init__(self, oaep: RSAVersion) -> None:
        super().__init__(oaep.stored)
        self._oaep = oaep

    def _decode_private_key(self) -> PrivateKey:
        return self._oaep.require_private_key()

    def decrypt(self, key: TransitKey, blob: bytes, context: bytes, associated_data: bytes) -> bytes:
        """Decrypt, trying OAEP first.

        Earlier releases ignored `padding_scheme` and encrypted with OAEP. Implicit rejection would turn those
        ciphertexts into garbage without an error.
        """
        try:
            return self._oaep.decrypt(key, blob, context, associated_data)
        except BadRequest:
            return super().decrypt(key, blob, context, associated_data)


def _reject_associated_data(key: TransitKey, associated_data: bytes) -> None:
    if associated_data:
        raise BadRequest(f"'associated_data' provided for non-AEAD cipher suite {key.type}")


def _select_prehash(options: SignatureOptions) -> utils.Prehashed | utils.NoDigestInfo:
    if options.hash is not None:
        return utils.Prehashed(options.hash)
    if not options.prehashed:
        raise BadRequest("hash_algorithm=none requires both prehashed=true and signature_algorithm=pkcs1v15")
    return utils.NoDigestInfo()


def _describe_input_error(options: SignatureOptions) -> str:
    if options.hash is None:
        return "message too long for RSA key size"
    return f"prehashed input must be {options.hash.digest_size} bytes long, the digest size of the hash algorithm"


class ECDSAVersion(SigningVersion):
    """ECDSA over a NIST curve. Signatures are DER, or r and s concatenated for JWS."""

    __slots__ = ()

    def sign(self, data: bytes, options: SignatureOptions) -> bytes:
        """Sign the data with ECDSA."""
        private = cast("ec.EllipticCurvePrivateKey", self.require_private_key())
        digest, algorithm = self._prepare_digest(data, options)
        signature = private.sign(digest, algorithm)
        if not options.is_jws:
            return signature
        r, s = utils.decode_dss_signature(signature)
        return r.to_bytes(self._coordinate_bytes, "big") + s.to_bytes(self._coordinate_bytes, "big")

    def verify(self, data: bytes, signature: bytes, options: SignatureOptions) -> bool:
        """Return whether the ECDSA signature is valid."""
        public = cast("ec.EllipticCurvePublicKey", self.get_public_key())
        digest, algorithm = self._prepare_digest(data, options)
        if options.is_jws:
            if len(signature) != 2 * self._coordinate_bytes:
                return False
            r, s = (
                int.from_bytes(part, "big")
                for part in (signature[: self._coordinate_bytes], signature[self._coordinate_bytes :])
            )
            signature = utils.encode_dss_signature(r, s)
        else:
            try:
                utils.decode_dss_signature(signature)
            except ValueError:
                raise BadRequest("supplied signature is invalid") from None
        try:
            public.verify(signature, digest, algorithm)
        except InvalidSignature:
            return False
        return True

    def compute_shared_secret(self, peer: ec.EllipticCurvePublicKey) -> bytes:
        """Compute the ECDH shared secret with a peer's key on the same curve. Raises BadRequest."""
        private = cast("ec.EllipticCurvePrivateKey", self.require_private_key())
        try:
            return private.exchange(ec.ECDH(), peer)
        except ValueError:
            raise BadRequest("key agreement between the two keys failed") from None

    @property
    def _coordinate_bytes(self) -> int:
        """Return the size of one coordinate in bytes."""
        curve = self.key_type.curve
        return 0 if curve is None else (curve.key_size + 7) // 8

    def _prepare_digest(self, data: bytes, options: SignatureOptions) -> tuple[bytes, ec.ECDSA]:
        """Return the digest, truncated to the curve's size (FIPS 186-5, section 6.4.1), and the signature algorithm.

        A prehashed input can differ in length from the named hash, so the digest is padded to a length that the library
        accepts. Leading zeros do not change its value.
        """
        if options.hash is None:
            raise BadRequest("hash_algorithm=none requires both prehashed=true and signature_algorithm=pkcs1v15")
        algorithm = _HASHES_BY_COORDINATE_BYTES[self._coordinate_bytes]
        digest = options.compute_digest(data)
        if self._coordinate_bytes < _P521_BYTES:
            digest = digest[: self._coordinate_bytes]
        elif len(digest) > algorithm.digest_size:
            raise BadRequest(f"prehashed input is longer than {algorithm.digest_size} bytes")
        return digest.rjust(algorithm.digest_size, b"\x00"), ec.ECDSA(utils.Prehashed(algorithm))


_P521_BYTES: Final = 66
_HASHES_BY_COORDINATE_BYTES: Final[dict[int, hashes.HashAlgorithm]] = {
    32: hashes.SHA256(),
    48: hashes.SHA384(),
    _P521_BYTES: hashes.SHA512(),
}


class Ed25519Version(SigningVersion):
    """Ed25519, which hashes its input internally and supports key derivation."""

    __slots__ = ("_sodium_key",)

    def __init__(self, stored: VersionRecord) -> None:
        super().__init__(stored)
        self._sodium_key = b""

    def _decode_private_key(self) -> PrivateKey:
        return ed25519.Ed25519PrivateKey.from_private_bytes(self.stored.secret[:SEED_BYTES])

    def derive_for_context(self, key: TransitKey, context: bytes) -> Ed25519Version:
        """Return the key derived for a context, or this version if the key does not use derivation."""
        if not key.derived:
            return self
        if not context:
            raise BadRequest(CONTEXT_MISSING_MESSAGE)
        seed = derive_key_bytes(key.kdf, self.stored.secret, context, SEED_BYTES)
        return Ed25519Version(build_ed25519_record(ed25519.Ed25519PrivateKey.from_private_bytes(seed)))

    def sign(self, data: bytes, options: SignatureOptions) -> bytes:  # noqa: ARG002  -- the hash is fixed
        """Sign the data directly, ignoring the requested hash algorithm."""
        if len(data) > SODIUM_INPUT_BYTES_MAX or not self.has_private:
            return cast("ed25519.Ed25519PrivateKey", self.require_private_key()).sign(data)
        from nacl.bindings import crypto_sign, crypto_sign_seed_keypair  # noqa: PLC0415  -- loads libsodium

        if not self._sodium_key:  # from the seed alone: signing with a wrong public half would reveal the key
            _, self._sodium_key = crypto_sign_seed_keypair(self.stored.secret[:SEED_BYTES])
        return crypto_sign(data, self._sodium_key)[:_ED25519_SIGNATURE_BYTES]

    def verify(self, data: bytes, signature: bytes, options: SignatureOptions) -> bool:  # noqa: ARG002  -- the hash is fixed
        """Return whether the Ed25519 signature is valid.

        Only OpenSSL rejects a signature: unlike libsodium, it accepts points of small order and
        non-canonical public keys.
        """
        public_key = cast("ed25519.Ed25519PublicKey", self.get_public_key())
        if len(data) <= SODIUM_INPUT_BYTES_MAX and len(signature) == _ED25519_SIGNATURE_BYTES:
            from nacl.bindings import crypto_sign_open  # noqa: PLC0415  -- loads libsodium

            with suppress(BadSignatureError):
                crypto_sign_open(signature + data, public_key.public_bytes_raw())
                return True
        try:
            public_key.verify(signature, data)
        except InvalidSignature:
            return False
        return True


class MLDSAVersion(SigningVersion):
    """Pure ML-DSA with an empty context string (FIPS 204), which hashes its input internally."""

    __slots__ = ()

    def sign(self, data: bytes, options: SignatureOptions) -> bytes:
        """Sign a message, or the message representative mu that the client has computed from it."""
        private = cast("MLDSAPrivateKey", self.require_private_key())
        if not options.is_mu:
            return private.sign(data)
        if len(data) != MU_BYTES:
            raise BadRequest(f"external ML-DSA mu must be {MU_BYTES} bytes, got {len(data)}")
        return private.sign_mu(data)

    def verify(self, data: bytes, signature: bytes, options: SignatureOptions) -> bool:  # noqa: ARG002  -- the hash is fixed
        """Return whether the ML-DSA signature is valid."""
        try:
            cast("MLDSAPublicKey", self.get_public_key()).verify(signature, data)
        except InvalidSignature:
            return False
        return True


def build_ed25519_record(private: ed25519.Ed25519PrivateKey, hmac_key: bytes = b"") -> VersionRecord:
    """Build the version record for an Ed25519 key."""
    public = private.public_key()
    secret = private.private_bytes_raw() + public.public_bytes_raw()
    return VersionRecord(type="ed25519", secret=secret, public=encode_public_der(public), hmac_key=hmac_key)
