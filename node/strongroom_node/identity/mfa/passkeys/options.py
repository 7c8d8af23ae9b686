"""Build the options of `navigator.credentials.create` and `get`, in WebAuthn's JSON form. No I/O."""

import hashlib
from collections.abc import Iterable
from typing import Any, Final

from strongroom_node.identity.mfa.passkeys.challenges import CHALLENGE_TTL_SECONDS
from strongroom_node.identity.mfa.records import Passkey, WebAuthnSettings
from strongroom_node.sdk.parsing.encoding import encode_base64url

ALGORITHMS: Final = (-7, -8, -257)
"""The COSE numbers of ES256, EdDSA and RS256, the set that WebAuthn recommends (Level 3, section 5.4)."""
_TIMEOUT_MILLISECONDS: Final = CHALLENGE_TTL_SECONDS * 1000


def derive_user_handle(method_id: str, entity_id: str) -> bytes:
    """Derive an entity's user handle. An authenticator overwrites a passkey with the same RP ID and user handle."""
    return hashlib.sha256(f"{method_id}/{entity_id}".encode()).digest()


def build_creation_options(
    settings: WebAuthnSettings, challenge: bytes, user_handle: bytes, user_name: str, passkeys: Iterable[Passkey]
) -> dict[str, Any]:
    """Return the options for creating a passkey on an authenticator that has none of the user's `passkeys`."""
    return {
        "challenge": encode_base64url(challenge),
        "rp": {"id": settings.rp_id, "name": settings.rp_name},
        "user": {"id": encode_base64url(user_handle), "name": user_name, "displayName": user_name},
        "pubKeyCredParams": [{"type": "public-key", "alg": algorithm} for algorithm in ALGORITHMS],
        "excludeCredentials": _describe_credentials(passkeys),
        "authenticatorSelection": {"residentKey": "preferred", "userVerification": "required"},
        "attestation": "none",
        "timeout": _TIMEOUT_MILLISECONDS,
    }


def build_request_options(settings: WebAuthnSettings, challenge: bytes, passkeys: Iterable[Passkey]) -> dict[str, Any]:
    """Return the options for an assertion by one of the user's passkeys."""
    return {
        "challenge": encode_base64url(challenge),
        "rpId": settings.rp_id,
        "allowCredentials": _describe_credentials(passkeys),
        "userVerification": "required",
        "timeout": _TIMEOUT_MILLISECONDS,
    }


def _describe_credentials(passkeys: Iterable[Passkey]) -> list[dict[str, Any]]:
    return [
        {"type": "public-key", "id": encode_base64url(passkey.credential_id), "transports": list(passkey.transports)}
        for passkey in passkeys
    ]
