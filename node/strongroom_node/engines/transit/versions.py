"""Generation of key material for new versions, and loading of stored versions."""

from typing import Final

import msgspec
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from strongroom_node.engines.transit.asymmetric import (
    ECDSAVersion,
    Ed25519Version,
    RSAVersion,
    ed25519_stored,
    private_der,
    public_der,
)
from strongroom_node.engines.transit.key_types import HMAC_KEY_BYTES, KINDS, Family, Kind
from strongroom_node.engines.transit.material import CipherVersion, KeyVersion, Stored
from strongroom_storage.crypto.entropy import random_bytes

PUBLIC_EXPONENT: Final = 65537

_CLASSES: Final[dict[Family, type[KeyVersion]]] = {
    Family.AEAD: CipherVersion,
    Family.ECDSA: ECDSAVersion,
    Family.ED25519: Ed25519Version,
    Family.RSA: RSAVersion,
    Family.HMAC: KeyVersion,
}


def generate(kind: Kind, key_size: int) -> Stored:
    """Generate key material. `key_size` applies to HMAC keys only.

    RSA takes from 50 ms to several seconds, so generate it off the event loop.
    """
    match kind.family:
        case Family.AEAD:
            return of_raw(kind, random_bytes(kind.key_bytes))
        case Family.HMAC:
            return of_raw(kind, random_bytes(key_size))
        case Family.ED25519:
            return of_ed25519(ed25519.Ed25519PrivateKey.generate())
        case Family.ECDSA:
            if kind.curve is None:
                raise ValueError(f"{kind.name} has no curve")
            return of_private(kind, ec.generate_private_key(kind.curve))
        case Family.RSA:
            return of_private(kind, rsa.generate_private_key(PUBLIC_EXPONENT, kind.bits))


def of_raw(kind: Kind, secret: bytes) -> Stored:
    """Build the version record for a symmetric key. A key of type `hmac` is its own HMAC key."""
    mac = secret if kind.family is Family.HMAC else random_bytes(HMAC_KEY_BYTES)
    return Stored(type=kind.name, secret=secret, mac=mac)


def of_ed25519(private: ed25519.Ed25519PrivateKey) -> Stored:
    """Build the version record for an Ed25519 key, with a new HMAC key."""
    return ed25519_stored(private, random_bytes(HMAC_KEY_BYTES))


def of_private(kind: Kind, private: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey) -> Stored:
    """Build the version record for an RSA or ECDSA private key, with a new HMAC key."""
    return Stored(
        type=kind.name,
        secret=private_der(private),
        public=public_der(private.public_key()),
        mac=random_bytes(HMAC_KEY_BYTES),
    )


def of_public(kind: Kind, public: bytes) -> Stored:
    """Build a version record without a private key. `public` is DER."""
    return Stored(type=kind.name, public=public, mac=random_bytes(HMAC_KEY_BYTES))


def open_version(packed: bytes) -> KeyVersion:
    """Decode a stored version record into the `KeyVersion` for its key type."""
    stored = decode(packed)
    return _CLASSES[KINDS[stored.type].family](stored)


encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(Stored).decode
