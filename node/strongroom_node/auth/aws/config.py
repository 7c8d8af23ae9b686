"""The configuration of an aws mount: credentials and endpoints, identity aliases, STS roles for other accounts."""

from typing import Any, Final

import msgspec

from strongroom_node.auth.aws.arn import parse_arn
from strongroom_node.auth.aws.engine import (
    CLIENT_CONFIG,
    IDENTITY_CONFIG,
    STS_ROLES,
    ClientConfig,
    IdentityConfig,
    STSRoleConfig,
)
from strongroom_node.sdk.cloud.aws.client import (
    ENTERPRISE_DEFAULTS,
    ENTERPRISE_FIELDS,
    ENTERPRISE_RESPONSE,
    check_endpoint,
)
from strongroom_node.sdk.cloud.aws.recipients import SigningTargets, protect_aws_credentials
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Int, StringList, Text
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request

_ALIAS_CHOICES: Final = {
    "iam_alias": ("role_id", "unique_id", "canonical_arn", "full_arn"),
    "ec2_alias": ("role_id", "instance_id", "image_id"),
}
_METADATA_CHOICES: Final = {
    "iam_metadata": (
        "account_id",
        "auth_type",
        "canonical_arn",
        "client_arn",
        "client_user_id",
        "inferred_aws_region",
        "inferred_entity_id",
        "inferred_entity_type",
    ),
    "ec2_metadata": ("account_id", "ami_id", "auth_type", "instance_id", "region"),
}


def _describe_client_config(config: ClientConfig) -> dict[str, Any]:
    """Return the client configuration without the secret key."""
    settings = {name: value for name, value in msgspec.structs.asdict(config).items() if name != "secret_key"}
    return settings | ENTERPRISE_DEFAULTS


def update_client_config(before: ClientConfig | None, request: Request) -> ClientConfig:
    """Return the client configuration updated with the request's fields. Raise BadRequest for an invalid endpoint."""
    for name in ("endpoint", "iam_endpoint", "sts_endpoint"):
        check_endpoint(name, request.get(name, ""))
    before = before or ClientConfig()
    config = apply_request_fields(before, request)
    protect_aws_credentials(request, _extract_targets(before), _extract_targets(config))
    return config


def _extract_targets(config: ClientConfig) -> SigningTargets:
    endpoints = (config.endpoint, config.iam_endpoint, config.sts_endpoint)
    return SigningTargets(config.access_key, endpoints, (config.sts_region,))


def update_identity_config(before: IdentityConfig | None, request: Request) -> IdentityConfig:
    """Return the updated identity settings, or raise BadRequest. The value `default` resets a metadata list."""
    reset_values = {
        name: getattr(IdentityConfig(), name) for name in _METADATA_CHOICES if request.fields.get(name) == ["default"]
    }
    identity = apply_request_fields(before or IdentityConfig(), request, **reset_values)
    for name, choices in _ALIAS_CHOICES.items():
        if getattr(identity, name) not in choices:
            raise BadRequest(f"invalid {name}: must be one of {', '.join(choices)}")
    for name, choices in _METADATA_CHOICES.items():
        if not set(getattr(identity, name)).issubset(choices):
            raise BadRequest(f"{name} contains an unavailable field, please select from {', '.join(choices)}")
    return identity


def build_sts_role(before: STSRoleConfig | None, request: Request) -> STSRoleConfig:
    """Build an account's STS role setting from the request. Raise BadRequest for an invalid ARN."""
    role = request.get("sts_role", before.sts_role if before else "")
    try:
        parse_arn(role)
    except ValueError as error:
        raise BadRequest(f"sts_role is {error}" if role else "sts_role cannot be empty") from error
    return STSRoleConfig(sts_role=role, external_id=request.get("external_id", before.external_id if before else ""))


_CLIENT_FIELDS: Final[dict[str, Field]] = {
    "access_key": Text("Access key for AWS API calls. Default: the node's AWS credential chain."),
    "secret_key": Text("Secret access key for `access_key`.", secret=True),
    "endpoint": Text("Custom EC2 endpoint."),
    "iam_endpoint": Text("Custom IAM endpoint."),
    "sts_endpoint": Text("STS endpoint that verifies callers' requests. Default: https://sts.amazonaws.com."),
    "sts_region": Text("Region of sts_endpoint."),
    "use_sts_region_from_client": Bool("Send callers' requests to the STS of the region they were signed for."),
    "iam_server_id_header_value": Text("Value that callers must sign in the X-Vault-AWS-IAM-Server-ID header."),
    "allowed_sts_header_values": StringList("Additional headers that callers may sign."),
    "max_retries": Int(
        "Maximum retries after throttling or a 5xx response, up to 5; -1 for the default of 3.", default=-1
    ),
    **ENTERPRISE_FIELDS,
}

PATHS = (
    *CLIENT_CONFIG.paths(
        "config/client",
        fields=_CLIENT_FIELDS,
        describe=_describe_client_config,
        response_fields=ENTERPRISE_RESPONSE,
        build_record=update_client_config,
        delete=CLIENT_CONFIG.delete,
        has_create=True,
        keeps_omitted_fields=True,
        help="Configure the credentials and endpoints for AWS API calls.",
        title="AWS API access",
    ),
    *IDENTITY_CONFIG.paths(
        "config/identity",
        fields={
            "iam_alias": Text(
                "Source of the alias name for IAM logins: role_id, unique_id, canonical_arn or full_arn.",
                options=("role_id", "unique_id", "canonical_arn", "full_arn"),
            ),
            "ec2_alias": Text(
                "Source of the alias name for EC2 logins: role_id, instance_id or image_id.",
                options=("role_id", "instance_id", "image_id"),
            ),
            "iam_metadata": StringList("Metadata fields for the tokens and aliases of IAM logins."),
            "ec2_metadata": StringList("Metadata fields for the tokens and aliases of EC2 logins."),
        },
        describe=msgspec.structs.asdict,
        build_record=update_identity_config,
        help="Configure identity aliases and their metadata.",
        title="Identity aliases",
    ),
    *STS_ROLES.paths(
        "config/sts/{account_id}",
        fields={
            "account_id": Text("AWS account ID."),
            "sts_role": Text("ARN of the role to assume for API calls in this account.", required=True),
            "external_id": Text("External ID for assuming the role."),
        },
        describe=msgspec.structs.asdict,
        build_record=build_sts_role,
        has_create=True,
        help="Manage the STS role for an AWS account.",
        list_help="List the accounts that have an STS role.",
        title="STS role",
    ),
)
