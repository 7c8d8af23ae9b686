"""Azure's environments, access tokens and errors, and calls to Microsoft Graph, Resource Manager and Key Vault."""

import asyncio
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final
from urllib.parse import quote, urlsplit

from strongroom_client.auth.azure_host import AzureIdentityUnreachable, fetch_host_token
from strongroom_client.errors import CredentialsUnavailable
from strongroom_node.sdk.cloud.rest import CloudError, ErrorCause, ErrorDetails, RESTClient
from strongroom_node.sdk.cloud.tokens import AccessToken, TokenCache
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.web import WebResponse

KEY_VAULT_API_VERSION: Final = "7.4"
CONFLICT_CODE: Final = "Directory_ConcurrencyViolation"
"""Graph's error code for a concurrent change of the same object. It comes with status 409 or 503."""

_TENANT: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]{0,252}")
"""A valid tenant ID: a GUID or a domain name. The ID is validated because it becomes part of a URL."""


@dataclass(frozen=True, slots=True)
class AzureEnvironment:
    """The endpoints of one Azure cloud. URLs have no trailing slash."""

    name: str
    authority: str
    graph: str
    resource_manager: str
    key_vault_suffix: str


ENVIRONMENTS: Final = (
    AzureEnvironment(
        "AzurePublicCloud",
        "https://login.microsoftonline.com",
        "https://graph.microsoft.com",
        "https://management.azure.com",
        "vault.azure.net",
    ),
    AzureEnvironment(
        "AzureUSGovernmentCloud",
        "https://login.microsoftonline.us",
        "https://graph.microsoft.us",
        "https://management.usgovcloudapi.net",
        "vault.usgovcloudapi.net",
    ),
    AzureEnvironment(
        "AzureChinaCloud",
        "https://login.chinacloudapi.cn",
        "https://microsoftgraph.chinacloudapi.cn",
        "https://management.chinacloudapi.cn",
        "vault.azure.cn",
    ),
)
_ALIASES: Final = {"azurecloud": "azurepubliccloud", "azureusgovernment": "azureusgovernmentcloud"}
"""Maps the Azure CLI's environment names, which Vault's seal accepts too, to those in `ENVIRONMENTS`."""


def find_environment(name: str) -> AzureEnvironment:
    """Return the environment with a case-insensitive name. Raises BadRequest.

    An empty name selects the public cloud. In that case `AZURE_AUTHORITY_HOST` overrides the authority (the login
    endpoint), as it does in Azure's libraries.
    """
    if not name:
        authority_host = os.environ.get("AZURE_AUTHORITY_HOST", "").removeprefix("https://").rstrip("/")
        return replace(ENVIRONMENTS[0], authority=f"https://{authority_host}") if authority_host else ENVIRONMENTS[0]
    for environment in ENVIRONMENTS:
        if environment.name.lower() == _ALIASES.get(name.lower(), name.lower()):
            return environment
    names = ", ".join(environment.name for environment in ENVIRONMENTS)
    raise BadRequest(f"no cloud configuration matching the name; environment is one of {names}")


@dataclass(frozen=True, slots=True)
class AzureCredentials:
    """An application's client secret. Without a secret, the node's own identity is used, selected by `client_id`.

    A mount must call `require_host_identity` before it uses credentials without a secret.
    """

    environment: AzureEnvironment
    tenant_id: str = ""
    client_id: str = ""
    client_secret: str = field(default="", repr=False)
    fallback_secret: str = field(default="", repr=False)
    """The previous secret. It is tried if Azure rejects `client_secret` shortly after a rotation."""

    def __post_init__(self) -> None:
        """Raise BadRequest if the tenant is malformed, or if a secret lacks its tenant or client ID."""
        if self.tenant_id and not _TENANT.fullmatch(self.tenant_id):
            raise BadRequest("tenant_id must be a GUID or a domain name")
        if self.client_secret and not (self.tenant_id and self.client_id):
            raise BadRequest("client_secret requires tenant_id and client_id")


def parse_azure_error(response: WebResponse) -> ErrorDetails:
    """Return the code and message of an error. Key Vault's inner code is more specific, and replaces the outer one."""
    body = response.json()
    error = body.get("error") if isinstance(body, dict) else None
    if isinstance(error, str):  # OAuth; the description ends with trace IDs
        return ErrorDetails(error, str(body.get("error_description", "")).partition("Trace ID:")[0])
    if not isinstance(error, dict):
        return ErrorDetails()
    inner_error = error.get("innererror")
    code = (inner_error.get("code") if isinstance(inner_error, dict) else None) or error.get("code")
    cause = ErrorCause.CONFLICT if code == CONFLICT_CODE else None
    return ErrorDetails(str(code or ""), str(error.get("message") or ""), cause)


def create_rest_client(*, is_pooled: bool = True) -> RESTClient:
    """Create the transport of Azure clients. Unless `is_pooled` is false, its owner must close it."""
    return RESTClient("Azure", parse_azure_error, is_pooled=is_pooled)


def quote_segment(text: str) -> str:
    """Escape one segment of a URL path. Raises BadRequest for a segment that would change the path's meaning."""
    if text in {"", ".", ".."}:
        raise BadRequest(f'"{text}" is not a valid name or ID in Azure')
    return quote(text, safe="")


def quote_resource_id(resource_id: str) -> str:
    """Escape a Resource Manager ID or scope as a URL path. Raises BadRequest."""
    path = resource_id.strip("/")
    return "".join(f"/{quote_segment(segment)}" for segment in path.split("/")) if path else ""


def quote_odata(text: str) -> str:
    """Return text as an OData string literal."""
    return "'" + text.replace("'", "''") + "'"


def require_text(document: Mapping[str, Any], name: str) -> str:
    """Return a string property of a response. Raises UpstreamFailed if it is missing."""
    value = document.get(name)
    if not isinstance(value, str) or not value:
        raise UpstreamFailed(f"the response from Azure is missing the field {name}")
    return value


class AzureClient:
    """Calls Azure as one identity, and caches its access tokens.

    Options and errors are those of `RESTClient.call`. If Azure rejects the credentials, a call raises SystemRejected.
    """

    def __init__(
        self, credentials: AzureCredentials, rest: RESTClient, *, environ: Mapping[str, str] = os.environ
    ) -> None:
        """Create a client. Without a client secret, `environ` selects the source of the node's identity."""
        self._environ = environ
        self.credentials = credentials
        self.rest = rest
        self._tokens: dict[str, TokenCache] = {}

    def get_token_cache(self, resource: str) -> TokenCache:
        """Return the token cache of a resource, such as `https://vault.azure.net`."""
        if resource not in self._tokens:
            self._tokens[resource] = TokenCache(partial(self._fetch_token, resource), self.rest.clock)
        return self._tokens[resource]

    async def call_graph(self, method: str, path: str, **options: Any) -> dict[str, Any]:
        """Call Microsoft Graph v1.0. `path` is escaped and starts with a slash."""
        graph = self.credentials.environment.graph
        return await self.rest.call(method, f"{graph}/v1.0{path}", tokens=self.get_token_cache(graph), **options)

    async def find_graph_object(self, path: str, *, operation: str) -> dict[str, Any] | None:
        """Return a Graph object, or None if it does not exist or has not replicated yet."""
        try:
            return await self.call_graph("GET", path, operation=operation)
        except CloudError as error:
            if error.status != 404:
                raise
            return None

    async def list_graph(self, path: str, **options: Any) -> list[dict[str, Any]]:
        """Return all items of a Graph collection."""
        graph = self.credentials.environment.graph
        return await self.rest.list_items(f"{graph}/v1.0{path}", "value", tokens=self.get_token_cache(graph), **options)

    async def call_arm(self, method: str, resource_id: str, api_version: str, **options: Any) -> dict[str, Any]:
        """Call Resource Manager for an unescaped resource ID."""
        url, tokens = self._get_arm_url_and_token_cache(resource_id, api_version)
        return await self.rest.call(method, url, tokens=tokens, **options)

    async def list_arm(self, collection_id: str, api_version: str, **options: Any) -> list[dict[str, Any]]:
        """Return all items of a Resource Manager collection."""
        url, tokens = self._get_arm_url_and_token_cache(collection_id, api_version)
        return await self.rest.list_items(url, "value", tokens=tokens, **options)

    async def call_key_vault(self, method: str, url: str, **options: Any) -> dict[str, Any]:
        """Call a Key Vault or a Managed HSM. The token is for the URL's parent domain, such as `vault.azure.net`."""
        tokens = self.get_token_cache("https://" + (urlsplit(url).hostname or "").partition(".")[2])
        return await self.rest.call(method, f"{url}?api-version={KEY_VAULT_API_VERSION}", tokens=tokens, **options)

    def _get_arm_url_and_token_cache(self, resource_id: str, api_version: str) -> tuple[str, TokenCache]:
        base = self.credentials.environment.resource_manager
        return f"{base}{quote_resource_id(resource_id)}?api-version={quote(api_version)}", self.get_token_cache(base)

    async def _fetch_token(self, resource: str) -> AccessToken:
        credentials = self.credentials
        if not credentials.client_secret:
            return await self._fetch_host_token(resource)
        try:
            return await self._exchange_secret(resource, credentials.client_secret)
        except SystemRejected:
            if not credentials.fallback_secret:
                raise
            return await self._exchange_secret(resource, credentials.fallback_secret)

    async def _exchange_secret(self, resource: str, secret: str) -> AccessToken:
        credentials = self.credentials
        url = f"{credentials.environment.authority}/{credentials.tenant_id}/oauth2/v2.0/token"
        form = {
            "grant_type": "client_credentials",
            "client_id": credentials.client_id,
            "client_secret": secret,
            "scope": f"{resource}/.default",
        }
        try:
            response = await self.rest.call("POST", url, operation="log in", form=form, is_idempotent=True)
        except CloudError as error:
            # Callers read a CloudError's status as the outcome of their own call, such as 404 for "already deleted".
            raise SystemRejected(error.messages[0].replace(secret, "[client_secret]")) from None
        lifetime = str(response.get("expires_in"))
        return AccessToken(require_text(response, "access_token"), float(lifetime) if lifetime.isdecimal() else 0.0)

    async def _fetch_host_token(self, resource: str) -> AccessToken:
        options = {"client_id": self.credentials.client_id, "authority": self.credentials.environment.authority}
        try:
            return AccessToken(*await asyncio.to_thread(fetch_host_token, resource, self._environ, **options))
        except CredentialsUnavailable as error:
            error_type = SystemUnreachable if isinstance(error, AzureIdentityUnreachable) else SystemRejected
            raise error_type(f"client_secret is not set, and the node's own Azure identity failed: {error}") from None
