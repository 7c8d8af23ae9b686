"""Okta's Factors API: a push to Okta Verify.

Source: <https://developer.okta.com/docs/reference/api/factors/>.
"""

import json
from functools import partial
from typing import Any, Final
from urllib.parse import quote, urlencode

from strongroom_node.identity.mfa.records import OktaSettings
from strongroom_node.identity.mfa.services.service import (
    PUSH_APPROVAL_TIMEOUT_SECONDS,
    FactorRejected,
    MFAServiceUser,
    ServiceEnvironment,
    get_nested,
    require_success,
)
from strongroom_node.sdk.web.response import WebDisconnected
from strongroom_node.sdk.web.segments import quote_segment

_POLL_INTERVAL_SECONDS: Final = 1.0
_NOT_FOUND: Final = 404


async def validate_factor(environment: ServiceEnvironment, settings: OktaSettings, caller: MFAServiceUser) -> None:
    """Send a push notification to the user's device and poll for the result."""
    user_id = await _fetch_user_id(environment, settings, caller.username)
    factors = await _call_api(environment, settings, "GET", f"users/{user_id}/factors")
    factor_id = next((_quote_id(item) for item in factors if _is_push(item)), "") if isinstance(factors, list) else ""
    if not factor_id:
        raise FactorRejected("this user has no device enrolled for Okta Verify push")
    factor_path = f"users/{user_id}/factors/{factor_id}"
    response = await _call_api(environment, settings, "POST", f"{factor_path}/verify")
    # Use only the last segment of the poll URL, so that the response cannot direct our API token elsewhere.
    transaction = quote_segment(str(get_nested(response, "_links", "poll", "href") or "").rpartition("/")[2])
    deadline = environment.now() + PUSH_APPROVAL_TIMEOUT_SECONDS
    while (
        (result := get_nested(response, "factorResult")) == "WAITING" and transaction and environment.now() < deadline
    ):
        await environment.sleep(_POLL_INTERVAL_SECONDS)
        response = await _call_api(environment, settings, "GET", f"{factor_path}/transactions/{transaction}")
    if result != "SUCCESS":
        raise FactorRejected("the Okta Verify push was not approved")


async def _fetch_user_id(environment: ServiceEnvironment, settings: OktaSettings, username: str) -> str:
    if settings.primary_email:
        user = await _find_user_by_email(environment, settings, username)
    else:
        user = await _call_api(environment, settings, "GET", f"users/{quote_segment(username)}")
    user_id = _quote_id(user)
    if not user_id:
        raise FactorRejected("user not found in Okta")
    return user_id


async def _find_user_by_email(environment: ServiceEnvironment, settings: OktaSettings, email: str) -> Any:
    """Return the only user with this primary email address. `users/{name}` would match only an ID or a login."""
    query = urlencode({"filter": f"profile.email eq {json.dumps(email, ensure_ascii=False)}"}, quote_via=quote)
    users = await _call_api(environment, settings, "GET", f"users?{query}")
    if isinstance(users, list) and len(users) > 1:
        raise FactorRejected("more than one user in Okta has this primary email address")
    user = users[0] if isinstance(users, list) and users else None
    if str(get_nested(user, "profile", "email") or "").lower() != email.lower():
        raise FactorRejected("no user in Okta has this primary email address")
    return user


async def _call_api(environment: ServiceEnvironment, settings: OktaSettings, method: str, path: str) -> Any:
    url = f"https://{settings.org_name}.{settings.base_url}/api/v1/{path}"
    headers = {
        "Authorization": f"SSWS {settings.api_token}",
        "Accept": "application/json",
        "Content-Type": "application/json",
    }
    send = partial(environment.send_request, method, url, headers=headers, body=b"{}" if method == "POST" else None)
    try:
        response = await send()
    except WebDisconnected:
        response = await send()  # at worst, the user gets a second push, and only the second is polled
    return None if response.status == _NOT_FOUND else require_success(response)


def _is_push(factor: Any) -> bool:
    expected = {"factorType": "push", "provider": "OKTA", "status": "ACTIVE"}
    return all(get_nested(factor, name) == value for name, value in expected.items())


def _quote_id(item: Any) -> str:
    """Return the ID of an Okta object, percent-encoded for use in a URL path."""
    return quote_segment(str(get_nested(item, "id") or ""))
