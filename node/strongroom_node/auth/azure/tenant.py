"""Verify an access token with the issuer and the signing keys of an Entra ID tenant."""

from collections.abc import Callable
from typing import Any

import msgspec
from joserfc.jwk import Key

from strongroom_node.sdk.cloud.azure.client import create_rest_client, require_text
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.jwt.claims import ExpectedClaims, build_validation_error, check_registered_claims
from strongroom_node.sdk.jwt.jws import SignedToken, parse_jwks
from strongroom_node.sdk.jwt.key_sets import KeySet, verify_with_key_sets
from strongroom_node.sdk.web import WebRequestFailed


class IdentityClaims(msgspec.Struct, frozen=True, kw_only=True):
    """The claims that identify a caller. Only managed identities have the `xms_` claims (resource IDs)."""

    oid: str
    appid: str = ""
    groups: tuple[str, ...] = ()
    xms_mirid: str = ""
    """The ID of the resource that has the system-assigned identity, or the ID of the user-assigned identity."""
    xms_az_rid: str = ""
    """The resource that requested the token of a user-assigned identity."""


class TenantVerifier:
    """Verifies the tokens of one tenant, and caches its keys. `now` returns Unix seconds."""

    def __init__(self, tenant_url: str, now: Callable[[], float]) -> None:
        self.tenant_url = tenant_url
        self.discovery_url = f"{tenant_url}/.well-known/openid-configuration"
        self._now = now
        self._issuer = ""
        self._keys = KeySet(self._fetch_keys, now)
        self._rest = create_rest_client(is_pooled=False)  # the keys are cached for minutes

    async def verify(self, text: str, audience: str) -> IdentityClaims:
        """Return the claims of a valid token. Raises BadRequest, or UpstreamFailed if the keys are unavailable."""
        claims = await verify_with_key_sets(SignedToken(text), [self._keys], ["RS256"])
        # All tenants share the signing keys, so only the issuer separates them.
        if claims.get("iss") != self._issuer:
            cause = "it is a v2.0 token" if claims.get("ver") == "2.0" else "it was issued by another tenant"
            raise build_validation_error(f"invalid issuer (iss) claim: {cause}")
        if not claims.get("exp"):
            raise build_validation_error("no expiration time (exp) claim in token")
        # Entra ID copies the requested resource into `aud`, and some libraries drop its trailing slash.
        audiences = (audience.removesuffix("/"), audience.removesuffix("/") + "/")
        check_registered_claims(claims, ExpectedClaims(audiences=audiences), self._now())
        return _parse_identity(claims)

    async def _fetch_keys(self) -> tuple[Key, ...]:
        try:
            document = await self._rest.call("GET", self.discovery_url, operation="discover the tenant")
            issuer, keys_url = require_text(document, "issuer"), require_text(document, "jwks_uri")
            if not keys_url.startswith("https://"):
                raise WebRequestFailed("the tenant's jwks_uri is not an HTTPS URL")
            keys = parse_jwks(await self._rest.call("GET", keys_url, operation="read the signing keys"))
        except (RequestError, ValueError) as error:
            raise WebRequestFailed(str(error)) from None
        self._issuer = issuer
        return keys


def _parse_identity(claims: dict[str, Any]) -> IdentityClaims:
    try:
        identity = msgspec.convert(claims, IdentityClaims)
    except msgspec.ValidationError as error:
        raise build_validation_error(f"invalid claims: {error}") from None
    if not identity.oid:
        raise build_validation_error("empty object ID (oid) claim")
    return identity
