"""Generation of key material for new versions, and loading of stored versions."""

from typing import Final

import msgspec
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from strongroom_node.engines.transit.crypto.asymmetric import (
    ECDSAVersion,
    Ed25519Version,
    MLDSAVersion,
    RSAVersion,
    build_ed25519_record,
    encode_private_der,
    encode_public_der,
)
from strongroom_node.engines.transit.crypto.material import CipherVersion, KeyVersion, VersionRecord
from strongroom_node.engines.transit.key_types import HMAC_KEY_BYTES, KEY_TYPES, KeyFamily, KeyType
from strongroom_node.sdk.crypto.mldsa import PRIVATE_KEY_CLASSES, MLDSAPrivateKey
from strongroom_storage.crypto.entropy import random_bytes

PUBLIC_EXPONENT: Final = 65537

_VERSION_CLASSES_BY_FAMILY: Final[dict[KeyFamily, type[KeyVersion]]] = {
    KeyFamily.AEAD: CipherVersion,
    KeyFamily.ECDSA: ECDSAVersion,
    KeyFamily.ED25519: Ed25519Version,
    KeyFamily.MLDSA: MLDSAVersion,
    KeyFamily.RSA: RSAVersion,
    KeyFamily.HMAC: KeyVersion,
    KeyFamily.EXTERNAL: KeyVersion,
}


def generate_key_material(key_type: KeyType, key_size: int) -> VersionRecord:
    """Generate key material. `key_size` applies to HMAC keys only.

    Generating an RSA key takes from 50 ms to several seconds, so do it off the event loop.
    """
    match key_type.family:
        case KeyFamily.AEAD:
            return build_symmetric_record(key_type, random_bytes(key_type.key_bytes))
        case KeyFamily.HMAC:
            return build_symmetric_record(key_type, random_bytes(key_size))
        case KeyFamily.ED25519:
            return build_ed25519_record_with_hmac_key(ed25519.Ed25519PrivateKey.generate())
        case KeyFamily.ECDSA:
            if key_type.curve is None:
                raise ValueError(f"{key_type.name} has no curve")
            return build_private_key_record(key_type, ec.generate_private_key(key_type.curve))
        case KeyFamily.MLDSA:
            return build_private_key_record(key_type, PRIVATE_KEY_CLASSES[key_type.parameter_set].generate())
        case KeyFamily.EXTERNAL:
            raise ValueError("key material cannot be generated for an external key")
        case KeyFamily.RSA:
            return build_private_key_record(key_type, rsa.generate_private_key(PUBLIC_EXPONENT, key_type.bits))


def build_symmetric_record(key_type: KeyType, secret: bytes) -> VersionRecord:
    """Build the version record for a symmetric key. A key of type `hmac` is its own HMAC key."""
    hmac_key = secret if key_type.family is KeyFamily.HMAC else random_bytes(HMAC_KEY_BYTES)
    return VersionRecord(type=key_type.name, secret=secret, hmac_key=hmac_key)


def build_ed25519_record_with_hmac_key(private: ed25519.Ed25519PrivateKey) -> VersionRecord:
    """Build the version record for an Ed25519 key, with a new HMAC key."""
    return build_ed25519_record(private, random_bytes(HMAC_KEY_BYTES))


def build_private_key_record(
    key_type: KeyType, private: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | MLDSAPrivateKey
) -> VersionRecord:
    """Build the version record for an RSA, ECDSA or ML-DSA private key, with a new HMAC key."""
    return VersionRecord(
        type=key_type.name,
        secret=encode_private_der(private),
        public=encode_public_der(private.public_key()),
        hmac_key=random_bytes(HMAC_KEY_BYTES),
    )


def build_public_key_record(key_type: KeyType, public: bytes) -> VersionRecord:
    """Build a version record without a private key. `public` is DER."""
    return VersionRecord(type=key_type.name, public=public, hmac_key=random_bytes(HMAC_KEY_BYTES))


def load_version(packed: bytes) -> KeyVersion:
    """Decode a stored version record into the `KeyVersion` for its key type."""
    stored = decode(packed)
    return _VERSION_CLASSES_BY_FAMILY[KEY_TYPES[stored.type].family](stored)


encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(VersionRecord).decode
