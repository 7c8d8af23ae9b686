"""Requests to an OIDC provider: discovery, JWKS, code exchange and UserInfo."""

import ssl
from base64 import b64encode
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec
from joserfc.jwk import Key

from strongroom_node.auth.jwt.record import Config
from strongroom_node.sdk.jwt.jws import parse_jwks
from strongroom_node.sdk.jwt.provider import request_json
from strongroom_node.sdk.web import WebFailed, create_tls_context

WELL_KNOWN: Final = "/.well-known/openid-configuration"


class DiscoveryDocument(msgspec.Struct, frozen=True, kw_only=True):
    """The required subset of a provider's discovery document (OpenID Connect Discovery 1.0, section 3)."""

    issuer: str
    jwks_uri: str
    authorization_endpoint: str = ""
    token_endpoint: str = ""
    userinfo_endpoint: str = ""
    token_endpoint_auth_methods_supported: tuple[str, ...] = ("client_secret_basic",)


class ProviderClient:
    """A client for the provider of one configuration. Every method may raise WebFailed.

    URLs from the discovery document pass the SSRF check of `sdk.web`: they must have the document's origin, or be
    public `https` URLs.
    """

    def __init__(self, config: Config) -> None:
        """Send no request yet."""
        self._config = config
        self._discovery_url = config.oidc_discovery_url.rstrip("/") + WELL_KNOWN if config.oidc_discovery_url else ""
        ca_pem = config.oidc_discovery_ca_pem if self._discovery_url else config.jwks_ca_pem
        uses_remote_keys = not config.jwt_validation_pubkeys
        self.tls: ssl.SSLContext | None = create_tls_context(ca_pem) if ca_pem and uses_remote_keys else None

    async def fetch_discovery_document(self) -> DiscoveryDocument:
        """Fetch the discovery document, and check that its issuer is the configured one."""
        document = await self._fetch_json("GET", self._discovery_url)
        try:
            metadata = msgspec.convert(document, DiscoveryDocument)
        except msgspec.ValidationError:
            raise WebFailed("the response is not a discovery document") from None
        if metadata.issuer.rstrip("/") != self._config.oidc_discovery_url.rstrip("/"):
            raise WebFailed("the issuer in the discovery document does not match the configuration")
        if self._config.oidc_client_id and not (
            metadata.token_endpoint and metadata.authorization_endpoint.startswith(("https://", "http://"))
        ):
            raise WebFailed("the discovery document has no authorization endpoint")
        return metadata

    async def fetch_keys(self) -> tuple[Key, ...]:
        """Fetch the provider's current signing keys."""
        url = self._config.jwks_url or (await self.fetch_discovery_document()).jwks_uri
        try:
            return parse_jwks(await self._fetch_json("GET", url))
        except ValueError:
            raise WebFailed("the response is not a JWKS") from None

    async def exchange_code(
        self, metadata: DiscoveryDocument, code: str, redirect_uri: str, verifier: str
    ) -> dict[str, Any]:
        """Exchange an authorization code for tokens (RFC 6749, section 4.1.3, with PKCE from RFC 7636)."""
        config = self._config
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": redirect_uri,
            "code_verifier": verifier,
        }
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Accept": "application/json"}
        if "client_secret_basic" in metadata.token_endpoint_auth_methods_supported:
            pair = ":".join(quote(text, safe="") for text in (config.oidc_client_id, config.oidc_client_secret))
            headers["Authorization"] = f"Basic {b64encode(pair.encode()).decode()}"
        else:
            form |= {"client_id": config.oidc_client_id, "client_secret": config.oidc_client_secret}
        document = await self._fetch_json("POST", metadata.token_endpoint, headers, urlencode(form).encode())
        return document if isinstance(document, dict) else {}

    async def fetch_userinfo(self, metadata: DiscoveryDocument, access_token: str) -> dict[str, Any]:
        """Fetch the user's claims from the UserInfo endpoint."""
        document = await self._fetch_json(
            "GET", metadata.userinfo_endpoint, {"Authorization": f"Bearer {access_token}"}
        )
        return document if isinstance(document, dict) else {}

    async def _fetch_json(
        self, method: str, url: str, headers: dict[str, str] | None = None, body: bytes | None = None
    ) -> Any:
        return await request_json(
            method, url, object, named_by=self._discovery_url, headers=headers, body=body, tls=self.tls
        )
