"""The `azure` provider of `auto_join`: the network interfaces that have a tag, or those of a uniform scale set."""

from functools import cached_property
from typing import Final

import msgspec
import structlog

from strongroom_node.ha.join.clouds.machines import Machine, MachineListing, ScalingGroup
from strongroom_node.ha.join.clouds.queries import AzureQuery
from strongroom_node.sdk.cloud.azure.client import AzureClient, AzureCredentials, create_rest_client, find_environment
from strongroom_node.sdk.cloud.environment import read_variable
from strongroom_node.sdk.errors import BadRequest

_log = structlog.get_logger("core.ha")

_NETWORK_API_VERSION: Final = "2022-01-01"
_SCALE_SET_NETWORK_API_VERSION: Final = "2018-10-01"
_COMPUTE_API_VERSION: Final = "2023-03-01"


class _Resource(msgspec.Struct):
    id: str


class _IPProperties(msgspec.Struct, rename={"address": "privateIPAddress"}):
    address: str | None = None


class _IPConfiguration(msgspec.Struct):
    properties: _IPProperties = msgspec.field(default_factory=_IPProperties)


class _InterfaceProperties(msgspec.Struct, rename="camel"):
    ip_configurations: list[_IPConfiguration] = []
    virtual_machine: _Resource | None = None


class _Interface(_Resource):
    tags: dict[str, str | None] | None = None
    properties: _InterfaceProperties = msgspec.field(default_factory=_InterfaceProperties)


class _SKU(msgspec.Struct):
    capacity: int


class AzureProvider:
    """Lists machines through their network interfaces, which exist while a machine is stopped too."""

    group_permissions = "Microsoft.Compute/virtualMachineScaleSets/read and virtualMachineScaleSets/*/read"

    def __init__(self, query: AzureQuery) -> None:
        self._query = query
        kind = "Compute/virtualMachineScaleSets" if query.vm_scale_set else "Network"
        self.listing_permissions = f"Microsoft.{kind}/networkInterfaces/read"

    @cached_property
    def _client(self) -> AzureClient:
        query = self._query
        tenant_id = query.tenant_id or read_variable("ARM_TENANT_ID")
        client_id = query.client_id or read_variable("ARM_CLIENT_ID")
        # go-discover's help puts the secret in single quotes.
        secret = query.secret_access_key.strip("'") or read_variable("ARM_CLIENT_SECRET")
        environment = find_environment(read_variable("AZURE_ENVIRONMENT"))
        credentials = AzureCredentials(environment)
        if tenant_id and client_id and secret:
            credentials = AzureCredentials(environment, tenant_id, client_id, secret)
        elif client_id or secret:
            _log.warning(
                "auto_join uses the machine's identity",
                reason="tenant_id, client_id and secret_access_key apply only together; AZURE_CLIENT_ID selects a"
                " user-assigned identity",
            )
        return AzureClient(credentials, create_rest_client(is_pooled=False))

    def _build_scope(self) -> str:
        """Return the ID of the scale set, or of the subscription's network resources."""
        query = self._query
        subscription_id = query.subscription_id or read_variable("ARM_SUBSCRIPTION_ID")
        if not subscription_id:
            raise BadRequest("set subscription_id or ARM_SUBSCRIPTION_ID")
        if not query.vm_scale_set:
            return f"/subscriptions/{subscription_id}/providers/Microsoft.Network"
        return (
            f"/subscriptions/{subscription_id}/resourceGroups/{query.resource_group}"
            f"/providers/Microsoft.Compute/virtualMachineScaleSets/{query.vm_scale_set}"
        )

    async def list_machines(self) -> MachineListing:
        """Return each machine with the private addresses of all its matching interfaces."""
        query = self._query
        version = _SCALE_SET_NETWORK_API_VERSION if query.vm_scale_set else _NETWORK_API_VERSION
        collection_id = f"{self._build_scope()}/networkInterfaces"
        items = await self._client.list_arm(collection_id, version, operation="list network interfaces")
        addresses_by_id: dict[str, list[str]] = {}
        for interface in msgspec.convert(items, list[_Interface]):
            if query.vm_scale_set or (interface.tags or {}).get(query.tag_name) == query.tag_value:
                machine_id = (interface.properties.virtual_machine or interface).id.lower()  # the APIs differ in case
                addresses = (entry.properties.address for entry in interface.properties.ip_configurations)
                addresses_by_id.setdefault(machine_id, []).extend(filter(None, addresses))
        return MachineListing(
            [Machine(name, tuple(addresses), query.vm_scale_set) for name, addresses in addresses_by_id.items()]
        )

    async def fetch_group(self, machine: Machine) -> ScalingGroup | None:
        """Return the scale set, unless the query selects by tag."""
        if not machine.group_name:
            return None
        scope = self._build_scope()
        scale_set = await self._client.call_arm("GET", scope, _COMPUTE_API_VERSION, operation="read the scale set")
        items = await self._client.list_arm(
            f"{scope}/virtualMachines", _COMPUTE_API_VERSION, operation="list the scale set's machines"
        )
        machine_ids = frozenset(member.id.lower() for member in msgspec.convert(items, list[_Resource]))
        return ScalingGroup(machine.group_name, msgspec.convert(scale_set.get("sku"), _SKU).capacity, machine_ids)
