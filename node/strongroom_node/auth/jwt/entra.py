"""Microsoft Entra ID (`provider_config` `azure`): fetch a user's groups from Microsoft Graph.

A token holds at most 200 groups. Beyond that, it has an overage claim that points to Graph instead.

Source: https://learn.microsoft.com/entra/identity-platform/id-token-claims-reference#groups-overage-claim
"""

import ssl
from typing import Final
from urllib.parse import urlsplit

import msgspec

from strongroom_node.auth.jwt.claims import find_claim, with_claim
from strongroom_node.auth.jwt.record import Role
from strongroom_node.sdk.jwt.claims import Claims
from strongroom_node.sdk.jwt.provider import request_json
from strongroom_node.sdk.web import WebRequestFailed
from strongroom_node.sdk.web.segments import quote_segment

GRAPH_URLS: Final = {
    "graph.microsoft.com": "https://graph.microsoft.com",
    "graph.windows.net": "https://graph.microsoft.com",
    "graph.microsoft.us": "https://graph.microsoft.us",
    "graph.microsoftazure.us": "https://graph.microsoft.us",
    "dod-graph.microsoft.us": "https://dod-graph.microsoft.us",
    "microsoftgraph.chinacloudapi.cn": "https://microsoftgraph.chinacloudapi.cn",
    "graph.chinacloudapi.cn": "https://microsoftgraph.chinacloudapi.cn",
}
"""Maps the host in an overage claim, which may be the retired Azure AD Graph, to a Microsoft Graph URL.

Access tokens are sent only to these URLs.
"""

_GRAPH_HOST_BY_ISSUER: Final = {
    "login.microsoftonline.us": "graph.microsoft.us",
    "login.partner.microsoftonline.cn": "microsoftgraph.chinacloudapi.cn",
}


class EntraSettings(msgspec.Struct, frozen=True):
    """The `provider_config` settings. With `fetch_groups`, groups come from Graph even without an overage claim."""

    fetch_groups: bool = False


class _MemberObjects(msgspec.Struct):
    value: list[str]


class EntraDirectory:
    """A Microsoft Graph client that uses the access token of the user who is logging in."""

    def __init__(self, settings: EntraSettings, tls: ssl.SSLContext | None) -> None:
        """`tls` trusts `oidc_discovery_ca_pem`, which Vault also applies to Graph."""
        self._settings = settings
        self._tls = tls

    async def extend_claims(self, claims: Claims, role: Role, access_token: str, *, is_caller_supplied: bool) -> Claims:
        """Return the claims with the user's groups from Graph, if they are needed. Raises WebRequestFailed."""
        if not role.groups_claim:
            return claims
        if self._settings.fetch_groups:
            url = _build_user_url(claims, is_caller_supplied=is_caller_supplied)
        elif find_claim(claims, role.groups_claim) is not None or not (
            url := _read_overage_url(claims, role.groups_claim)
        ):
            return claims
        if not access_token:
            raise WebRequestFailed(
                "Microsoft Graph needs an access token: use the code flow or distributed_claim_access_token"
            )
        headers = {"Authorization": f"Bearer {access_token}", "Content-Type": "application/json"}
        body = b'{"securityEnabledOnly":false}'
        groups = await request_json("POST", url, _MemberObjects, headers=headers, body=body, tls=self._tls)
        return with_claim(claims, role.groups_claim, groups.value)


def _build_user_url(claims: Claims, *, is_caller_supplied: bool) -> str:
    """Return the URL of the user's memberships.

    Use `/me` only with an access token that came from the provider. A caller could supply another user's access token,
    and `/me` would then grant that user's groups.
    """
    issuer_host = str(claims.get("iss", "")).removeprefix("https://").partition("/")[0]
    graph_url = GRAPH_URLS[_GRAPH_HOST_BY_ISSUER.get(issuer_host, "graph.microsoft.com")]
    if not is_caller_supplied:
        return f"{graph_url}/v1.0/me/getMemberObjects"
    object_id = claims.get("oid")
    if not isinstance(object_id, str) or not object_id:
        raise WebRequestFailed('the token has no "oid" claim to identify the user in Microsoft Graph')
    return f"{graph_url}/v1.0/users/{quote_segment(object_id)}/getMemberObjects"


def _read_overage_url(claims: Claims, groups_claim: str) -> str:
    """Return the Graph URL of a distributed claim (OpenID Connect Core 1.0, 5.6.2), or "" if there is none."""
    source = find_claim(claims, f"/_claim_names/{groups_claim.removeprefix('/')}")
    endpoint = find_claim(claims, f"/_claim_sources/{source}/endpoint") if isinstance(source, str) else None
    if not isinstance(endpoint, str):
        return ""
    try:
        parts = urlsplit(endpoint)
        return f"{GRAPH_URLS[parts.netloc]}/v1.0{parts.path.removeprefix('/v1.0')}"
    except KeyError, ValueError:
        raise WebRequestFailed("the overage claim does not point to Microsoft Graph") from None
