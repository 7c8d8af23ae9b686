"""The Azure identity of this machine or pod, for clients that log in and for nodes without a client secret.

The instance metadata service (IMDS) of a virtual machine needs no library. Every other source needs `azure-identity`.
Its default chain is not used, because it also runs developer tools such as `az`. All functions block.
"""

import json
import time
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

from strongroom_client.common.extras import format_install_hint
from strongroom_client.errors import CredentialsUnavailable

METADATA_URL: Final = "http://169.254.169.254"
METADATA_URL_VARIABLE: Final = "AZURE_POD_IDENTITY_AUTHORITY_HOST"
"""Overrides `METADATA_URL`, as it does for Azure's libraries."""
TIMEOUT_SECONDS: Final = 5.0
RESPONSE_BYTES_MAX: Final = 1 << 20
"""The limit on an IMDS response, far above the size of a token or of the instance metadata."""
REASON_CHARACTERS_MAX: Final = 300

_SERVICE_PRINCIPAL_VARIABLES: Final = ("AZURE_CLIENT_SECRET", "AZURE_CLIENT_CERTIFICATE_PATH")
_PLATFORM_VARIABLES: Final = ("AZURE_FEDERATED_TOKEN_FILE", "IDENTITY_ENDPOINT", "MSI_ENDPOINT")
"""Set by AKS workload identity, App Service, Container Apps, Service Fabric, Arc and Cloud Shell."""
_TRANSIENT_STATUSES: Final = frozenset({404, 410, 429})
"""IMDS responds with these while it is being updated or is throttling."""


class AzureIdentityUnreachable(CredentialsUnavailable):
    """The service that issues this host's tokens is unreachable; a retry may succeed."""


def find_identity_source(environment: Mapping[str, str]) -> str | None:
    """Return the environment variable that selects this host's identity, or None for a VM's managed identity."""
    return next((name for name in (*_SERVICE_PRINCIPAL_VARIABLES, *_PLATFORM_VARIABLES) if environment.get(name)), None)


def fetch_host_token(
    resource: str, environment: Mapping[str, str], *, client_id: str = "", scope: str = "", authority: str = ""
) -> tuple[str, float]:
    """Return an access token and its lifetime in seconds, from the source that the environment selects.

    `client_id` selects a user-assigned identity. Raises CredentialsUnavailable.
    """
    client_id = client_id or environment.get("AZURE_CLIENT_ID", "")
    if (source := find_identity_source(environment)) is None:
        resource = scope.removesuffix("/.default") or resource
        return fetch_metadata_token(resource, environment, client_id=client_id)
    return _fetch_library_token(source, scope or f"{resource}/.default", client_id, authority)


def fetch_metadata_token(
    resource: str, environment: Mapping[str, str], *, client_id: str = "", object_id: str = ""
) -> tuple[str, float]:
    """Return a token of the VM's managed identity and its lifetime in seconds. Raises CredentialsUnavailable."""
    query = {"api-version": "2018-02-01", "resource": resource, "client_id": client_id, "object_id": object_id}
    document = _query_metadata("identity/oauth2/token", query, environment)
    token, lifetime = document.get("access_token"), str(document.get("expires_in"))
    if not isinstance(token, str) or not token or not lifetime.isdecimal():
        raise CredentialsUnavailable("Azure's instance metadata service returned no token")
    return token, float(lifetime)


def fetch_instance(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the fields of a login that identify this virtual machine. Raises CredentialsUnavailable."""
    compute = _query_metadata("instance/compute", {"api-version": "2021-02-01"}, environment)
    names = {
        "subscription_id": "subscriptionId",
        "resource_group_name": "resourceGroupName",
        "vm_name": "name",
        "vmss_name": "vmScaleSetName",
    }
    return {field: str(compute[name]) for field, name in names.items() if compute.get(name)}


def _query_metadata(path: str, query: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, Any]:
    """Send a request to IMDS. It never uses a proxy, which IMDS rejects and which would see the token."""
    from http.client import HTTPConnection, HTTPException  # noqa: PLC0415  -- slow to import for the CLI

    target = f"/metadata/{path}?" + urlencode({name: value for name, value in query.items() if value})
    try:
        address = urlsplit(environment.get(METADATA_URL_VARIABLE) or METADATA_URL)
        if address.scheme != "http" or not address.hostname:
            raise ValueError(address.scheme)  # noqa: TRY301  -- handled like a URL that cannot be parsed
        connection = HTTPConnection(address.hostname, address.port, timeout=TIMEOUT_SECONDS)
    except ValueError, HTTPException:
        raise CredentialsUnavailable(f"{METADATA_URL_VARIABLE} must be a URL that begins with http://") from None
    try:
        connection.request("GET", target, headers={"Metadata": "true"})
        with connection.getresponse() as response:
            status, body = response.status, response.read(RESPONSE_BYTES_MAX)
    except (OSError, HTTPException) as error:
        reason = getattr(error, "strerror", None) or type(error).__name__
        message = f"Azure's instance metadata service is unreachable ({reason}); is this an Azure virtual machine?"
        raise AzureIdentityUnreachable(message) from None
    finally:
        connection.close()
    try:
        document = json.loads(body)
    except ValueError, RecursionError:
        document = None
    if status == 200 and isinstance(document, dict):
        return document
    reason = _shorten(document.get("error_description") or document.get("error")) if isinstance(document, dict) else ""
    error_type = AzureIdentityUnreachable if status in _TRANSIENT_STATUSES or status >= 500 else CredentialsUnavailable
    raise error_type(
        f"Azure's instance metadata service responded with status {status}: {reason or 'no error details'}"
    )


def _fetch_library_token(source: str, scope: str, client_id: str, authority: str) -> tuple[str, float]:
    """Request a token through `azure-identity`. `source` is the variable that selects the credential."""
    try:
        from azure import identity  # noqa: PLC0415  -- an optional dependency
        from azure.core import exceptions  # noqa: PLC0415

        from strongroom_client.auth._host_cas import create_requests_session  # noqa: PLC0415
    except ImportError:
        message = f"{source} is set, which requires azure-identity: {format_install_hint('azure')}"
        raise CredentialsUnavailable(message) from None
    options: dict[str, Any] = {"connection_timeout": TIMEOUT_SECONDS, "read_timeout": TIMEOUT_SECONDS, "retry_total": 1}
    options["session"] = create_requests_session()  # the credential closes it
    login_options = options | ({"authority": authority} if authority else {})
    credential: Any
    try:
        if source in _SERVICE_PRINCIPAL_VARIABLES:
            credential = identity.EnvironmentCredential(**login_options)
        elif source == "AZURE_FEDERATED_TOKEN_FILE":
            credential = identity.WorkloadIdentityCredential(client_id=client_id or None, **login_options)
        else:
            credential = identity.ManagedIdentityCredential(client_id=client_id or None, **options)
        with credential:
            token = credential.get_token(scope)
    except (exceptions.AzureError, ValueError, OSError) as error:
        transport_errors = (exceptions.ServiceRequestError, exceptions.ServiceResponseError)
        is_transient = any(
            isinstance(cause, transport_errors) or _has_outage_status(cause) for cause in (error, error.__cause__)
        )
        error_type = AzureIdentityUnreachable if is_transient else CredentialsUnavailable
        raise error_type(f"cannot obtain an Azure token with {source}: {_shorten(error)}") from None
    return token.token, token.expires_on - time.time()


def _has_outage_status(error: BaseException | None) -> bool:
    status = getattr(error, "status_code", None) or 0
    return status in {408, 429} or status >= 500


def _shorten(reason: object) -> str:
    """Return the first line of a message. The library appends the response body on further lines."""
    return str(reason or "").partition("\n")[0].strip()[:REASON_CHARACTERS_MAX]
