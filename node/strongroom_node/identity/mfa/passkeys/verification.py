"""Verify a browser's WebAuthn responses with the `webauthn` library. No I/O.

Both functions return the challenge that the response was made for, which the caller must check.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import webauthn
from msgspec.structs import replace
from webauthn import helpers
from webauthn.helpers.cose import COSEAlgorithmIdentifier
from webauthn.helpers.exceptions import WebAuthnException

from strongroom_node.identity.mfa.passkeys.cbor_limits import check_authenticator_data, check_cbor
from strongroom_node.identity.mfa.passkeys.options import ALGORITHMS
from strongroom_node.identity.mfa.records import WEBAUTHN_RESPONSE_CHARACTERS_MAX, Passkey, WebAuthnSettings
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.parsing.encoding import decode_base64url

_CREDENTIAL_ID_BYTES_MAX: Final = 1023
"""The limit of WebAuthn Level 3, section 7.1."""
_PUBLIC_KEY_BYTES_MAX: Final = 1100
"""Enough for an RSA key of 8,192 bits in COSE form."""
_REASON_CHARACTERS_MAX: Final = 300


def verify_registration(
    settings: WebAuthnSettings, encoded: str, user_handle: bytes, now: float
) -> tuple[Passkey, bytes]:
    """Return the passkey of a new credential, without ID and name, and its challenge. Raises FactorRejected."""
    with _translate_errors("credential"):
        credential = helpers.parse_registration_credential_json(_decode(encoded))
        challenge = _read_challenge(credential.response.client_data_json)
        credential.response.attestation_object = _remove_attestation(credential.response.attestation_object)
        verified = webauthn.verify_registration_response(
            credential=credential,
            expected_challenge=challenge,
            expected_rp_id=settings.rp_id,
            expected_origin=list(settings.allowed_origins),
            require_user_verification=True,
            supported_pub_key_algs=[COSEAlgorithmIdentifier(algorithm) for algorithm in ALGORITHMS],
        )
        if len(verified.credential_id) > _CREDENTIAL_ID_BYTES_MAX:
            raise FactorRejected(f"the credential's ID exceeds {_CREDENTIAL_ID_BYTES_MAX} bytes")
        if len(verified.credential_public_key) > _PUBLIC_KEY_BYTES_MAX:
            raise FactorRejected(f"the credential's public key exceeds {_PUBLIC_KEY_BYTES_MAX} bytes")
        # Without an attestation, the library does not load the key, and an invalid one would lock its owner out.
        helpers.decoded_public_key_to_cryptography(helpers.decode_credential_public_key(verified.credential_public_key))
    passkey = Passkey(
        id="",
        name="",
        credential_id=verified.credential_id,
        public_key=verified.credential_public_key,
        user_handle=user_handle,
        transports=tuple(sorted({transport.value for transport in credential.response.transports or ()})),
        sign_count=verified.sign_count,
        is_synced=verified.credential_backed_up,
        creation_time=now,
    )
    return passkey, challenge


def verify_assertion(
    settings: WebAuthnSettings, encoded: str, passkeys: Sequence[Passkey], now: float
) -> tuple[Passkey, bytes]:
    """Return the passkey that signed an assertion, updated for this use, and the challenge. Raises FactorRejected.

    The signature counter must increase, unless it has always been 0, as it is for synced passkeys.
    """
    with _translate_errors("assertion"):
        credential = helpers.parse_authentication_credential_json(_decode(encoded))
        passkey = next((passkey for passkey in passkeys if passkey.credential_id == credential.raw_id), None)
        if passkey is None or (credential.response.user_handle or passkey.user_handle) != passkey.user_handle:
            raise FactorRejected("the passkey is not enrolled for this entity and MFA method")
        challenge = _read_challenge(credential.response.client_data_json)
        check_authenticator_data(credential.response.authenticator_data)
        verified = webauthn.verify_authentication_response(
            credential=credential,
            expected_challenge=challenge,
            expected_rp_id=settings.rp_id,
            expected_origin=list(settings.allowed_origins),
            credential_public_key=passkey.public_key,
            credential_current_sign_count=passkey.sign_count,
            require_user_verification=True,
        )
    used_passkey = replace(
        passkey, sign_count=verified.new_sign_count, is_synced=verified.credential_backed_up, last_used_time=now
    )
    return used_passkey, challenge


def _decode(encoded: str) -> str:
    if len(encoded) > WEBAUTHN_RESPONSE_CHARACTERS_MAX:
        raise FactorRejected(f"the WebAuthn response exceeds {WEBAUTHN_RESPONSE_CHARACTERS_MAX} characters")
    return decode_base64url(encoded).decode()


def _remove_attestation(attestation_object: bytes) -> bytes:
    """Drop a statement that a client sent unasked. Nothing relies on it, so its certificates need not be parsed."""
    check_cbor(attestation_object)
    data = helpers.parse_cbor(attestation_object)["authData"]
    if not isinstance(data, bytes):
        raise FactorRejected("invalid credential: authData is not a byte string")
    check_authenticator_data(data)
    return helpers.encode_cbor({"fmt": "none", "attStmt": {}, "authData": data})


def _read_challenge(client_data_json: bytes) -> bytes:
    client_data = helpers.parse_client_data_json(client_data_json)
    if client_data.cross_origin:  # the library ignores it, but another site could then frame an allowed origin
        raise FactorRejected("the passkey was used in a frame of another origin")
    return client_data.challenge


@contextmanager
def _translate_errors(kind: str) -> Iterator[None]:
    try:
        yield
    except FactorRejected:
        raise
    except WebAuthnException as error:
        reason = str(error).removesuffix(". See __cause__ for more info")[:_REASON_CHARACTERS_MAX]
        printable_reason = "".join(character if character.isprintable() else "?" for character in reason)
        raise FactorRejected(f"invalid {kind}: {printable_reason}") from None
    except Exception:  # noqa: BLE001 -- for malformed input, the library lets its parsers' errors of any type through
        raise FactorRejected(f"malformed {kind}: expected a PublicKeyCredential as JSON, in base64url") from None
