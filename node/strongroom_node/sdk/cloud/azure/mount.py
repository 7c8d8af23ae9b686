"""The configuration and the client that the `azure` secrets engine and auth method have in common."""

import os
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Final

import msgspec
from msgspec.structs import replace

from strongroom_node.sdk.cloud.azure.client import AzureClient, AzureCredentials, create_rest_client, find_environment
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Field, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.rotation import root_schedule
from strongroom_node.sdk.rotation.root_schedule import RootSchedule, schedule_root_rotation, update_root_schedule

ROOT_PASSWORD_TTL_SECONDS: Final = 4380 * 3600
"""The default lifetime of a client secret that `rotate-root` creates: six months, as in Vault and Azure's portal."""
ID_CHARACTERS_MAX: Final = 256
"""The maximum length of a tenant ID, a client ID or a client secret. Real ones are shorter."""

ENVIRONMENT_VARIABLES: Final = {
    "tenant_id": "AZURE_TENANT_ID",
    "client_id": "AZURE_CLIENT_ID",
    "client_secret": "AZURE_CLIENT_SECRET",
    "environment": "AZURE_ENVIRONMENT",
}

_NO_FEDERATION: Final = (
    "workload identity is a feature of Vault Enterprise; omit client_secret to use the node's identity"
)
CONFIG_FIELDS: Final[Mapping[str, Field]] = {
    "tenant_id": Text("ID of the Entra ID tenant.", max_length=ID_CHARACTERS_MAX, common=True),
    "client_id": Text("Client ID of the application or managed identity.", max_length=ID_CHARACTERS_MAX, common=True),
    "client_secret": Text(
        "Secret of the application. Default: the node's identity.",
        secret=True,
        max_length=ID_CHARACTERS_MAX,
        common=True,
    ),
    "environment": Text("AzurePublicCloud (default), AzureUSGovernmentCloud or AzureChinaCloud."),
    "root_password_ttl": Duration("Lifetime of a secret that rotate-root creates.", default=ROOT_PASSWORD_TTL_SECONDS),
    "identity_token_audience": Unsupported(_NO_FEDERATION, default=""),  # ignoring it would use a wrong identity
    "identity_token_ttl": Ignored(_NO_FEDERATION, default=0),
    **root_schedule.FIELDS,
}
CONFIG_RESPONSE: Final[Mapping[str, Field]] = {
    "root_password_expiration_date": Text("When the client secret expires, if rotate-root created it."),
    "identity_token_audience": Text("Always empty."),
    "identity_token_ttl": Int("Always 0."),
    "rotation_policy": Text("Always empty."),
}


class RotatedSecret(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The key ID and the expiry of a client secret that a rotation created. Times are in Unix seconds.

    A new secret propagates slowly to Azure's login servers, so `previous_secret` is a fallback until `fallback_until`.
    """

    key_id: str
    expires_at: float
    previous_secret: str
    fallback_until: float

    def __repr__(self) -> str:
        """Omit the secret."""
        return f"<RotatedSecret {self.key_id}>"


class AzureConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The credentials of a mount."""

    tenant_id: str = ""
    client_id: str = ""
    client_secret: str = ""
    environment: str = ""
    root_password_ttl: float = ROOT_PASSWORD_TTL_SECONDS
    rotated: RotatedSecret | None = None
    schedule: RootSchedule = RootSchedule()

    def __repr__(self) -> str:
        """Omit the secret."""
        return f"<AzureConfig {self.client_id} in {self.tenant_id}>"

    def describe(self) -> dict[str, Any]:
        """Return the fields of a config read response that the secrets engine and the auth method have in common."""
        data = {name: getattr(self, name) for name in ("tenant_id", "client_id", "environment", "root_password_ttl")}
        if self.rotated is not None:
            data["root_password_expiration_date"] = format_rfc3339(int(self.rotated.expires_at))
        return data | self.schedule.describe() | {"identity_token_audience": "", "identity_token_ttl": 0}


def _apply_fields[Config: AzureConfig](before: Config, request: Request, now: float) -> Config:
    """Return the configuration with the request's fields applied. Raises BadRequest."""
    config = apply_request_fields(before, request, schedule=update_root_schedule(before.schedule, request, now))
    config = replace(config, client_secret=config.client_secret.strip())  # a file may add a trailing newline
    AzureCredentials(find_environment(config.environment), config.tenant_id)  # validates environment and tenant
    if config.schedule.is_enabled and not config.client_secret:
        raise BadRequest("scheduled root rotation requires client_secret: the node's own identity cannot be rotated")
    interval = config.schedule.compute_longest_interval(now)
    if interval >= (config.root_password_ttl or ROOT_PASSWORD_TTL_SECONDS):
        # An expired secret cannot rotate itself, so the mount would be locked out.
        raise BadRequest(f"root_password_ttl must be longer than the {interval:.0f} seconds between root rotations")
    if (config.client_id, config.client_secret) != (before.client_id, before.client_secret):
        return replace(config, rotated=None)
    return config


class AzureEngine[Config: AzureConfig](Engine):
    """A mount that calls Azure with the credentials in its configuration."""

    config_records: Records[Config]
    variables: ClassVar[Mapping[str, str]]
    """The environment variable of each setting. The variables apply only to mounts in the root namespace."""
    prefers_variables: ClassVar[bool]
    """Whether an environment variable takes precedence over the stored configuration."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.rest = create_rest_client()
        self._client: AzureClient | None = None

    async def close(self) -> None:
        """Close the connections to Azure."""
        await self.rest.close()

    @property
    def root_schedule(self) -> RootSchedule:
        """Return the rotation schedule of the client secret."""
        config = self.config_records.get(self.view)
        return RootSchedule() if config is None else config.schedule

    async def write_config(
        self, request: Request, default: Config, validate: Callable[[Config], None] | None = None
    ) -> Config:
        """Store the request's fields, without calling Azure. `validate` may raise BadRequest."""
        with self.view.transaction() as tx:
            stored = self.config_records.get(tx)
            before = stored or default
            after = _apply_fields(before, request, self.system.now())
            if validate is not None:
                validate(after)
            self.config_records.put(tx, "", stored, after)
            schedule_root_rotation(self.system, tx, before.schedule, after.schedule)
        await tx.commit()
        await self.system.retry_revocations()  # failed lease revocations may succeed with the new configuration
        return after

    async def delete_config(self, _request: Request) -> Response | None:
        """Delete the configuration and cancel its scheduled rotation."""
        with self.view.transaction() as tx:
            if (before := self.config_records.get(tx)) is not None:
                self.config_records.put(tx, "", before, None)
                schedule_root_rotation(self.system, tx, before.schedule, RootSchedule())
        await tx.commit()
        return None

    def get_setting(self, config: Config | None, name: str) -> str:
        """Return a setting from the configuration or from its environment variable."""
        configured = "" if config is None else str(getattr(config, name))
        environment_value = os.environ.get(self.variables[name], "") if self.system.namespace.is_root else ""
        return (environment_value or configured) if self.prefers_variables else (configured or environment_value)

    def require_setting(self, config: Config | None, name: str) -> str:
        """Return a setting, or raise BadRequest if it is empty."""
        if not (value := self.get_setting(config, name)):
            raise BadRequest(f"{name} is required: write it to {self.mount.path}config")
        return value

    def get_credentials(self, config: Config | None) -> AzureCredentials:
        """Return the effective credentials. Raises BadRequest if they are incomplete."""
        secret, fallback = self.get_setting(config, "client_secret"), ""
        if config and config.rotated and secret == config.client_secret:
            fallback = config.rotated.previous_secret if self.system.now() < config.rotated.fallback_until else ""
        environment = find_environment(self.get_setting(config, "environment"))
        tenant_id, client_id = self.require_setting(config, "tenant_id"), self.get_setting(config, "client_id")
        return AzureCredentials(environment, tenant_id, client_id, secret, fallback)

    def get_client(self) -> AzureClient:
        """Return the client for the current configuration. Raises BadRequest if it has no usable credentials."""
        credentials = self.get_credentials(self.config_records.get(self.view))
        if not credentials.client_secret:
            self.system.require_host_identity("set client_id and client_secret")
        if self._client is None or self._client.credentials != credentials:
            self._client = AzureClient(credentials, self.rest)
        return self._client
