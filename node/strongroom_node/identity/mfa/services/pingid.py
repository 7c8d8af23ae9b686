"""PingID's API: a push notification that the user confirms with a swipe.

Requests and responses are JSON, signed with the key from the settings file.
Source: <https://developer.pingidentity.com/pingid-api/>.
"""

import json
from datetime import UTC, datetime
from typing import Any, Final

from joserfc import jws
from joserfc.errors import JoseError
from joserfc.jwk import OctKey

from strongroom_node.identity.mfa.records import PingIDSettings
from strongroom_node.identity.mfa.services.service import (
    PUSH_APPROVAL_TIMEOUT_SECONDS,
    FactorRejected,
    MFAServiceUser,
    ServiceEnvironment,
    get_nested,
)
from strongroom_node.sdk.web import WebRequestFailed

_API_VERSION: Final = "4.9"
_SUCCESS_ERROR_ID: Final = 200
_REGISTRY: Final = jws.JWSRegistry(algorithms=["HS256"], strict_check_header=False)


async def validate_factor(environment: ServiceEnvironment, settings: PingIDSettings, caller: MFAServiceUser) -> None:
    """Request a confirmation on the user's device. PingID responds once the user has swiped."""
    request_body = {"spAlias": "web", "userName": caller.username, "authType": "CONFIRM", "clientData": None}
    response = await environment.send_request(
        "POST",
        f"{settings.idp_url.rstrip('/')}/rest/4/authonline/do",
        headers={"Content-Type": "application/json"},
        body=sign_payload(
            settings, {"reqHeader": _build_request_header(environment, settings), "reqBody": request_body}
        ),
        timeout_seconds=PUSH_APPROVAL_TIMEOUT_SECONDS,
    )
    if get_nested(verify_response(settings, response.body), "responseBody", "errorId") != _SUCCESS_ERROR_ID:
        raise FactorRejected("PingID did not approve the authentication request")


def _build_request_header(environment: ServiceEnvironment, settings: PingIDSettings) -> dict[str, Any]:
    now = datetime.fromtimestamp(environment.now(), UTC)
    return {
        "locale": "en",
        "orgAlias": settings.org_alias,
        "secretKey": settings.token,
        "timestamp": now.strftime("%Y-%m-%d %H:%M:%S.") + f"{now.microsecond // 1000:03d}",
        "version": _API_VERSION,
    }


def sign_payload(settings: PingIDSettings, payload: dict[str, Any]) -> bytes:
    """Sign a request payload as a compact JWS."""
    header = {"alg": "HS256", "org_alias": settings.org_alias, "token": settings.token}
    signed = jws.serialize_compact(header, json.dumps(payload), OctKey.import_key(settings.key), registry=_REGISTRY)
    return signed.encode()


def verify_response(settings: PingIDSettings, body: bytes) -> Any:
    """Return the payload of a signed response. Raise WebRequestFailed unless it is signed with the configured key."""
    try:
        verified = jws.deserialize_compact(body, OctKey.import_key(settings.key), registry=_REGISTRY)
        return json.loads(verified.payload)
    except JoseError, ValueError, RecursionError:
        raise WebRequestFailed("failed to verify the signature of the PingID response") from None
