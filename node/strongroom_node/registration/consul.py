"""`service_registration "consul"`: a service tagged `active` or `standby`, with a check that fails while sealed.

Source: developer.hashicorp.com/consul/api-docs/agent, service and check.
"""

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote

from strongroom_node.registration.agent import ConsulAgent, ConsulRequestFailed, create_consul_agent
from strongroom_node.registration.registry import PublishFailed, ServiceEndpoint, ServiceState

CHECK_TTL_SECONDS: Final = 5.0
"""The default TTL of the health check, as in Vault. A check that is not renewed marks the node as down."""

CHECK_TTL_SECONDS_MIN: Final = 1.0


class ConsulRegistration:
    """Registers the service when its tags change, and renews its check."""

    def __init__(
        self, agent: ConsulAgent, service: dict[str, Any], tags: tuple[str, ...], check_ttl_seconds: float
    ) -> None:
        """Initialize the registration. `service` is the registration body, without tags and check."""
        self.renew_interval_seconds = check_ttl_seconds / 3  # two renewals may be lost
        self._agent = agent
        self._service = service
        self._tags = tags
        self._check_ttl_seconds = check_ttl_seconds
        self._check_id = f"{service['ID']}:vault-sealed-check"
        self._registered_tags: list[str] | None = None

    async def publish(self, state: ServiceState) -> None:
        """Register the service if its tags changed, and update its check. Raises PublishFailed."""
        tags = [*self._tags, "active" if state.is_active else "standby"]
        if state.is_initialized:
            tags.append("initialized")
        status, output = ("critical", "Vault Sealed") if state.is_sealed else ("passing", "Vault Unsealed")
        check = {"CheckID": self._check_id, "Name": "Vault Sealed Status", "TTL": f"{self._check_ttl_seconds:g}s"}
        try:
            if tags != self._registered_tags:
                body = {**self._service, "Tags": tags, "Check": {**check, "Status": status}}
                await self._agent.put("agent/service/register?replace-existing-checks=true", body)
                self._registered_tags = tags
            await self._agent.put(f"agent/check/update/{quote(self._check_id)}", {"Status": status, "Output": output})
        except ConsulRequestFailed as error:
            self._registered_tags = None  # a restarted agent may have lost the registration
            raise PublishFailed(str(error)) from error

    async def deregister(self) -> None:
        """Deregister the service. Raises PublishFailed."""
        try:
            await self._agent.put(f"agent/service/deregister/{quote(self._service['ID'])}")
        except ConsulRequestFailed as error:
            raise PublishFailed(str(error)) from error


def create_registration(
    settings: Mapping[str, Any], endpoint: ServiceEndpoint, environ: Mapping[str, str]
) -> ConsulRegistration:
    """Create the registration from its stanza. Raises ValueError."""
    name = settings.get("service") or "vault"
    service = {
        "ID": f"{name}:{endpoint.host}:{endpoint.port}",
        "Name": name,
        "Address": settings.get("service_address", endpoint.host),  # "" means the address of the Consul node
        "Port": endpoint.port,
        "Meta": {**settings.get("service_meta", {}), "version": endpoint.version},
    }
    check_ttl_seconds = max(settings.get("check_timeout") or CHECK_TTL_SECONDS, CHECK_TTL_SECONDS_MIN)
    return ConsulRegistration(
        create_consul_agent(settings, environ), service, tuple(settings.get("service_tags", ())), check_ttl_seconds
    )
