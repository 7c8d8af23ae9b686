"""Create, read and update roles of the AWS auth method."""

import re
from typing import Any, Final

import msgspec

from strongroom_node.auth.aws.api import create_account_client
from strongroom_node.auth.aws.arn import is_wildcard, parse_arn, validate_bound_arn
from strongroom_node.auth.aws.engine import EC2, EC2_INSTANCE_TYPE, IAM, ROLES, AWSAuthEngine, Role
from strongroom_node.sdk.cloud.aws.client import AWSErrorResponse
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Name, StringList, Text
from strongroom_node.sdk.internal.field_aliases import declare_token_aliases
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params
from strongroom_storage.crypto.entropy import random_bytes, random_uuid

PRINCIPALS_MAX: Final = 64
"""Maximum number of bound principals in a role. Writing a role costs one AWS call per principal."""

INSTANCE_CONSTRAINTS: Final = {
    "bound_account_id": "Allowed account IDs of instances.",
    "bound_ami_id": "Allowed AMI IDs of instances.",
    "bound_ec2_instance_id": "Allowed instance IDs.",
    "bound_iam_instance_profile_arn": "Allowed instance profile ARNs; a trailing * is a wildcard.",
    "bound_iam_role_arn": "Allowed IAM role ARNs of instances; a trailing * is a wildcard.",
    "bound_region": "Allowed regions of instances.",
    "bound_subnet_id": "Allowed subnet IDs of instances.",
    "bound_vpc_id": "Allowed VPC IDs of instances.",
}
_COPIED_FIELDS: Final = (
    "inferred_entity_type",
    "inferred_aws_region",
    "allow_instance_migration",
    "disallow_reauthentication",
    "role_tag",
)
_REGION: Final = re.compile(r"[a-z0-9-]{1,32}")


def _describe_role(role: Role) -> dict[str, Any]:
    """Return a role's constraints and token parameters in API format."""
    data: dict[str, Any] = {
        "auth_type": role.auth_type,
        "bound_iam_principal_arn": role.principals,
        "bound_iam_principal_id": role.principal_ids,
        "resolve_aws_unique_ids": role.resolve_unique_ids,
        "role_id": role.role_id,
        **{name: role.constraints.get(name, ()) for name in INSTANCE_CONSTRAINTS},
        **{name: getattr(role, name) for name in _COPIED_FIELDS},
    }
    return data | role.token.describe()


async def write(engine: AWSAuthEngine, request: Request) -> Response | None:
    """Create a role or update the provided fields. Resolve the bound principals to their AWS unique IDs."""
    before = ROLES.find(engine, request)
    role = _update_role(before, request)
    ids = role.principal_ids
    if request.has("bound_iam_principal_arn") or before is None or before.resolve_unique_ids != role.resolve_unique_ids:
        ids = await _resolve_unique_ids(engine, role)

    def apply_resolved_ids(current_role: Role | None, _request: Request) -> Role:
        if current_role != before:
            raise BadRequest("the role was modified concurrently; retry the request")
        return msgspec.structs.replace(role, principal_ids=ids)

    await ROLES.update_from_request(engine, request, apply_resolved_ids)
    return None


async def _resolve_unique_ids(engine: AWSAuthEngine, role: Role) -> tuple[str, ...]:
    """Return the unique IDs of the bound principals, so that a deleted and recreated principal does not match."""
    ids = []
    for arn in role.principals if role.resolve_unique_ids else ():
        if not is_wildcard(arn):
            principal = parse_arn(arn)
            try:
                client = await create_account_client(engine, principal.account)
                _, unique_id = await client.fetch_arn_and_unique_id(principal)
                ids.append(unique_id)
            except AWSErrorResponse as error:
                raise BadRequest(f"unable to resolve ARN {arn!r} to internal ID: {error.messages[0]}") from error
    return tuple(ids)


def _update_role(before: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest if the result is invalid."""
    auth_type = request.get("auth_type", IAM) if before is None else request.fields.get("auth_type", before.auth_type)
    if auth_type not in {IAM, EC2}:
        raise BadRequest(f"unrecognized auth_type: {auth_type[:64]}")
    if before is not None and auth_type != before.auth_type:
        raise BadRequest("changing auth_type on a role is not allowed")
    role = before or Role(auth_type=auth_type, role_id=random_uuid(), tag_key=random_bytes(32))
    changes: dict[str, Any] = {name: request.fields[name] for name in _COPIED_FIELDS if request.has(name)}
    changes["constraints"] = role.constraints | {
        name: tuple(request.fields[name]) for name in INSTANCE_CONSTRAINTS if request.has(name)
    }
    if request.has("bound_iam_principal_arn"):
        changes["principals"] = tuple(request.fields["bound_iam_principal_arn"])
    if request.has("resolve_aws_unique_ids"):
        changes["resolve_unique_ids"] = request.fields["resolve_aws_unique_ids"]
        if before is not None and before.resolve_unique_ids and not changes["resolve_unique_ids"]:
            raise BadRequest("changing resolve_aws_unique_ids from true to false is not allowed")
    role = msgspec.structs.replace(role, token=parse_token_params(request, role.token), **changes)
    validate_role(role)
    return role


def validate_role(role: Role) -> None:
    """Raise BadRequest for inconsistent settings. A constraint that is never checked would admit any caller."""
    infers_entity, is_ec2 = bool(role.inferred_entity_type), role.auth_type == EC2
    constraint_names = [name for name, values in role.constraints.items() if values]
    allows_migration = role.allow_instance_migration
    is_single_login = role.disallow_reauthentication
    for is_invalid, message in (
        (
            infers_entity and (is_ec2 or role.inferred_entity_type != EC2_INSTANCE_TYPE),
            "inferred_entity_type must be ec2_instance, and requires the iam auth_type",
        ),
        (
            infers_entity != bool(_REGION.fullmatch(role.inferred_aws_region)),
            "inferred_entity_type and a valid inferred_aws_region must be set together",
        ),
        (
            constraint_names and not (is_ec2 or infers_entity),
            f"specified {constraint_names[:1]} but not allowing ec2 auth_type or inferring {EC2_INSTANCE_TYPE}",
        ),
        (role.principals and is_ec2, "specified bound_iam_principal_arn but not allowing iam auth_type"),
        (not constraint_names and not role.principals, "at least one bound parameter should be specified on the role"),
        (len(role.principals) > PRINCIPALS_MAX, f"bound_iam_principal_arn can have at most {PRINCIPALS_MAX} ARNs"),
        (
            not is_ec2 and (allows_migration or is_single_login or role.role_tag),
            "disallow_reauthentication, allow_instance_migration and role_tag require the ec2 auth_type",
        ),
        (
            allows_migration and is_single_login,
            "cannot specify both disallow_reauthentication=true and allow_instance_migration=true",
        ),
    ):
        if is_invalid:
            raise BadRequest(message)
    for arn in role.principals:
        try:
            validate_bound_arn(arn)
        except ValueError as error:
            raise BadRequest(f"bound_iam_principal_arn {arn[:64]!r}: {error}") from error


PATHS = (
    Path("roles", fields=PAGE_FIELDS, list=ROLES.list, help="List roles."),
    *ROLES.paths(
        "role/{role}",
        fields={
            "role": Name("Name of the role."),
            "auth_type": Text(
                "Authentication type: iam or ec2. Cannot be changed.", default=IAM, options=("iam", "ec2"), common=True
            ),
            "bound_iam_principal_arn": StringList(
                "ARNs of users and roles that may log in; a trailing * is a wildcard.", common=True
            ),
            "resolve_aws_unique_ids": Bool(
                "Bind principals by their AWS unique IDs instead of their names.", default=True
            ),
            **{name: StringList(description) for name, description in INSTANCE_CONSTRAINTS.items()},
            "inferred_entity_type": Text(
                f"{EC2_INSTANCE_TYPE}: treat the session name as an instance ID, and check that instance."
            ),
            "inferred_aws_region": Text("Region of inferred instances."),
            "allow_instance_migration": Bool("Let an instance that was stopped and started log in with a new nonce."),
            "disallow_reauthentication": Bool("Allow only one login per instance."),
            "role_tag": Text("Key of the EC2 tag that holds the role tag."),
            **TOKEN_FIELDS,
            **DEPRECATED_TOKEN_FIELDS,
            **declare_token_aliases("bound_cidrs", "num_uses"),
        },
        describe=_describe_role,
        write=write,
        response_fields={
            "bound_iam_principal_id": StringList("AWS unique IDs of the bound principals."),
            "role_id": Text("ID of the role, which role tags refer to."),
        },
        has_create=True,
        help="Manage roles, which map principals or instances to policies.",
        list_help="List roles.",
        columns=("auth_type", "token_policies"),
        form_sections={
            "Constraints": "bound_*",
            "EC2 instances": "inferred_* *_instance_migration disallow_* role_tag",
        },
    ),
)
