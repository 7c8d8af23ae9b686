"""Duo's Auth API: a push to the caller's phone, or a passcode.

Source: <https://duo.com/docs/authapi>.
"""

import hmac
from base64 import b64encode
from collections.abc import Mapping
from email.utils import formatdate
from hashlib import sha1
from typing import Any, Final
from urllib.parse import quote

from strongroom_node.identity.mfa.records import DuoSettings
from strongroom_node.identity.mfa.services.service import (
    PUSH_APPROVAL_TIMEOUT_SECONDS,
    FactorRejected,
    MFAServiceUser,
    ServiceEnvironment,
    get_nested,
    require_success,
)

_PREAUTH_PATH: Final = "/auth/v2/preauth"
_AUTH_PATH: Final = "/auth/v2/auth"


async def validate_factor(environment: ServiceEnvironment, settings: DuoSettings, caller: MFAServiceUser) -> None:
    """Run Duo's preauth check, then authenticate the user by push or passcode if Duo requires it."""
    user_fields = {"username": caller.username}
    preauth_result = get_nested(
        await _call_api(environment, settings, _PREAUTH_PATH, user_fields), "response", "result"
    )
    if preauth_result == "allow":
        return  # Duo's policy lets this user bypass MFA
    if preauth_result != "auth":
        raise FactorRejected("Duo denied this user, or the user is not enrolled")
    parameters = {**user_fields, "ipaddr": caller.address}
    if caller.passcode:
        parameters |= {"factor": "passcode", "passcode": caller.passcode}
    elif settings.use_passcode:
        raise FactorRejected("MFA credentials not supplied or incorrect")
    else:
        parameters |= {"factor": "push", "device": "auto", "pushinfo": settings.push_info}
    parameters = {name: value for name, value in parameters.items() if value}
    result = get_nested(await _call_api(environment, settings, _AUTH_PATH, parameters), "response", "result")
    if result != "allow":
        raise FactorRejected("Duo did not approve the authentication request")


async def _call_api(
    environment: ServiceEnvironment, settings: DuoSettings, path: str, fields: Mapping[str, str]
) -> Any:
    body, date = encode_form(fields), formatdate(environment.now())
    headers = {
        "Authorization": build_authorization(settings, "POST", path, body, date),
        "Date": date,
        "Content-Type": "application/x-www-form-urlencoded",
    }
    url = f"https://{settings.api_hostname}{path}"
    return require_success(
        await environment.send_request(
            "POST", url, headers=headers, body=body.encode(), timeout_seconds=PUSH_APPROVAL_TIMEOUT_SECONDS
        )
    )


def encode_form(fields: Mapping[str, str]) -> str:
    """Encode form fields in the canonical form that is signed: sorted and fully percent-encoded."""
    pairs = sorted((quote(name, safe="~"), quote(value, safe="~")) for name, value in fields.items())
    return "&".join(f"{name}={value}" for name, value in pairs)


def build_authorization(settings: DuoSettings, method: str, path: str, body: str, date: str) -> str:
    """Return the Authorization header, with an HMAC over the date, method, host, path and fields."""
    canonical_request = f"{date}\n{method.upper()}\n{settings.api_hostname.lower()}\n{path}\n{body}"
    # Duo's signature has always used SHA-1, which is not broken as an HMAC.
    mac = hmac.new(settings.secret_key.encode(), canonical_request.encode(), sha1).hexdigest()
    return "Basic " + b64encode(f"{settings.integration_key}:{mac}".encode()).decode()
