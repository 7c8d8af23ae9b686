"""Call Okta's Authentication and Users APIs.

Source: https://developer.okta.com/docs/reference/api/authn/
"""

import re
from typing import Any, Final
from urllib.parse import quote

import msgspec

from strongroom_node.auth.okta.engine import Config
from strongroom_node.sdk.api import (
    CredentialsInvalid,
    SystemUnreachable,
    UpstreamFailed,
    WebClient,
    WebRequestFailed,
    WebResponse,
)
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web.status import require_available

GROUP_PAGES_MAX: Final = 50
"""Maximum number of pages of a user's groups. It ends the loop if a server always links a next page."""
RESPONSE_BYTES_MAX: Final = 8 << 20
"""Maximum size of a response. Okta may return all groups of a user in one page, with about 1 KB for each."""

AUTHENTICATION_FAILED_MESSAGE: Final = "okta authentication failed"

_NEXT_LINK: Final = re.compile(r'<([^<>]*)>; rel="next"')


class _Profile(msgspec.Struct):
    login: str = ""
    name: str = ""


class _Resource(msgspec.Struct):
    """A user or a group."""

    id: str = ""
    profile: _Profile = msgspec.field(default_factory=_Profile)


class _Challenge(msgspec.Struct, rename="camel"):
    correct_answer: int | None = None


class _FactorDetails(msgspec.Struct):
    challenge: _Challenge = msgspec.field(default_factory=_Challenge)


class Factor(msgspec.Struct, rename="camel"):
    """A second factor in which the user is enrolled."""

    id: str = ""
    factor_type: str = ""
    provider: str = ""
    details: _FactorDetails = msgspec.field(default_factory=_FactorDetails, name="_embedded")


class _TransactionDetails(msgspec.Struct):
    user: _Resource = msgspec.field(default_factory=_Resource)
    factors: list[Factor] = []
    factor: Factor = msgspec.field(default_factory=Factor)


class AuthnTransaction(msgspec.Struct, rename="camel"):
    """The state of a login in Okta."""

    status: str
    state_token: str = ""
    factor_result: str = ""
    details: _TransactionDetails = msgspec.field(default_factory=_TransactionDetails, name="_embedded")

    def __repr__(self) -> str:
        """Omit the state token."""
        return f"<AuthnTransaction {self.status}>"


class OktaAPI:
    """The API of one organization. Its methods raise SystemUnreachable or UpstreamFailed if Okta fails."""

    def __init__(self, client: WebClient, config: Config) -> None:
        self._client = client
        self._config = config

    async def verify_password(self, username: str, password: str) -> AuthnTransaction:
        """Start a login. Raises CredentialsInvalid."""
        return await self._post_authn("", {"username": username, "password": password})

    async def verify_factor(self, factor: Factor, state_token: str, passcode: str = "") -> AuthnTransaction:
        """Verify a passcode, or send or poll a push notification. Raises CredentialsInvalid."""
        body = {"stateToken": state_token} | ({"passCode": passcode} if passcode else {})
        return await self._post_authn(f"/factors/{quote(factor.id, safe='')}/verify", body)

    async def _post_authn(self, path: str, body: dict[str, str]) -> AuthnTransaction:
        response = await self._send_request("POST", f"{self._config.origin}/api/v1/authn{path}", body)
        if response.status in {400, 401, 403}:
            if b"E0000011" in response.body and not path:
                raise UpstreamFailed("Okta rejected api_token")
            raise CredentialsInvalid(AUTHENTICATION_FAILED_MESSAGE)
        return _decode(response, AuthnTransaction)

    async def list_groups(self, user_id: str) -> list[str]:
        """Return the names of a user's groups. Reject a page link to another host, which would leak the API token."""
        origin, names = self._config.origin, list[str]()
        url = f"{origin}/api/v1/users/{quote(user_id, safe='')}/groups"
        for _ in range(GROUP_PAGES_MAX):
            response = await self._send_request("GET", url)
            if response.status in {401, 403}:
                raise UpstreamFailed("Okta rejected api_token, which must be able to read users and groups")
            names += [group.profile.name for group in _decode(response, list[_Resource]) if group.profile.name]
            link = _NEXT_LINK.search(response.headers.get("link", ""))
            if link is None:
                return names
            url = link[1]
            if not url.startswith(origin + "/"):
                raise UpstreamFailed("Okta returned a pagination link to a different host")
        raise UpstreamFailed("Okta's list of groups has too many pages")

    async def _send_request(self, method: str, url: str, body: Any = None) -> WebResponse:
        headers = {"Accept": "application/json", "Content-Type": "application/json"}
        if self._config.api_token:
            headers["Authorization"] = f"SSWS {self._config.api_token}"
        content = None if body is None else msgspec.json.encode(body)
        try:
            response = await self._client.send_request(
                method, url, headers=headers, body=content, bytes_max=RESPONSE_BYTES_MAX
            )
        except WebRequestFailed as error:
            raise SystemUnreachable(f"Okta is unreachable: {error}") from None
        require_available(response, system="Okta")
        return response


def _decode[T](response: WebResponse, response_type: type[T]) -> T:
    if response.status != 200:
        raise UpstreamFailed(f"Okta returned status {response.status}")
    try:
        return msgspec.json.decode(response.body, type=response_type)
    except JSON_ERRORS:
        raise UpstreamFailed("Okta returned an unexpected response") from None
