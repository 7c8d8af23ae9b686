"""The types of destination, with their fields and limits. A type's client is imported on first use.

Sources: `CreateSecret` of AWS Secrets Manager, "Set Secret" of Azure Key Vault, and `Secret` of GCP Secret Manager.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from strongroom_node.sdk.fields import Bool, Field, Ignored, KeyValue, StringList, Text, Unsupported

_NO_FEDERATION: Final = "workload identity federation is not available; omit the credentials to use the node's identity"
_NETWORKS_MAX: Final = 256

_SHARED_FIELDS: Final[Mapping[str, Field]] = {
    "allowed_ipv4_addresses": StringList(
        "Private IPv4 addresses or CIDR blocks that the destination may resolve to.", max_items=_NETWORKS_MAX
    ),
    "allowed_ipv6_addresses": StringList(
        "Private IPv6 addresses or CIDR blocks that the destination may resolve to.", max_items=_NETWORKS_MAX
    ),
    "allowed_ports": StringList(
        "Allowed destination ports. If set, the list must include 443.", max_items=_NETWORKS_MAX
    ),
    "disable_strict_networking": Bool("Allow the destination to resolve to any address."),
    "identity_token_audience": Unsupported(_NO_FEDERATION, default=""),
    "identity_token_key": Ignored(_NO_FEDERATION, default=""),
    "identity_token_ttl": Ignored(_NO_FEDERATION, default=0),
}


@dataclass(frozen=True, slots=True)
class DestinationType:
    """One cloud's secret store. Characters that match `invalid_characters` become `separator` in remote names."""

    name: str
    title: str
    module: str
    fields: Mapping[str, Field]
    invalid_characters: str
    separator: str
    name_characters_max: int
    value_bytes_max: int
    tags_max: int
    is_case_sensitive: bool = True
    allows_empty_values: bool = False
    account_fields: tuple[str, ...] = ()
    """The settings that select the account, by priority. Empty if the key vault or project already implies it."""

    def get_account(self, settings: Mapping[str, object]) -> object:
        """Return the setting that decides which account receives the secrets, or None."""
        return next((settings[name] for name in self.account_fields if settings.get(name)), None)


_AWS: Final = DestinationType(
    name="aws-sm",
    title="AWS Secrets Manager",
    module="strongroom_node.sync.aws",
    fields={
        "access_key_id": Text("Access key ID. Default: the node's identity.", secret=True, common=True, max_length=128),
        "secret_access_key": Text("Secret access key.", secret=True, common=True, max_length=1024),
        "region": Text("Region of the secrets. Default: the node's AWS_REGION.", common=True, max_length=64),
        "role_arn": Text("IAM role to assume.", max_length=2048),
        "external_id": Text("External ID that the role's trust policy requires.", max_length=1224),
        "kms_key_id": Unsupported("secrets are encrypted with the account's default key", default=""),
        "replica_regions": Unsupported("create one destination for each region"),
        **_SHARED_FIELDS,
    },
    invalid_characters=r"[^A-Za-z0-9/_+=.@-]",
    separator="_",
    name_characters_max=512,
    value_bytes_max=64 << 10,
    tags_max=50,
    account_fields=("role_arn", "access_key_id"),
)
_AZURE: Final = DestinationType(
    name="azure-kv",
    title="Azure Key Vault",
    module="strongroom_node.sync.azure",
    fields={
        "key_vault_uri": Text("URI of the key vault: https://NAME.vault.azure.net.", common=True, max_length=256),
        "tenant_id": Text("ID of the Entra tenant.", common=True, max_length=256),
        "client_id": Text("Client ID of the application or managed identity.", common=True, max_length=256),
        "client_secret": Text(
            "Client secret. Default: the node's identity.", secret=True, common=True, max_length=1024
        ),
        "cloud": Text("AzurePublicCloud (default), AzureUSGovernmentCloud or AzureChinaCloud.", max_length=64),
        **_SHARED_FIELDS,
    },
    invalid_characters=r"[^A-Za-z0-9-]",
    separator="-",
    name_characters_max=127,
    value_bytes_max=25 << 10,
    tags_max=15,
    is_case_sensitive=False,
    allows_empty_values=True,
)
_GCP: Final = DestinationType(
    name="gcp-sm",
    title="GCP Secret Manager",
    module="strongroom_node.sync.gcp",
    fields={
        "credentials": Text(
            "A service account's JSON key file. Default: the node's identity.", secret=True, common=True, syntax="file"
        ),
        "project_id": Text("Project of the secrets. Default: the key file's project.", common=True, max_length=128),
        "replication_locations": StringList("Locations that store the secrets. Default: automatic.", max_items=64),
        "global_kms_key": Text("Cloud KMS key for automatic replication.", max_length=512),
        "locational_kms_keys": KeyValue("Cloud KMS key of each replication location.", max_items=64),
        "service_account_email": Unsupported(_NO_FEDERATION, default=""),
        "kms_key_id": Unsupported("set global_kms_key", default=""),
        "replica_regions": Unsupported("set replication_locations and locational_kms_keys"),
        **_SHARED_FIELDS,
    },
    invalid_characters=r"[^A-Za-z0-9_-]",
    separator="-",
    name_characters_max=255,
    value_bytes_max=64 << 10,
    tags_max=64,
)

DESTINATION_TYPES: Final = {kind.name: kind for kind in (_AWS, _AZURE, _GCP)}
