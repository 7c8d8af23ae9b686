"""Azure logins: an access token of this host's identity, and the resource that the identity belongs to."""

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from strongroom_client.auth import azure_host
from strongroom_client.auth.method import LoginMethod, send_login
from strongroom_client.auth.requests import LoginRequest, build_login
from strongroom_client.errors import CredentialsUnavailable, SettingsInvalid
from strongroom_client.response import ResponseEnvelope

if TYPE_CHECKING:
    from strongroom_client.session import Session

RESOURCE_DEFAULT: Final = "https://management.azure.com/"
RESOURCE_FIELDS: Final = ("subscription_id", "resource_group_name", "vm_name", "vmss_name", "resource_id")


class AzureTokenSource(NamedTuple):
    """The audience of the token, and the identity that requests it. See `azure` for the fields."""

    resource: str = RESOURCE_DEFAULT
    client_id: str = ""
    object_id: str = ""
    scope: str = ""
    from_environment: bool = False


def build_azure_login(
    mount: str, role: str, source: AzureTokenSource, environment: Mapping[str, str], fields: Mapping[str, str]
) -> LoginRequest:
    """Obtain a token and build a login. Blocks, and raises CredentialsUnavailable.

    Without any of `RESOURCE_FIELDS` in `fields`, the login names the virtual machine that this process runs on.
    """
    if source.from_environment:
        options = {"client_id": source.client_id, "scope": source.scope}
        token, _ = azure_host.fetch_host_token(source.resource, environment, **options)
    else:
        options = {"client_id": source.client_id, "object_id": source.object_id}
        token, _ = azure_host.fetch_metadata_token(source.resource, environment, **options)
    if not any(fields.values()):
        is_vm_identity = not source.from_environment or azure_host.find_identity_source(environment) is None
        fields = azure_host.fetch_instance(environment) if is_vm_identity else _fetch_resource_group(environment)
    return build_login(mount, role=role, jwt=token, **fields)


def _fetch_resource_group(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the subscription and resource group of the Kubernetes node on which this pod runs.

    The result is empty on a platform without the instance metadata service, such as App Service.
    """
    try:
        instance = azure_host.fetch_instance(environment)
    except CredentialsUnavailable:
        return {}
    return {name: instance.get(name, "") for name in ("subscription_id", "resource_group_name")}


class _AzureLogin:
    def __init__(self, mount: str, role: str, source: AzureTokenSource, resource_id: str) -> None:
        self._mount, self._role, self._source = mount, role, source
        segments = [*resource_id.split("/"), "", "", "", ""]  # /subscriptions/ID/resourceGroups/NAME/...
        self._fields = {"resource_id": resource_id, "subscription_id": segments[2], "resource_group_name": segments[4]}

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        import asyncio  # noqa: PLC0415  -- the CLI imports this module

        arguments = (self._mount, self._role, self._source, os.environ, self._fields)
        return await send_login(session, await asyncio.to_thread(build_azure_login, *arguments), wrap_ttl)


def azure(
    role: str,
    resource: str = RESOURCE_DEFAULT,
    *,
    mount: str = "azure",
    client_id: str = "",
    object_id: str = "",
    from_environment: bool = False,
    scope: str = "",
    resource_id: str = "",
) -> LoginMethod:
    """Log in with the managed identity of this virtual machine, which `client_id` or `object_id` selects.

    With `from_environment`, the `AZURE_*` variables select the identity, as in AKS or App Service, and `scope` replaces
    `<resource>/.default`. `resource_id` names the identity's resource if that is not a virtual machine.
    """
    if client_id and object_id:
        raise SettingsInvalid("only one of 'object_id' or 'client_id' may be provided")
    return _AzureLogin(
        mount, role, AzureTokenSource(resource, client_id, object_id, scope, from_environment), resource_id
    )
