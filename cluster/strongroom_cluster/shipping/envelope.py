"""Encrypt and sign the messages between two sites, because a load balancer between them may terminate TLS.

A message is: version (1) | receiver's public keys (64) | sender's public keys (64) | HPKE output | signature (64).
HPKE (RFC 9180) is used in base mode, which does not authenticate the sender, so the sender signs everything before the
signature with Ed25519 (section 9.1.1). HPKE's `info` contains the direction and the header, so that decryption fails if
a third party replaces the sender's keys and the signature with its own.

The signature is over the SHA-512 digest, because Ed25519 would hash a large message twice to sign it.
"""

from hashlib import sha512
from typing import Final, Literal, NamedTuple

from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from strongroom_cluster.errors import ClusterError

VERSION: Final = b"\x01"
SESSION_VERSION: Final = b"\x02"
"""The first byte of a message that `session.py` encrypted. Its header starts like that of a signed message."""

_KEY_BYTES: Final = 32
LINK_KEYS_BYTES: Final = 2 * _KEY_BYTES
"""The size of a site's private or public link keys: X25519, then Ed25519."""

_HEADER_BYTES: Final = len(VERSION) + 2 * LINK_KEYS_BYTES
_SIGNATURE_BYTES: Final = 64
_SUITE: Final = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)

Direction = Literal[b"strongroom site request", b"strongroom site response"]
REQUEST: Final = b"strongroom site request"
RESPONSE: Final = b"strongroom site response"


class EnvelopeInvalid(ClusterError):
    """A message is malformed, was modified, or is not from the expected sender to this receiver."""


class EnvelopeHeader(NamedTuple):
    """The public keys in a message's header. They are not authenticated until the message is verified."""

    receiver: bytes
    sender: bytes


def read_header(message: bytes) -> EnvelopeHeader:
    """Return the header of a signed message or a session message. Raises EnvelopeInvalid."""
    if len(message) <= _HEADER_BYTES or not message.startswith((VERSION, SESSION_VERSION)):
        raise EnvelopeInvalid("the replication message is malformed or has an unsupported version")
    return EnvelopeHeader(message[1 : 1 + LINK_KEYS_BYTES], message[1 + LINK_KEYS_BYTES : _HEADER_BYTES])


class LinkKeys:
    """One site's key pairs for one replication link, built from `LINK_KEYS_BYTES` random bytes. Thread-safe."""

    def __init__(self, private: bytes) -> None:
        self._decryption_key = X25519PrivateKey.from_private_bytes(private[:_KEY_BYTES])
        self._signing_key = Ed25519PrivateKey.from_private_bytes(private[_KEY_BYTES:])
        self.public = (
            self._decryption_key.public_key().public_bytes_raw() + self._signing_key.public_key().public_bytes_raw()
        )

    def seal(self, peer: bytes, direction: Direction, plaintext: bytes) -> bytes:
        """Encrypt a message for the site with the public keys `peer`, and sign it. Raises EnvelopeInvalid."""
        header = VERSION + peer + self.public
        try:
            receiver = X25519PublicKey.from_public_bytes(peer[:_KEY_BYTES])
            signed_data = header + _SUITE.encrypt(plaintext, receiver, direction + header)
        except ValueError as error:
            raise EnvelopeInvalid("the other site's public key is invalid") from error
        return signed_data + self._signing_key.sign(sha512(signed_data).digest())

    def open(self, peer: bytes, direction: Direction, message: bytes) -> bytes:
        """Verify that the site with the public keys `peer` sent a message, then decrypt it. Raises EnvelopeInvalid."""
        if read_header(message) != (self.public, peer):
            raise EnvelopeInvalid("the message belongs to another link")
        signed_data = message[:-_SIGNATURE_BYTES]
        try:
            sender = Ed25519PublicKey.from_public_bytes(peer[_KEY_BYTES:])
            sender.verify(message[-_SIGNATURE_BYTES:], sha512(signed_data).digest())
            return _SUITE.decrypt(
                signed_data[_HEADER_BYTES:], self._decryption_key, direction + signed_data[:_HEADER_BYTES]
            )
        except (InvalidSignature, InvalidTag, ValueError) as error:
            raise EnvelopeInvalid("the message was modified, or is not from the other site") from error
