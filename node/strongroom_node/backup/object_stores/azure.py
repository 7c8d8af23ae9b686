"""The endpoint, credentials and listings of a container in Azure. The functions block, and raise BadRequest."""

import base64
import hmac
import os
import re
from collections.abc import Mapping
from dataclasses import replace
from email.utils import formatdate
from importlib.util import find_spec
from typing import Any, Final
from urllib.parse import urlsplit

from strongroom_client.auth.azure_host import METADATA_URL_VARIABLE, find_identity_source
from strongroom_node.backup.object_stores.azure_connection import (
    EMULATOR_URL,
    AzureConnection,
    find_endpoint_account,
    parse_connection_string,
)
from strongroom_node.backup.object_stores.buckets import AZURE_ENDPOINT_VARIABLES, AzureContainer, find_node_endpoint
from strongroom_node.backup.object_stores.clients import BucketAccess
from strongroom_node.backup.object_stores.failures import NO_IDENTITY_MESSAGE, NoConnection
from strongroom_node.backup.object_stores.listing import (
    ListingPage,
    ListingQuery,
    ObjectVersion,
    encode_query,
    omit_empty,
    parse_xml,
)
from strongroom_node.sdk.cloud.azure.client import (
    ENVIRONMENTS,
    AzureClient,
    AzureCredentials,
    AzureEnvironment,
    create_rest_client,
    find_environment,
)
from strongroom_node.sdk.cloud.environment import is_variable_true, read_variable
from strongroom_node.sdk.cloud.tokens import TokenCache
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable

_API_VERSION: Final = "2023-11-03"
_TOKEN_RESOURCE: Final = "https://storage.azure.com"
_STORAGE_SUFFIXES: Final = {
    "AzurePublicCloud": "core.windows.net",
    "AzureUSGovernmentCloud": "core.usgovcloudapi.net",
    "AzureChinaCloud": "core.chinacloudapi.cn",
}
_CREDENTIAL_VARIABLES: Final = {
    "token": ("AZURE_STORAGE_TOKEN",),
    "access_key": ("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_MASTER_KEY"),
    "sas_token": ("AZURE_STORAGE_SAS_KEY", "AZURE_STORAGE_SAS_TOKEN"),
}
_MANAGED_IDENTITY_VARIABLES: Final = ("AZURE_CLIENT_ID", "IDENTITY_ENDPOINT", "MSI_ENDPOINT", METADATA_URL_VARIABLE)
_OBSTORE_VARIABLE: Final = re.compile(
    r"AZURE_(STORAGE_(CLIENT|TENANT|AUTHORITY)_\w+|AUTHORITY_ID|CREDENTIAL_TYPE|FABRIC_\w+|OBJECT_ID|MSI_RESOURCE_ID)"
)
"""The variables that select an identity only in obstore, which then resolves it."""
_OBSTORE_FLAGS: Final = ("AZURE_USE_AZURE_CLI", "AZURE_SKIP_SIGNATURE")
_OBSTORE_METADATA_VARIABLES: Final = ("AZURE_MSI_ENDPOINT", "AZURE_IDENTITY_ENDPOINT")

_Identity = dict[str, str] | TokenCache | None
"""A fixed credential in obstore's form, a source of access tokens, or None for an identity that obstore resolves."""


class AzureAccess(BucketAccess):
    """Authorizes requests with an account key, a shared access signature or an access token."""

    scheme = "az"

    def __init__(self, container: str, config: Mapping[str, Any], identity: _Identity) -> None:
        super().__init__(container, config)
        self._tokens = identity if isinstance(identity, TokenCache) else None
        self.credential = {} if isinstance(identity, TokenCache) else identity

    async def refresh_credential(self) -> None:
        """Obtain an access token if one is needed; see `BucketAccess`."""
        if self._tokens is None:
            return
        try:
            self.credential = {"token": await self._tokens.get()}
        except (SystemRejected, SystemUnreachable) as error:
            error_type = NoConnection if isinstance(error, SystemUnreachable) else SystemRejected
            raise error_type(f"{NO_IDENTITY_MESSAGE}: {str(error).rpartition('identity failed: ')[2]}") from None

    def require_valid_credential(self) -> None:
        """Also reject a malformed key or SAS token, which obstore reports like a broken connection."""
        super().require_valid_credential()
        credential = self.credential or {}
        try:
            base64.b64decode(credential.get("access_key", ""), validate=True)
        except ValueError:
            raise SystemRejected("the storage account's key must be in base64, without a line break") from None
        if "sas_token" in credential and "=" not in credential["sas_token"]:
            raise SystemRejected("the SAS token must be a query string, such as sv=...&sig=...")

    def invalidate_credential(self) -> None:
        """Discard the cached token."""
        if self._tokens is not None and self.credential:
            self._tokens.invalidate(self.credential["token"])

    def build_listing_request(self, query: ListingQuery, marker: Mapping[str, str]) -> tuple[str, Mapping[str, str]]:
        """Return a request for List Blobs. Raises SystemRejected if only obstore has the credential."""
        if self.credential is None:
            raise SystemRejected(
                "this listing needs an account key, a SAS token, or an identity that the seal supports"
            )
        parameters = {"restype": "container", "comp": "list", "prefix": query.prefix, "delimiter": query.delimiter}
        parameters = omit_empty({**parameters, "include": "versions" if query.has_versions else "", **marker})
        url = f"{self.config['endpoint']}/{self.bucket}?{encode_query(parameters)}"
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": _API_VERSION}
        if sas_token := self.credential.get("sas_token"):
            return f"{url}&{sas_token.removeprefix('?')}", headers
        if token := self.credential.get("token"):
            return url, headers | {"Authorization": f"Bearer {token}"}
        account = self.config["account_name"]
        signed_lines = (  # "Authorize with Shared Key" in Azure Storage's REST reference
            "GET" + "\n" * 11,  # none of the eleven standard headers is sent
            *(f"{name}:{value}" for name, value in headers.items()),
            f"/{account}{urlsplit(url).path}",
            *(f"{name}:{value}" for name, value in sorted(parameters.items())),
        )
        mac = hmac.digest(base64.b64decode(self.credential["access_key"]), "\n".join(signed_lines).encode(), "sha256")
        return url, headers | {"Authorization": f"SharedKey {account}:{base64.b64encode(mac).decode()}"}

    def parse_listing(self, body: bytes) -> ListingPage:
        """Parse the response to List Blobs. A version's ID is the time of its creation."""
        root = parse_xml(body)
        versions = [
            ObjectVersion(
                key=blob.findtext("Name", ""),
                size=int(blob.findtext("Properties/Content-Length") or 0),
                version_id=blob.findtext("VersionId", ""),
                is_current=blob.findtext("IsCurrentVersion") == "true" or not blob.findtext("VersionId"),
                order=blob.findtext("VersionId", ""),
                digest=blob.findtext("Properties/Etag", ""),
            )
            for blob in root.iterfind("Blobs/Blob")
            if blob.findtext("Properties/ResourceType") != "directory"
        ]
        return ListingPage(versions, omit_empty({"marker": root.findtext("NextMarker")}))


def resolve_address(container: str) -> BucketAccess:
    """Resolve `az://container` with the variables of the Azure CLI and of the seal."""
    connection = parse_connection_string(read_variable("AZURE_STORAGE_CONNECTION_STRING"))
    environment = _find_host_environment(connection.suffix)
    if is_variable_true("AZURE_STORAGE_USE_EMULATOR"):
        config = _build_config(_find_account(connection, None), EMULATOR_URL, environment)
        return AzureAccess(container, config | {"use_emulator": True}, None)
    identity = (
        omit_empty({"access_key": connection.account_key})
        or omit_empty({"sas_token": connection.sas_token})
        or omit_empty({"access_key": read_variable("AZURE_STORAGE_KEY")})
        or _find_host_identity(environment, "", os.environ)
    )
    account = _find_account(connection, identity)
    endpoint = connection.endpoint or (connection.suffix and f"https://{account}.blob.{connection.suffix}")
    return AzureAccess(container, _build_config(account, endpoint, environment), identity)


def _find_account(connection: AzureConnection, identity: _Identity) -> str:
    """Return the account's name. With an endpoint, only a signature by the account's key depends on it."""
    endpoint = connection.endpoint or ("" if connection.suffix else find_node_endpoint(AZURE_ENDPOINT_VARIABLES))
    account = (
        connection.account
        or read_variable("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME")
        or find_endpoint_account(endpoint)
    )
    if not account and (not endpoint or (isinstance(identity, dict) and "access_key" in identity)):
        raise BadRequest(
            "az:// needs the storage account in AZURE_STORAGE_ACCOUNT or AZURE_STORAGE_CONNECTION_STRING, "
            "as AccountName or in the host name of BlobEndpoint"
        )
    return account or "unnamed"  # obstore requires a name


def resolve_bucket(container: AzureContainer) -> BucketAccess:
    """Resolve a schedule's container."""
    try:
        environment = find_environment(container.azure_blob_environment)
    except BadRequest as error:
        raise BadRequest(f"azure_blob_environment is invalid: {error}") from None
    config = _build_config(container.azure_account_name, container.endpoint, environment)
    if container.azure_account_key:
        return AzureAccess(container.azure_container_name, config, {"access_key": container.azure_account_key})
    environ: Mapping[str, str] = os.environ
    if container.azure_auth_mode == "managed":
        config["credential_type"] = "managed_identity"
        environ = {name: read_variable(name) for name in _MANAGED_IDENTITY_VARIABLES}
    config |= omit_empty({"client_id": container.azure_client_id})
    identity = _find_host_identity(environment, container.azure_client_id, environ)
    return AzureAccess(container.azure_container_name, config, identity)


def _build_config(account: str, endpoint: str, environment: AzureEnvironment) -> dict[str, Any]:
    default_endpoint = f"https://{account}.blob.{_STORAGE_SUFFIXES[environment.name]}"
    return {
        "account_name": account,
        "endpoint": endpoint or find_node_endpoint(AZURE_ENDPOINT_VARIABLES) or default_endpoint,
        "authority_host": environment.authority,
        "use_emulator": False,
    }


def _find_host_environment(storage_suffix: str) -> AzureEnvironment:
    """Return the cloud that a connection string, `AZURE_ENVIRONMENT` or the authority implies."""
    environment = find_environment(read_variable("AZURE_ENVIRONMENT"))
    authority = find_node_endpoint(("AZURE_STORAGE_AUTHORITY_HOST",)) or environment.authority
    for sovereign in ENVIRONMENTS[1:]:
        if storage_suffix == _STORAGE_SUFFIXES[sovereign.name] or (
            not storage_suffix and authority == sovereign.authority
        ):
            return sovereign
    return replace(environment, authority=authority)


def _find_host_identity(environment: AzureEnvironment, client_id: str, environ: Mapping[str, str]) -> _Identity:
    """Return the storage credential in `environ`, or else the identity that the seal would use."""
    source = find_identity_source(environ)
    for kind, variables in _CREDENTIAL_VARIABLES.items():
        is_outranked = kind == "sas_token" and source in {"AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE"}
        if not is_outranked and (value := next(filter(None, map(environ.get, variables)), "")):
            return {kind: value}
    if _needs_obstore(source):
        return None
    credentials = AzureCredentials(
        environment,
        environ.get("AZURE_TENANT_ID", ""),
        client_id or environ.get("AZURE_CLIENT_ID", ""),
        environ.get("AZURE_CLIENT_SECRET", ""),
    )
    return AzureClient(credentials, create_rest_client(is_pooled=False), environ=environ).get_token_cache(
        _TOKEN_RESOURCE
    )


def _needs_obstore(source: str | None) -> bool:
    """Return whether only obstore can resolve the identity. `source` is the variable that selects the seal's."""
    has_variable = any(value and _OBSTORE_VARIABLE.fullmatch(name) for name, value in os.environ.items())
    if has_variable or any(map(is_variable_true, _OBSTORE_FLAGS)):
        return True
    if source in {"AZURE_FEDERATED_TOKEN_FILE", "IDENTITY_ENDPOINT"}:
        return find_spec("azure") is None or find_spec("azure.identity") is None
    return source is None and bool(read_variable(*_OBSTORE_METADATA_VARIABLES))
