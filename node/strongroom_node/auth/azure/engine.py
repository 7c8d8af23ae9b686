"""A mount of the Azure auth method: its stored records and its caches."""

from typing import ClassVar, Final

import msgspec

from strongroom_client.common.backoff import Backoff
from strongroom_node.auth.azure.tenant import TenantVerifier
from strongroom_node.sdk.cloud.azure.client import AzureClient
from strongroom_node.sdk.cloud.azure.mount import ENVIRONMENT_VARIABLES, AzureConfig, AzureEngine
from strongroom_node.sdk.cloud.azure.rotation import AzureRootRotation
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams


class Config(AzureConfig, frozen=True, kw_only=True, omit_defaults=True):
    """The Azure tenant, the audience of its tokens (`resource`), and the retry settings. Delays are in seconds."""

    resource: str = ""
    max_retries: int = 3
    retry_delay: float = 4.0
    max_retry_delay: float = 60.0

    @property
    def retry_delays(self) -> list[float]:
        """Return the delay before each retry."""
        backoff = Backoff(self.retry_delay, self.max_retry_delay)
        return [max(0, backoff.compute_delay(failures)) for failures in range(1, self.max_retries + 1)]


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The identities that may log in, and their token parameters. An empty binding allows any value."""

    bound_service_principal_ids: tuple[str, ...] = ()
    bound_group_ids: tuple[str, ...] = ()
    bound_subscription_ids: tuple[str, ...] = ()
    bound_resource_groups: tuple[str, ...] = ()
    bound_locations: tuple[str, ...] = ()
    bound_scale_sets: tuple[str, ...] = ()
    token: TokenParams = TokenParams()

    @property
    def has_valid_identity_bindings(self) -> bool:
        """Return whether the principal and group bindings permit logins: they must not both be empty or both `*`."""
        return (self.bound_service_principal_ids, self.bound_group_ids) not in {((), ()), (("*",), ("*",))}

    @property
    def binds_resource(self) -> bool:
        """Return whether the role constrains the caller's resource, which a login verifies with Resource Manager."""
        return any(
            (self.bound_subscription_ids, self.bound_resource_groups, self.bound_locations, self.bound_scale_sets)
        )


CONFIG: Final = Records("config", Config)
ROLES: Final = LoginRecords("role/", Role, kind=RecordKind.ROLE, token_field="role")


class AzureAuthEngine(AzureEngine[Config]):
    """A mount of the Azure auth method. As in Vault, its configuration takes precedence over the environment."""

    config_records = CONFIG
    variables: ClassVar = {**ENVIRONMENT_VARIABLES, "resource": "AZURE_AD_RESOURCE"}
    prefers_variables = False  # the stored configuration overrides environment variables

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.root_rotation = AzureRootRotation(self)
        self.api_versions: dict[str, str] = {}
        """A cache of the API versions that Azure reported, keyed by lower-case resource type."""
        self._verifier: TenantVerifier | None = None

    def get_role(self, name: str) -> Role | None:
        """Return a role by its case-insensitive name, or None."""
        return ROLES.get(self.view, name.lower())

    def get_verifier(self, config: Config | None) -> TenantVerifier:
        """Return the verifier of the configured tenant's tokens. Raises BadRequest if there is no tenant."""
        credentials = self.get_credentials(config)
        url = f"{credentials.environment.authority}/{credentials.tenant_id}"
        if self._verifier is None or self._verifier.tenant_url != url:
            self._verifier = TenantVerifier(url, self.system.now)
        return self._verifier

    def get_client(self) -> AzureClient:
        """Return the client, with the configured backoff."""
        self.rest.retry_delays = (CONFIG.get(self.view) or Config()).retry_delays
        return super().get_client()
