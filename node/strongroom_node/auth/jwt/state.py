"""The OAuth state of a browser login. It is protected by a MAC and is not stored on the server.

Anyone may start a login. If that left data in memory or in the store, unauthenticated clients could fill it. The state
therefore carries the login's parameters itself. Only a login that the provider has confirmed writes a record, which
marks it as completed.
"""

import hmac
import math
from hashlib import blake2b
from typing import Final

import msgspec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.auth.jwt.record import CALLBACK_MODE_CLIENT
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url, encode_base64url
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

STATE_TTL_SECONDS: Final = 600
"""How long a user has to complete a login, as in Vault: enough to enter a password, find a phone and pass MFA."""
STATE_PREFIX: Final = "state/"
"""Storage prefix of login records, whose keys are `state/<expiry, Unix seconds as 16 hexadecimal digits>/<id>`.

The value is empty once the login is completed. Before that, it is the ID token that was posted, if any. A key with the
suffix `.result` holds the result of a login with `callback_mode=direct` until the client polls for it.
"""
STATE_CHARACTERS_MAX: Final = 8192
PAGE_SIZE: Final = 256

_ID_BYTES: Final = 16
_MAC_BYTES: Final = 32
_NONCE: Final = bytes(12)
"""The AES-GCM nonce for device codes. It can be constant, because each login's key encrypts only one message."""


class OAuthState(msgspec.Struct, frozen=True, array_like=True):
    """A login in progress. `client_nonce` is a hash, or empty if the client sent none."""

    id: bytes
    expires_at: int = msgspec.field(name="expires")
    role: str
    redirect_uri: str
    client_nonce: str
    callback_mode: str = CALLBACK_MODE_CLIENT
    client_address: str = ""
    """The address of the client that started a direct login, which the confirmation page shows."""
    encrypted_device_code: bytes = b""
    poll_interval: int = 0
    """The seconds between polls that the client of a device login was told; 0 for the default."""
    uses_device_pkce: bool = False

    @property
    def result_key(self) -> str:
        """Return the storage key under which a direct login's result is stored until the client polls for it."""
        return f"{self.storage_key}.result"

    @property
    def storage_key(self) -> str:
        """Return the storage key that marks this login as completed."""
        return f"{STATE_PREFIX}{self.expires_at:016x}/{self.id.hex()}"


def create_state(
    key: bytes, role: str, redirect_uri: str, client_nonce: str, now: float, callback_mode: str
) -> OAuthState:
    """Create the state for a new login."""
    client_nonce_hash = (
        derive_secret(key, "client", client_nonce.encode("utf-8", "surrogatepass")) if client_nonce else ""
    )
    return OAuthState(
        random_bytes(_ID_BYTES), int(now) + STATE_TTL_SECONDS, role, redirect_uri, client_nonce_hash, callback_mode
    )


def attach_device_code(key: bytes, state: OAuthState, device_code: str) -> OAuthState:
    """Add a device code to a new state, encrypted so that the client cannot redeem it for the provider's tokens."""
    encrypted = _derive_cipher(key, state).encrypt(_NONCE, device_code.encode(), None)
    return msgspec.structs.replace(state, encrypted_device_code=encrypted)


def read_device_code(key: bytes, state: OAuthState) -> str:
    """Return the device code of an authentic state."""
    return _derive_cipher(key, state).decrypt(_NONCE, state.encrypted_device_code, None).decode()


def _derive_cipher(key: bytes, state: OAuthState) -> AESGCM:
    return AESGCM(_compute_mac(key, b"device", state.id))


def encode_state(key: bytes, state: OAuthState) -> str:
    """Encode a state, with its MAC, for the OAuth `state` parameter."""
    packed = msgspec.msgpack.encode(state)
    return encode_base64url(_compute_mac(key, b"state", packed) + packed)


def decode_state(key: bytes, text: str, now: float) -> OAuthState | None:
    """Decode a state parameter. Return None unless it is authentic and unexpired."""
    if len(text) > STATE_CHARACTERS_MAX:
        return None
    try:
        raw = decode_base64url(text)
    except Base64Invalid:
        return None
    mac, packed = raw[:_MAC_BYTES], raw[_MAC_BYTES:]
    if not hmac.compare_digest(mac, _compute_mac(key, b"state", packed)):
        return None
    state = msgspec.msgpack.decode(packed, type=OAuthState)
    return state if now < state.expires_at else None


def derive_secret(key: bytes, purpose: str, value: bytes) -> str:
    """Derive a secret for one login from the state key.

    The secret is the OIDC nonce, the PKCE verifier, the confirmation page's token, or the hash of the client nonce.
    """
    return encode_base64url(_compute_mac(key, purpose.encode(), value))


def _compute_mac(key: bytes, purpose: bytes, value: bytes) -> bytes:
    return blake2b(purpose + b"\0" + value, key=key, digest_size=_MAC_BYTES).digest()


def mark_completed(tx: Transaction, state: OAuthState) -> bool:
    """Mark a login as completed. Return False if it already was."""
    if tx.get(state.storage_key) == b"":
        return False
    tx.put(state.storage_key, b"")
    if tx.get(state.result_key) is not None:
        tx.delete(state.result_key)
    return True


async def delete_expired_states(view: StorageView, now: float) -> float:
    """Delete the records of logins whose state has expired, since `decode_state` rejects such a state anyway.

    Return the expiry time of the oldest remaining record, or infinity if there is none.
    """
    while expired_keys := [
        state_key
        for state_key in view.walk(STATE_PREFIX, limit=PAGE_SIZE)
        if int(state_key.partition("/")[0], 16) <= now
    ]:
        with view.transaction() as tx:
            for state_key in expired_keys:
                tx.delete(STATE_PREFIX + state_key)
        await tx.commit()
    return min((int(first.partition("/")[0], 16) for first in view.walk(STATE_PREFIX, limit=1)), default=math.inf)
