"""An aws mount and its stored records."""

import re
from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.sdk.cloud.aws.client import AWS, resolve_endpoint
from strongroom_node.sdk.cloud.aws.rotation import RootKeyEngine
from strongroom_node.sdk.errors import UnsupportedPath
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams

IAM: Final = "iam"
EC2: Final = "ec2"
EC2_INSTANCE_TYPE: Final = "ec2_instance"


class ClientConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Credentials and endpoints for calls to AWS. An empty endpoint selects the AWS default."""

    access_key: str = ""
    secret_key: str = ""
    endpoint: str = ""
    iam_endpoint: str = ""
    sts_endpoint: str = ""
    sts_region: str = ""
    use_sts_region_from_client: bool = False
    iam_server_id_header_value: str = ""
    allowed_sts_header_values: tuple[str, ...] = ()
    max_retries: int = -1

    def __repr__(self) -> str:
        """Omit the secret key."""
        return f"<ClientConfig {self.access_key}>"


class IdentityConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Which attribute of a caller becomes the entity alias, and which become metadata."""

    iam_alias: str = "role_id"
    iam_metadata: tuple[str, ...] = ("account_id", "auth_type")
    ec2_alias: str = "role_id"
    ec2_metadata: tuple[str, ...] = ("account_id", "auth_type")


class STSRoleConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The role to assume for API calls about another AWS account."""

    sts_role: str
    external_id: str = ""


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role: who may log in, and with which token parameters.

    `constraints` holds the instance constraints by parameter name, and `principal_ids` holds AWS unique IDs.
    `role_tag` is the name of the EC2 tag that holds a role tag, and `tag_key` is the HMAC key that signs role tags.
    """

    auth_type: str
    role_id: str
    constraints: dict[str, tuple[str, ...]] = msgspec.field(name="bounds", default_factory=dict)
    principals: tuple[str, ...] = ()
    principal_ids: tuple[str, ...] = ()
    resolve_unique_ids: bool = msgspec.field(name="resolves_ids", default=True)
    inferred_entity_type: str = ""
    inferred_aws_region: str = ""
    allow_instance_migration: bool = False
    disallow_reauthentication: bool = False
    role_tag: str = ""
    tag_key: bytes = b""
    token: TokenParams = TokenParams()

    def __repr__(self) -> str:
        """Omit the HMAC key for role tags."""
        return f"<Role {self.role_id}>"


_ACCOUNT: Final = re.compile(r"\d{12}", re.ASCII)


def validate_account_number(text: str) -> str:
    """Return the account number unchanged. Raise UnsupportedPath if it is not a valid AWS account number."""
    if _ACCOUNT.fullmatch(text) is None:
        raise UnsupportedPath
    return text


CLIENT_CONFIG: Final = Records("config/client", ClientConfig)
IDENTITY_CONFIG: Final = Records("config/identity", IdentityConfig, built_in={"": IdentityConfig()})
STS_ROLES: Final = Records("config/sts/", STSRoleConfig, field="account_id", key=validate_account_number)
ROLES: Final = LoginRecords("role/", Role, field="role", kind=RecordKind.ROLE, token_field="role")


class AWSAuthEngine(RootKeyEngine):
    """An aws mount."""

    root_records = CLIENT_CONFIG

    async def call_with_key(self, keys: AWSKeys, service: str, action: str, **parameters: str) -> ET.Element:
        """Call IAM or STS with `keys` to rotate the mount's access key, in the partition of `sts_region`."""
        config = self.get_client_config()
        default_url, region = resolve_endpoint(service, config.sts_region or "us-east-1")
        endpoint = config.iam_endpoint if service == "iam" else config.sts_endpoint
        aws = AWS(keys, self.system.now, max_retries=config.max_retries)
        return await aws.call(service, endpoint or default_url, region, action, **parameters)

    def get_client_config(self) -> ClientConfig:
        """Return the client configuration, or the defaults if none is stored."""
        return CLIENT_CONFIG.get(self.view) or ClientConfig()

    def get_identity_config(self) -> IdentityConfig:
        """Return the identity configuration, or the defaults if none is stored."""
        return IDENTITY_CONFIG.get(self.view) or IdentityConfig()

    def get_sts_role(self, account_id: str) -> STSRoleConfig | None:
        """Return the STS role configured for an account, or None if the mount's own credentials apply."""
        return STS_ROLES.get(self.view, account_id)

    def get_role(self, name: str) -> Role | None:
        """Return a role by its case-insensitive name, or None."""
        return ROLES.get(self.view, name.lower())
