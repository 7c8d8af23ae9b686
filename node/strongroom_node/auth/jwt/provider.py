"""Requests to an OIDC provider: discovery, JWKS, code exchange, the device flow and UserInfo."""

import re
import ssl
from base64 import b64encode
from hashlib import sha256
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec
from joserfc.jwk import Key

from strongroom_node.auth.jwt.record import Config
from strongroom_node.sdk.jwt.jws import parse_jwks
from strongroom_node.sdk.jwt.provider import request_json
from strongroom_node.sdk.parsing.encoding import encode_base64url
from strongroom_node.sdk.web import WebRequestFailed, create_tls_context, send_request
from strongroom_node.sdk.web.status import is_outage_status, is_throttling_status

DISCOVERY_PATH: Final = "/.well-known/openid-configuration"
ISSUER_MISMATCH_MESSAGE: Final = "the issuer in the discovery document does not match the configuration"

DEVICE_CODE_BYTES_MAX: Final = 4096
"""Maximum size of a device code, which must fit in an OAuth state. The longest known (Entra ID) is about 1 KB."""

_DEVICE_GRANT: Final = "urn:ietf:params:oauth:grant-type:device_code"

_BASIC: Final = "client_secret_basic"
_POST: Final = "client_secret_post"
_PUBLIC: Final = "none"
"""The methods of client authentication (OpenID Connect Core 1.0, section 9)."""
_BASIC_WITH_ID: Final = "client_secret_basic with client_id"
"""For a provider that reads the secret only from the header, and `client_id` only from the body."""

_INVALID_CLIENT: Final = "invalid_client"
_CLIENT_ERRORS: Final = (_INVALID_CLIENT, "invalid_request", "unauthorized_client")
"""The codes with which providers reject a client that authenticates in another way than they expect."""
_OUTAGE_ERRORS: Final = ("server_error", "temporarily_unavailable")
_ERROR_CODE: Final = re.compile(r"\w{1,40}", re.ASCII)


class _ClientRejected(WebRequestFailed):
    """The provider rejected a request without an OAuth error code."""


class DiscoveryDocument(msgspec.Struct, frozen=True, kw_only=True):
    """The required subset of a provider's discovery document (OpenID Connect Discovery 1.0, section 3)."""

    issuer: str
    jwks_uri: str
    authorization_endpoint: str = ""
    token_endpoint: str = ""
    userinfo_endpoint: str = ""
    token_endpoint_auth_methods_supported: tuple[str, ...] = (_BASIC,)
    device_authorization_endpoint: str = ""
    scopes_supported: Any = None
    """Only informs the operator, so a malformed value must not fail a login."""


class DeviceAuthorization(msgspec.Struct, frozen=True, kw_only=True):
    """The response to a device authorization request (RFC 8628, section 3.2).

    Google's field names have `url` instead of `uri`.
    """

    device_code: str
    user_code: str
    verification_uri: str = ""
    verification_uri_complete: str = ""
    verification_url: str = ""
    verification_url_complete: str = ""
    interval: int = 0

    @property
    def url(self) -> str:
        """Return the URL that the user opens, preferably one that contains the user code."""
        complete_url = self.verification_uri_complete or self.verification_url_complete
        return complete_url or self.verification_uri or self.verification_url

    def __repr__(self) -> str:
        """Omit the codes."""
        return "<DeviceAuthorization>"


def build_pkce_challenge(verifier: str) -> dict[str, str]:
    """Return the parameters that bind an authorization request to a code verifier (RFC 7636, section 4.3)."""
    return {"code_challenge": encode_base64url(sha256(verifier.encode()).digest()), "code_challenge_method": "S256"}


class ProviderClient:
    """A client for the provider of one configuration. Every method may raise WebRequestFailed.

    `sdk.web` checks the URLs from the discovery document to prevent SSRF. They must have the origin of that document,
    whose URL is passed as `named_by`, or be public `https` URLs.
    """

    def __init__(self, config: Config) -> None:
        """Prepare the discovery URL and the TLS context, without sending a request."""
        self._config = config
        self._device_auth_method = ""  # the one that the provider last accepted
        self._uses_device_pkce = False
        self._discovery_url = (
            config.oidc_discovery_url.rstrip("/") + DISCOVERY_PATH if config.oidc_discovery_url else ""
        )
        ca_pem = config.oidc_discovery_ca_pem if self._discovery_url else config.jwks_ca_pem
        uses_remote_keys = not config.jwt_validation_pubkeys
        self.tls: ssl.SSLContext | None = create_tls_context(ca_pem) if ca_pem and uses_remote_keys else None

    async def fetch_discovery_document(self) -> DiscoveryDocument:
        """Fetch the discovery document, and check that its issuer is the configured one."""
        document = await self._fetch_json("GET", self._discovery_url)
        try:
            metadata = msgspec.convert(document, DiscoveryDocument)
        except msgspec.ValidationError:
            raise WebRequestFailed("the response is not a discovery document") from None
        if metadata.issuer.rstrip("/") != self._config.oidc_discovery_url.rstrip("/"):
            raise WebRequestFailed(ISSUER_MISMATCH_MESSAGE)
        if self._config.oidc_client_id and not (
            metadata.token_endpoint and metadata.authorization_endpoint.startswith(("https://", "http://"))
        ):
            raise WebRequestFailed("the discovery document has no authorization endpoint")
        return metadata

    async def fetch_keys(self) -> tuple[Key, ...]:
        """Fetch the provider's current signing keys."""
        url = self._config.jwks_url or (await self.fetch_discovery_document()).jwks_uri
        try:
            return parse_jwks(await self._fetch_json("GET", url))
        except ValueError:
            raise WebRequestFailed("the response is not a JWKS") from None

    async def exchange_code(
        self, metadata: DiscoveryDocument, code: str, redirect_uri: str, verifier: str
    ) -> dict[str, Any]:
        """Exchange an authorization code for tokens (RFC 6749, section 4.1.3, with PKCE from RFC 7636)."""
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": redirect_uri,
            "code_verifier": verifier,
        }
        auth_method = _BASIC if _BASIC in metadata.token_endpoint_auth_methods_supported else _POST
        document = await self._fetch_json("POST", metadata.token_endpoint, *self._encode_form(form, auth_method))
        return document if isinstance(document, dict) else {}

    async def authorize_device(
        self, metadata: DiscoveryDocument, scope: str, verifier: str
    ) -> tuple[DeviceAuthorization, bool]:
        """Request a device code and a user code (RFC 8628, section 3.1). Also return whether polls need `verifier`.

        RFC 8628 has no PKCE, and a provider that ignores the challenge may reject the verifier. The challenge is
        therefore sent only to a provider that rejects a request without one, as Keycloak does if it enforces PKCE.
        """
        for uses_pkce in (self._uses_device_pkce, not self._uses_device_pkce):
            form = {"scope": scope} | (build_pkce_challenge(verifier) if uses_pkce else {})
            document = await self._post_device_form(metadata, metadata.device_authorization_endpoint, form)
            if document.get("error") not in _CLIENT_ERRORS:
                self._uses_device_pkce = uses_pkce
                break
        if error_code := document.get("error"):
            raise WebRequestFailed(self.describe_device_error(error_code))
        try:
            device = msgspec.convert(document, DeviceAuthorization, strict=False)
        except msgspec.ValidationError:
            raise WebRequestFailed("invalid device authorization response") from None
        # Clients print the URL and the user code to a terminal, and open the URL.
        is_safe = device.url.startswith(("https://", "http://")) and (device.url + device.user_code).isprintable()
        if not is_safe or len(device.device_code.encode()) > DEVICE_CODE_BYTES_MAX:
            raise WebRequestFailed("the device authorization response has an invalid verification URI or code")
        return device, uses_pkce

    async def poll_device(self, metadata: DiscoveryDocument, device_code: str, verifier: str = "") -> dict[str, Any]:
        """Return the tokens for a device code, or a document with `error` (RFC 8628, section 3.5)."""
        form = {"device_code": device_code, "grant_type": _DEVICE_GRANT} | (
            {"code_verifier": verifier} if verifier else {}
        )
        return await self._post_device_form(metadata, metadata.token_endpoint, form)

    def describe_device_error(self, code: object) -> str:
        """Return the error code of a device request for a message. No other text of the provider is echoed."""
        if code == _INVALID_CLIENT and not self._config.oidc_public_device_client:
            return f"{code}; if the provider requires a public client, as Entra ID does, set oidc_public_device_client"
        return code if isinstance(code, str) and _ERROR_CODE.fullmatch(code) else "the provider reported an error"

    async def fetch_userinfo(self, metadata: DiscoveryDocument, access_token: str) -> dict[str, Any]:
        """Fetch the user's claims from the UserInfo endpoint."""
        document = await self._fetch_json(
            "GET", metadata.userinfo_endpoint, {"Authorization": f"Bearer {access_token}"}
        )
        return document if isinstance(document, dict) else {}

    async def _post_device_form(self, metadata: DiscoveryDocument, url: str, form: dict[str, str]) -> dict[str, Any]:
        """Send a request of the device flow, and return the response, which may be a document with `error`.

        Credentials go in the body if the provider supports that, because some providers read `client_id` only there.
        If the provider rejects the client, the other methods are tried. A client may be registered for one method only,
        and the list of supported ones is optional and describes only the token endpoint.
        """
        if self._config.oidc_public_device_client:
            return await self._post_form(url, form, _PUBLIC)
        supported = metadata.token_endpoint_auth_methods_supported
        methods = [_POST, _BASIC, _BASIC_WITH_ID]
        methods.sort(key=lambda method: (method != self._device_auth_method, method not in supported))
        rejections: list[dict[str, Any]] = []
        for method in methods:
            try:
                document = await self._post_form(url, form, method)
            except _ClientRejected:
                if method == methods[-1] and not rejections:
                    raise
                continue
            if document.get("error") not in _CLIENT_ERRORS:
                self._device_auth_method = method
                return document
            rejections.append(document)
        return rejections[0]

    async def _post_form(self, url: str, form: dict[str, str], auth_method: str) -> dict[str, Any]:
        headers, body = self._encode_form(form, auth_method)
        response = await send_request(
            "POST", url, named_by=self._discovery_url, headers=headers, body=body, tls=self.tls
        )
        if is_throttling_status(response.status):
            return {"error": "slow_down"}  # any other code would make the client abandon the login
        # Providers differ in the status that they send with an error: Google's for a pending login is 428.
        is_rejected = response.status in (HTTPStatus.BAD_REQUEST, HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
        error_type = _ClientRejected if is_rejected else WebRequestFailed
        try:
            document = None if is_outage_status(response.status) else response.json()
        except WebRequestFailed as error:
            raise error_type(str(error)) from None
        if not isinstance(document, dict) or not (document.get("error") or response.status == HTTPStatus.OK):
            raise error_type(f"the provider returned status {response.status}")
        if document.get("error") in _OUTAGE_ERRORS:
            raise WebRequestFailed(f"the provider reported {document['error']}")
        return document

    def _encode_form(self, form: dict[str, str], auth_method: str) -> tuple[dict[str, str], bytes]:
        """Return the headers and the body of a form. Okta rejects one that identifies the client twice."""
        config = self._config
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Accept": "application/json"}
        if auth_method in (_BASIC, _BASIC_WITH_ID):
            pair = ":".join(quote(text, safe="") for text in (config.oidc_client_id, config.oidc_client_secret))
            headers["Authorization"] = f"Basic {b64encode(pair.encode()).decode()}"
        if auth_method == _POST:
            form = form | {"client_id": config.oidc_client_id, "client_secret": config.oidc_client_secret}
        elif auth_method != _BASIC:
            form = form | {"client_id": config.oidc_client_id}
        return headers, urlencode(form).encode()

    async def _fetch_json(
        self, method: str, url: str, headers: dict[str, str] | None = None, body: bytes | None = None
    ) -> Any:
        return await request_json(
            method, url, object, named_by=self._discovery_url, headers=headers, body=body, tls=self.tls
        )
