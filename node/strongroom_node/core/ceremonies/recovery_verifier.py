"""Checks the recovery key without the seal, so that recovery keys still work while the KMS is unreachable. No I/O.

The verifier is two HMAC-SHA256 tags under a key derived from the root key, so write access to the storage is not enough
to forge one. The input of both tags includes the wrapped recovery key, because an earlier release may have
replaced that key without updating the verifier. The verifier is then detected as stale, so the old key is rejected.
"""

import hashlib
import hmac
from typing import Final

_TAG_BYTES: Final = hashlib.sha256().digest_size
_CONTEXT: Final = b"strongroom recovery key verifier v1"


def build_verifier(root_key: bytes, wrapped_key: bytes, recovery_key: bytes) -> bytes:
    """Build the verifier of `recovery_key`, whose stored form is `wrapped_key`."""
    return _compute_tag(root_key, wrapped_key, b"") + _compute_tag(root_key, wrapped_key, recovery_key)


def is_verifier_current(verifier: bytes, root_key: bytes, wrapped_key: bytes) -> bool:
    """Return whether a verifier was built under this root key for this stored recovery key."""
    return hmac.compare_digest(verifier[:_TAG_BYTES], _compute_tag(root_key, wrapped_key, b""))


def _compute_tag(root_key: bytes, wrapped_key: bytes, recovery_key: bytes) -> bytes:
    key = hmac.digest(root_key, _CONTEXT, "sha256")
    return hmac.digest(key, hashlib.sha256(wrapped_key).digest() + recovery_key, "sha256")
