"""Google Workspace (`provider_config` `gsuite`): fetch a user's groups and custom schemas from the Directory API.

Source: https://developers.google.com/identity/protocols/oauth2/service-account, and the Admin SDK's `groups.list` and
`users.get`.
"""

import asyncio
import os
from collections import deque
from pathlib import Path
from typing import Annotated, Any, Final
from urllib.parse import urlencode

import msgspec

from strongroom_client.common.paths import is_file
from strongroom_node.auth.jwt.claims import read_user_claim, with_claim
from strongroom_node.auth.jwt.record import Role
from strongroom_node.sdk.cloud.gcp import client as gcp
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.jwt.claims import Claims
from strongroom_node.sdk.jwt.failures import ProviderUnreachable
from strongroom_node.sdk.jwt.provider import request_json
from strongroom_node.sdk.jwt.provider_cache import ProviderCache
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.system import SystemView
from strongroom_node.sdk.web import WebRequestFailed
from strongroom_node.sdk.web.segments import quote_segment

DIRECTORY_URL: Final = "https://admin.googleapis.com/admin/directory/v1"
_SCOPES: Final = tuple(f"https://www.googleapis.com/auth/admin.directory.{kind}.readonly" for kind in ("group", "user"))

LOOKUP_TIMEOUT_SECONDS: Final = 50.0
"""Total timeout for the directory requests of one login. Vault's CLI waits 60 s."""
GROUP_REQUESTS_MAX: Final = 1000
"""Maximum number of `groups.list` requests per login.

Finding each group's parents takes one request. Google's default quota is 2,400 a minute.
"""


class GoogleSettings(msgspec.Struct, frozen=True):
    """The `provider_config` settings. `gsuite_service_account` is a key file's path or its content."""

    gsuite_service_account: str = ""
    gsuite_admin_impersonate: str = ""
    impersonate_principal: str = ""
    fetch_groups: bool = False
    fetch_user_info: bool = False
    groups_recurse_max_depth: Annotated[int, msgspec.Meta(ge=0)] = 0
    user_custom_schemas: str = ""
    domain: str = ""

    def __repr__(self) -> str:
        """Omit the service account's key."""
        return "<GoogleSettings>"


class _KeyFile(msgspec.Struct, frozen=True):
    client_email: str
    private_key: str
    private_key_id: str = ""
    token_uri: str = gcp.TOKEN_URL


class _Token(msgspec.Struct):
    access_token: str


class _Group(msgspec.Struct):
    email: str


class _GroupPage(msgspec.Struct, rename="camel"):
    groups: tuple[_Group, ...] = ()
    next_page_token: str = ""


class _User(msgspec.Struct, rename="camel"):
    custom_schemas: dict[str, dict[str, Any]] = {}


def require_key_access(settings: GoogleSettings, system: SystemView) -> None:
    """Raise BadRequest if the key is not inline and the mount may not use the node's files or environment."""
    if not settings.gsuite_service_account.lstrip().startswith("{"):
        system.require_host_identity("set gsuite_service_account to the content of the JSON key")


def sign_assertion(settings: GoogleSettings, now: float) -> tuple[str, str]:
    """Return the token endpoint and a signed grant for it (RFC 7523). Blocks. Raises ValueError for an unusable key."""
    source = settings.gsuite_service_account
    if not source and not settings.impersonate_principal:
        source = os.environ.get("GOOGLE_APPLICATION_CREDENTIALS", "")
    if not source:
        raise ValueError(
            "gsuite_service_account is required: impersonate_principal and GCE credentials are not supported"
        )
    try:
        key_file = msgspec.json.decode(
            source if source.lstrip().startswith("{") else _read_key_file(source), type=_KeyFile
        )
        key = msgspec.convert(key_file, gcp.ServiceAccountKey, from_attributes=True)
        gcp.validate_key(key)
        subject, url = settings.gsuite_admin_impersonate, key_file.token_uri
        return url, gcp.sign_assertion(key, _SCOPES, now, subject=subject, audience=url)
    except (*JSON_ERRORS, OSError, ValueError, BadRequest):
        # One message for every cause, so that it reveals nothing about the node's files.
        raise ValueError("gsuite_service_account is neither a service account's JSON key nor the path of one") from None


def _read_key_file(path: str) -> bytes:
    if not is_file(path):  # a pipe would block the thread
        raise FileNotFoundError
    with Path(path).open("rb") as file:
        return file.read(gcp.KEY_FILE_CHARACTERS_MAX)


class GoogleDirectory:
    """Calls the Directory API as a service account, whose access token is cached."""

    def __init__(self, settings: GoogleSettings, system: SystemView) -> None:
        """Store the settings. The access token is fetched on first use."""
        self._settings = settings
        self._system = system
        self._access_token: ProviderCache[str] = ProviderCache(self._fetch_access_token, system.now)

    async def extend_claims(self, claims: Claims, role: Role) -> Claims:
        """Return the claims with the user's custom schemas and groups, as configured. Raises WebRequestFailed."""
        settings, user = self._settings, read_user_claim(claims, role)
        try:
            async with asyncio.timeout(LOOKUP_TIMEOUT_SECONDS):
                if settings.fetch_user_info and settings.user_custom_schemas:
                    query = {"projection": "custom", "customFieldMask": settings.user_custom_schemas}
                    profile = await self._get(f"users/{quote_segment(user)}", _User, fields="customSchemas", **query)
                    claims = {**claims, **profile.custom_schemas}
                if settings.fetch_groups and role.groups_claim:
                    claims = with_claim(claims, role.groups_claim, await self._list_groups(user))
        except TimeoutError:
            raise ProviderUnreachable(
                f"the Google directory lookup timed out after {LOOKUP_TIMEOUT_SECONDS:.0f}s"
            ) from None
        return claims

    async def _list_groups(self, user: str) -> list[str]:
        """Return the emails of the user's groups, and of their ancestors up to `groups_recurse_max_depth`.

        The search is breadth first, so that each group is visited once, at its lowest depth, even in a cycle.
        """
        groups: dict[str, None] = {}
        queries = deque([(user, 0, "")])
        for _ in range(GROUP_REQUESTS_MAX):
            member, depth, page_token = queries.popleft()
            query = {"userKey": member, "domain": self._settings.domain, "pageToken": page_token}
            page = await self._get("groups", _GroupPage, fields="nextPageToken,groups(email)", **query)
            if page.next_page_token:
                queries.appendleft((member, depth, page.next_page_token))
            for group in page.groups:
                if group.email not in groups and depth < self._settings.groups_recurse_max_depth:
                    queries.append((group.email, depth + 1, ""))
                groups[group.email] = None
            if not queries:
                return list(groups)
        raise WebRequestFailed(
            f"the group lookup exceeded {GROUP_REQUESTS_MAX} requests: lower groups_recurse_max_depth"
        )

    async def _get[T](self, path: str, response_type: type[T], **query: str) -> T:
        url = f"{DIRECTORY_URL}/{path}?{urlencode({name: value for name, value in query.items() if value})}"
        return await request_json(
            "GET", url, response_type, headers={"Authorization": f"Bearer {await self._access_token.get()}"}
        )

    async def _fetch_access_token(self) -> str:
        require_key_access(self._settings, self._system)
        try:
            url, assertion = await self._system.run_blocking(sign_assertion, self._settings, self._system.now())
        except ValueError as error:
            raise WebRequestFailed(str(error)) from error
        form = urlencode({"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion": assertion})
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        return (await request_json("POST", url, _Token, headers=headers, body=form.encode())).access_token
