"""Key versions whose key stays in an HSM or a KMS.

A version pins its key, so that another key under the same reference is rejected. The pin of an asymmetric key is its
public key. The pin of a symmetric key is a ciphertext that only this key can decrypt. A version that OpenBao created
has no pin. Rotating the key creates a pinned version.
"""

from typing import Final

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa, utils

from strongroom_node.engines.transit.crypto.asymmetric import (
    ECDSAVersion,
    Ed25519Version,
    MLDSAVersion,
    RSAVersion,
    SigningVersion,
    encode_public_der,
    load_public_key,
)
from strongroom_node.engines.transit.crypto.material import KeyVersion, VersionRecord
from strongroom_node.engines.transit.crypto.signature_options import SignatureOptions
from strongroom_node.engines.transit.key_types import EXTERNAL_TYPE, HMAC_KEY_BYTES, KEY_TYPES
from strongroom_node.sdk.crypto.mldsa import MLDSAPublicKey, get_parameter_set
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.external_keys import ExternalKeyReplaced, ExternalKeys, SignatureScheme
from strongroom_storage.crypto.entropy import random_bytes

_CHECK_PLAINTEXT: Final = b"strongroom key check"


def build_verifier(public: bytes) -> SigningVersion:
    """Return a version that has only this public key, in DER. Raises BadRequest for an unsupported type."""
    key: object = load_public_key(public)  # a backup may hold any type
    version_class: type[SigningVersion]
    if isinstance(key, rsa.RSAPublicKey):
        version_class, name = RSAVersion, f"rsa-{key.key_size}"
    elif isinstance(key, ec.EllipticCurvePublicKey):
        version_class, name = ECDSAVersion, key.curve.name.replace("secp", "ecdsa-p").removesuffix("r1")
    elif isinstance(key, MLDSAPublicKey):
        version_class, name = MLDSAVersion, f"mldsa-{get_parameter_set(key)}"
    else:
        version_class, name = Ed25519Version, "ed25519" if isinstance(key, ed25519.Ed25519PublicKey) else ""
    if name not in KEY_TYPES:
        raise BadRequest("the external key has a type or size that transit does not support")
    return version_class(VersionRecord(type=name, public=public))


async def pin_external_key(keys: ExternalKeys, reference: str) -> VersionRecord:
    """Build the record of a version that pins the key that `reference` resolves to. Its HMAC key is local."""
    public_key = await keys.fetch_public_key(reference)
    public = b"" if public_key is None else build_verifier(encode_public_der(public_key)).stored.public
    return VersionRecord(
        type=EXTERNAL_TYPE,
        public=public,
        hmac_key=random_bytes(HMAC_KEY_BYTES),
        external_key_ref=reference,
        key_check=b"" if public else await keys.encrypt(reference, _CHECK_PLAINTEXT),
    )


class ExternalVersion:
    """A version of an external key, opened for one request. The pin is checked once."""

    def __init__(self, keys: ExternalKeys, version: KeyVersion) -> None:
        """Raise BadRequest unless the mount has a grant for the version's key."""
        self._keys = keys
        self._stored = version.stored
        self._reference = version.stored.external_key_ref
        self._verifier: SigningVersion | None = None
        self._is_pin_checked = False
        keys.require_grant(self._reference)

    @property
    def is_pinned(self) -> bool:
        """Return whether the version has a pin. A version that OpenBao created has none."""
        return bool(self._stored.public or self._stored.key_check)

    async def load_verifier(self) -> SigningVersion:
        """Return a version with only the public key. The key is fetched from the HSM only if there is no pin."""
        if self._verifier is None:
            public = self._stored.public if self.is_pinned else await self._fetch_public_der()
            if not public:
                raise BadRequest(f'the external key "{self._reference}" is symmetric, and does not support signing')
            self._verifier = build_verifier(public)
        return self._verifier

    async def sign(self, data: bytes, options: SignatureOptions) -> bytes:
        """Sign in the HSM. `salt_length=auto` selects the length of the hash, which every HSM supports."""
        public_key = (await self.load_verifier()).get_public_key()
        salt_bytes = None
        if isinstance(public_key, rsa.RSAPublicKey) and options.scheme != "pkcs1v15" and options.hash is not None:
            if options.scheme != "pss":
                raise BadRequest(f"unsupported rsa signature algorithm {options.scheme[:32]}")
            salt_bytes = options.salt_length if options.salt_length > 0 else options.hash.digest_size
            if salt_bytes > public_key.key_size // 8 - options.hash.digest_size - 2:
                raise BadRequest(f"requested salt length {salt_bytes} is invalid")
        scheme = SignatureScheme(options.hash, salt_bytes, options.prehashed)
        signature = await self._keys.sign(self._reference, public_key, data, scheme)
        if options.is_jws and isinstance(public_key, ec.EllipticCurvePublicKey):
            size = (public_key.key_size + 7) // 8
            return b"".join(number.to_bytes(size) for number in utils.decode_dss_signature(signature))
        return signature

    async def encrypt(self, plaintext: bytes, associated_data: bytes, padding: str | None) -> bytes:
        """Encrypt in the HSM. Raises ExternalKeyReplaced if the key does not match the pin.

        A ciphertext from a replacement key could not be decrypted once the pinned key is restored.
        """
        _require_default_padding(padding)
        await self._check_pin()
        return await self._keys.encrypt(self._reference, plaintext, associated_data)

    async def decrypt(self, ciphertext: bytes, associated_data: bytes, padding: str | None) -> bytes:
        """Decrypt in the HSM. Check the pin first, so that the caller cannot use a key that replaced the pinned one."""
        _require_default_padding(padding)
        await self._check_pin()
        return await self._keys.decrypt(self._reference, ciphertext, associated_data)

    async def _fetch_public_der(self) -> bytes:
        public_key = await self._keys.fetch_public_key(self._reference)
        return b"" if public_key is None else encode_public_der(public_key)

    async def _check_pin(self) -> None:
        if self._is_pin_checked:
            return
        replaced = f'the external key "{self._reference}" was replaced by a different key with the same name'
        if self._stored.public and await self._fetch_public_der() != self._stored.public:
            raise ExternalKeyReplaced(replaced)
        if self._stored.key_check:
            try:
                plaintext = await self._keys.decrypt(self._reference, self._stored.key_check)
            except BadRequest as error:
                raise ExternalKeyReplaced(f"{replaced}, or is unusable: {error.messages[0]}") from None
            if plaintext != _CHECK_PLAINTEXT:
                raise ExternalKeyReplaced(replaced)
        self._is_pin_checked = True


def _require_default_padding(padding: str | None) -> None:
    if padding and padding != "oaep":
        raise BadRequest("external keys support only padding_scheme=oaep")
