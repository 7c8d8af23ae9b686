"""Key derivation from a context, and nonce derivation from a plaintext for convergent encryption."""

from typing import Final

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.hmac import HMAC
from cryptography.hazmat.primitives.kdf import hkdf

from strongroom_node.engines.transit.record import HKDF

NONCE_KEY_BYTES: Final = 32
"""Size of the HMAC key for nonces, which convergent encryption derives in addition to the cipher key."""

COUNTER_KDF_OUTPUT_BYTES: Final = 32
"""Output size of the counter KDF. A cipher with a shorter key uses the leading bytes."""

_SHA256: Final = hashes.SHA256()
_COUNTER_LENGTH_FIELD: Final = (8 * COUNTER_KDF_OUTPUT_BYTES).to_bytes(4, "big")


def derive_key_bytes(kdf: str, secret: bytes, context: bytes, size: int) -> bytes:
    """Derive `size` bytes for a context, with unsalted HKDF (RFC 5869) or one block of the legacy counter KDF.

    The counter KDF is Vault's variant of NIST SP 800-108 with HMAC-SHA256: the counter starts at 0, and there is no
    label or separator.
    """
    if kdf == HKDF:
        return hkdf.HKDF(_SHA256, size, None, context).derive(secret)
    return compute_hmac_sha256(secret, b"\x00\x00\x00\x00" + context + _COUNTER_LENGTH_FIELD)[:size]


def derive_convergent_nonce(secret: bytes, plaintext: bytes, associated_data: bytes, size: int) -> bytes:
    """Derive the nonce for a plaintext from a context's nonce key.

    The nonce must also depend on the associated data. Otherwise one nonce would authenticate the same plaintext with
    different associated data, and two such tags reveal the authentication key (NIST SP 800-38D, appendix A). Without
    associated data the nonce equals Vault's. Decryption is compatible either way, because the nonce is part of the
    ciphertext.
    """
    digest = compute_hmac_sha256(secret, plaintext)
    return (compute_hmac_sha256(secret, digest + associated_data) if associated_data else digest)[:size]


def compute_hmac_sha256(key: bytes, data: bytes) -> bytes:
    """Compute HMAC-SHA256."""
    mac = HMAC(key, _SHA256)
    mac.update(data)
    return mac.finalize()
