"""Keys that stay in an HSM or a KMS, which a mount uses through `system.external_keys`.

A reference is `CONFIG:KEY`, as registered below `sys/external-keys/configs/` in the mount's namespace. An engine stores
the reference together with the public key, and passes both to every `sign`. That pins the key: a signature of any other
key fails verification, and is never returned.

All calls but `require_grant` are remote, so they cannot be part of a transaction. Each has a deadline, and checks that
the mount has a grant (permission) for the key. The calls work on any node. They also work during the *hold*, the period
after a takeover from Vault in which the cluster changes no external system. Error messages include the name of the
configuration. The calls raise:

- BadRequest: the reference is invalid, the mount has no grant, or the key does not support the operation.
- ExternalKeyReplaced (a BadRequest): the reference no longer resolves to the pinned key.
- ObjectUnusable: the key is disabled or missing in the HSM. Other keys still work.
- SystemUnreachable or Unavailable: the HSM is unreachable, too slow or overloaded. A later call may succeed.
- SystemRejected: the HSM rejects the configuration, such as its PIN.
"""

from dataclasses import dataclass
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, rsa
from cryptography.hazmat.primitives.hashes import HashAlgorithm

from strongroom_node.sdk.errors import BadRequest

ExternalPublicKey = (
    rsa.RSAPublicKey
    | ec.EllipticCurvePublicKey
    | ed25519.Ed25519PublicKey
    | mldsa.MLDSA44PublicKey
    | mldsa.MLDSA65PublicKey
    | mldsa.MLDSA87PublicKey
)


class ExternalKeyReplaced(BadRequest):
    """The reference resolves to a different key from the one that the engine has pinned."""


@dataclass(frozen=True, slots=True)
class SignatureScheme:
    """How to sign. The type of the key decides which of the fields apply."""

    hash: HashAlgorithm | None = None
    """Required for RSA and ECDSA. Ed25519 and ML-DSA sign the whole message, and ignore it."""
    pss_salt_bytes: int | None = None
    """For RSA: the salt length of RSASSA-PSS, or None for PKCS#1 v1.5.

    The cloud KMS providers support only a salt that is as long as the digest.
    """
    is_prehashed: bool = False
    """For RSA and ECDSA: whether the data is already the digest."""


class ExternalKeys(Protocol):
    """The external keys that one mount has a grant for."""

    def require_grant(self, reference: str) -> None:
        """Raise BadRequest unless the key is registered and the mount has a grant for it. Calls no HSM."""

    async def fetch_public_key(self, reference: str) -> ExternalPublicKey | None:
        """Return the current public key, for the engine to pin, or None for a symmetric key."""

    async def sign(self, reference: str, public_key: ExternalPublicKey, data: bytes, scheme: SignatureScheme) -> bytes:
        """Sign in the HSM, and verify the result with `public_key`. The encoding is `cryptography`'s: DER for ECDSA."""

    async def encrypt(self, reference: str, plaintext: bytes, associated_data: bytes = b"") -> bytes:
        """Encrypt in the HSM. The format of the ciphertext is the provider's."""

    async def decrypt(self, reference: str, ciphertext: bytes, associated_data: bytes = b"") -> bytes:
        """Decrypt in the HSM. Raises BadRequest for a ciphertext that this key did not produce."""
