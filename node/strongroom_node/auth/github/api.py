"""Fetch a token's owner, and the owner's organizations and teams, from the GitHub API.

Source: https://docs.github.com/en/rest (version 2022-11-28)
"""

import re
from dataclasses import dataclass
from typing import Final

import msgspec

from strongroom_node.auth.github.engine import is_valid_map_key
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web.status import require_available

BASE_URL: Final = "https://api.github.com/"
PAGE_SIZE: Final = 100
"""GitHub's maximum page size."""
PAGES_MAX: Final = 20
"""Maximum number of pages to fetch for one list. No user is in 2,000 teams.

Without this limit, a server that always links a next page would stall a login forever.
"""

_TOKEN: Final = re.compile(r"[!-~]{1,512}")


class Organization(msgspec.Struct, frozen=True):
    """An organization. Its ID is permanent, but its name can change."""

    id: int
    login: str


class Team(msgspec.Struct, frozen=True):
    """A team of an organization."""

    name: str
    slug: str
    organization: Organization


class _User(msgspec.Struct):
    login: str


@dataclass(frozen=True, slots=True)
class GitHubUser:
    """The owner of a token, with their organizations and teams."""

    login: str
    organizations: list[Organization]
    teams: list[Team]


async def fetch_token_owner(client: web.WebClient, base_url: str, token: str) -> GitHubUser:
    """Return the owner of a token. Raise PermissionDenied if the token is invalid or lacks the required scope."""
    if _TOKEN.fullmatch(token) is None:
        raise BadRequest("invalid token")
    user = (await _fetch_page(client, base_url, "user", token, _User))[0]
    if not is_valid_map_key(user.login):  # it becomes the alias name, which policy templates use
        raise PermissionDenied
    organizations = await _fetch_all_pages(client, base_url, "user/orgs", token, list[Organization])
    return GitHubUser(
        user.login, organizations, await _fetch_all_pages(client, base_url, "user/teams", token, list[Team])
    )


async def fetch_organization_id(client: web.WebClient, base_url: str, name: str) -> int:
    """Return an organization's ID, which needs no token. Raise RequestError."""
    return (await _fetch_page(client, base_url, f"orgs/{name}", "", Organization))[0].id


async def _fetch_all_pages[T](
    client: web.WebClient, base_url: str, path: str, token: str, response_type: type[list[T]]
) -> list[T]:
    """Fetch all pages of a list. Build each URL locally, so that a Link header cannot send the token elsewhere."""
    all_items: list[T] = []
    for page in range(1, PAGES_MAX + 1):
        query = f"per_page={PAGE_SIZE}" if page == 1 else f"page={page}&per_page={PAGE_SIZE}"  # as Vault sends it
        items, has_more = await _fetch_page(client, base_url, f"{path}?{query}", token, response_type)
        all_items += items
        if not has_more:
            return all_items
    raise UpstreamFailed("GitHub's response has too many pages")


async def _fetch_page[T](
    client: web.WebClient, base_url: str, path: str, token: str, response_type: type[T]
) -> tuple[T, bool]:
    """Return one decoded response, and whether there is a next page."""
    headers = {
        "Accept": "application/vnd.github.v3+json",
        "User-Agent": "strongroom",  # GitHub rejects requests without a User-Agent
        "X-GitHub-Api-Version": "2022-11-28",
    }
    if token:
        headers["Authorization"] = f"Bearer {token}"
    try:
        response = await client.send_request("GET", (base_url or BASE_URL) + path, headers=headers)
    except web.WebRequestFailed as error:
        raise SystemUnreachable(f"GitHub is unreachable: {error}") from error
    _check_status(response)
    try:
        return msgspec.json.decode(response.body, type=response_type), 'rel="next"' in response.headers.get("link", "")
    except JSON_ERRORS:
        raise UpstreamFailed("GitHub returned an unexpected response") from None


def _check_status(response: web.WebResponse) -> None:
    """Raise an error for any status but 200. GitHub also uses 403 for rate limits."""
    if response.status == 200:
        return
    if response.status == 401:
        raise PermissionDenied("GitHub rejected the token as invalid")
    require_available(response, system="GitHub", is_throttled=_is_rate_limited(response))
    if response.status == 403:
        raise PermissionDenied(
            "GitHub denied access: the token needs the scope read:org and the organization's approval"
        )
    raise UpstreamFailed(f"GitHub returned status {response.status}")


def _is_rate_limited(response: web.WebResponse) -> bool:
    """Return whether a 403 is a rate limit error. Some have no header and say so only in the body."""
    has_limit_header = response.headers.get("x-ratelimit-remaining") == "0" or "retry-after" in response.headers
    return response.status == 403 and (has_limit_header or b"rate limit" in response.body.lower())
