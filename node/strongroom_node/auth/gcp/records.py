"""The stored configuration and roles of a gcp mount."""

from typing import Final

import msgspec

from strongroom_node.sdk.cloud.gcp.mount import GCPConfig
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams

IAM: Final = "iam"
GCE: Final = "gce"
ANY_ACCOUNT: Final = "*"
ROLE_ID: Final = "role_id"

JWT_TTL_SECONDS_DEFAULT: Final = 900.0
JWT_TTL_SECONDS_MAX: Final = 3600.0
"""Upper limit of `max_jwt_exp`. It equals the lifetime of the tokens that Google signs."""

IAM_METADATA: Final = ("project_id", "role", "service_account_id", "service_account_email")
GCE_METADATA: Final = (
    *("instance_creation_timestamp", "instance_id", "instance_name", "project_id", "project_number"),
    *("role", "service_account_id", "service_account_email", "zone"),
)

ENDPOINTS: Final = {
    "api": "https://www.googleapis.com",
    "iam": "https://iam.googleapis.com",
    "crm": "https://cloudresourcemanager.googleapis.com",
    "compute": "https://compute.googleapis.com",
}


class Config(GCPConfig, frozen=True, kw_only=True, omit_defaults=True):
    """Credentials, endpoints, and which attributes of a caller become the alias and the metadata."""

    custom_endpoint: dict[str, str] = msgspec.field(default_factory=dict)
    iam_alias: str = ROLE_ID
    gce_alias: str = ROLE_ID
    iam_metadata: tuple[str, ...] = IAM_METADATA
    gce_metadata: tuple[str, ...] = GCE_METADATA

    def get_endpoint(self, service: str) -> str:
        """Return the origin of one of `ENDPOINTS`."""
        return self.custom_endpoint.get(service, ENDPOINTS[service]).rstrip("/")


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Who may log in, and with which token parameters. An empty `bound_*` field imposes no restriction."""

    type: str
    role_id: str
    bound_service_accounts: tuple[str, ...] = ()
    bound_projects: tuple[str, ...] = ()
    add_group_aliases: bool = False
    max_jwt_exp: float = JWT_TTL_SECONDS_DEFAULT
    allow_gce_inference: bool = True
    bound_zones: tuple[str, ...] = ()
    bound_regions: tuple[str, ...] = ()
    bound_instance_groups: tuple[str, ...] = ()
    bound_labels: dict[str, str] = {}
    token: TokenParams = TokenParams()


CONFIG: Final = Records("config", Config, built_in={"": Config()})
ROLES: Final = LoginRecords("role/", Role, kind=RecordKind.ROLE, token_field="role")
