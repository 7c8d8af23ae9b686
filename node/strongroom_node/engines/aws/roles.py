"""Roles, which define the credentials to issue."""

import json
import re
from typing import Final

import msgspec

from strongroom_node.engines.aws.engine import ROLES, Role
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, KeyValue, StringList, Text, Unsupported
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Request

IAM_USER: Final = "iam_user"
ASSUMED_ROLE: Final = "assumed_role"
FEDERATION_TOKEN: Final = "federation_token"
SESSION_TOKEN: Final = "session_token"
_SESSION_TYPES: Final = (ASSUMED_ROLE, FEDERATION_TOKEN, SESSION_TOKEN)

TYPES_BY_PARAMETER: Final = {
    "role_arns": (ASSUMED_ROLE,),
    "policy_arns": (IAM_USER, ASSUMED_ROLE, FEDERATION_TOKEN),
    "policy_document": (IAM_USER, ASSUMED_ROLE, FEDERATION_TOKEN),
    "iam_groups": (IAM_USER, ASSUMED_ROLE, FEDERATION_TOKEN),
    "default_sts_ttl": _SESSION_TYPES,
    "max_sts_ttl": _SESSION_TYPES,
    "user_path": (IAM_USER,),
    "permissions_boundary_arn": (IAM_USER,),
    "external_id": (ASSUMED_ROLE,),
    "session_tags": (ASSUMED_ROLE,),
}
"""The credential types that accept a parameter. Like Vault, any type accepts `iam_tags`."""

POLICY_CHARACTERS_MAX: Final = 128 << 10
"""Maximum length of `policy_document`; parsing a document of this length takes a few milliseconds.

AWS allows 2,048 characters without whitespace, and MinIO 20 KiB.
"""

_ARN: Final = re.compile(r"arn:[\w-]+:[\w-]*:[\w-]*:(\d{12}|aws)?:\S+", re.ASCII)
_USER_PATH: Final = re.compile(r"/([\x21-\x7e]{0,510}/)?")


def build_role(existing_role: Role | None, request: Request) -> Role:
    """Apply a request's fields to a role. Raises BadRequest."""
    credential_type = request.fields.get("credential_type") or (existing_role.credential_type if existing_role else "")
    if not credential_type:
        raise BadRequest("did not supply credential_type")
    if credential_type not in (IAM_USER, *_SESSION_TYPES):
        raise BadRequest(
            f"unrecognized credential_type: {credential_type[:64]!r}, "
            f"not one of {', '.join((IAM_USER, *_SESSION_TYPES))}"
        )
    role = apply_request_fields(
        existing_role or Role(credential_type=credential_type), request, credential_type=credential_type
    )
    if request.get("policy_document"):
        role = msgspec.structs.replace(role, policy_document=compact_policy(role.policy_document))
    for name, allowed_types in TYPES_BY_PARAMETER.items():
        if getattr(role, name) and credential_type not in allowed_types:
            raise BadRequest(
                f"{name} is valid only for credential_type {' and '.join(allowed_types)}, not {credential_type}"
            )
    _validate_role(role)
    return role


def _require_mfa_to_apply(role: Role) -> None:
    if role.mfa_serial_number and role.credential_type != SESSION_TOKEN:
        raise BadRequest(
            f"mfa_serial_number applies only to credential_type {SESSION_TOKEN}, so this role would issue "
            "credentials without a code: change the type, or clear mfa_serial_number"
        )


def _validate_role(role: Role) -> None:
    if role.permissions_boundary_arn and not _ARN.fullmatch(role.permissions_boundary_arn):
        raise BadRequest(f"permissions_boundary_arn: {role.permissions_boundary_arn[:128]!r} is not an ARN")
    if role.max_sts_ttl and role.default_sts_ttl > role.max_sts_ttl:
        raise BadRequest('"default_sts_ttl" value must be less than or equal to "max_sts_ttl" value')
    if role.user_path and not _USER_PATH.fullmatch(role.user_path):
        raise BadRequest("user_path must begin and end with a slash")


def compact_policy(document: str) -> str:
    """Remove a policy's whitespace, which counts toward AWS limits, and change nothing else. Raises BadRequest."""
    try:
        if not isinstance(msgspec.json.decode(document), dict):
            raise BadRequest("cannot parse policy document: it is not a JSON object")
        return msgspec.json.format(document, indent=-1)
    except (*JSON_ERRORS, ValueError) as error:
        raise BadRequest(
            f"cannot parse policy document: it is not valid JSON{_describe_error_line(document)}"
        ) from error


def _describe_error_line(document: str) -> str:
    """Return a message suffix with the line number of a syntax error, which `json` reports and msgspec does not."""
    try:
        json.loads(document)
    except json.JSONDecodeError as error:
        return f" (line {error.lineno}: {error.msg.lower()})"
    except ValueError, RecursionError:
        pass
    return ""


def describe_missing_setting(role: Role) -> str:
    """Return an error message if a role lacks a setting that it needs to issue credentials, or an empty string."""
    if role.credential_type == ASSUMED_ROLE and not role.role_arns:
        return "role_arns is required for credential_type assumed_role"
    if role.credential_type == FEDERATION_TOKEN and not (role.policy_document or role.policy_arns or role.iam_groups):
        # Such a token would have no permissions at all.
        return "policy_document, policy_arns or iam_groups is required for credential_type federation_token"
    return ""


RECORD_CHECK: Final = RecordCheck("roles/", ROLES, _require_mfa_to_apply)

PATHS = ROLES.paths(
    "roles/{name}",
    fields={
        "name": Text("Name of the role."),
        "credential_type": Text(
            "Type of credential to generate: iam_user, assumed_role, federation_token or session_token.",
            required=True,
            options=("iam_user", "assumed_role", "federation_token", "session_token"),
        ),
        "role_arns": StringList("AWS roles that may be assumed."),
        "policy_arns": StringList("Managed policies to attach to users, or to limit a session's permissions."),
        "policy_document": Text("An inline policy in JSON.", max_length=POLICY_CHARACTERS_MAX, syntax="json"),
        "iam_groups": StringList("IAM groups that users are added to, or whose policies apply to a session."),
        "iam_tags": KeyValue("Tags to attach to IAM users."),
        "default_sts_ttl": Duration("Default TTL of STS credentials."),
        "max_sts_ttl": Duration("Maximum TTL of STS credentials."),
        "user_path": Text("IAM path of users. Default: /."),
        "permissions_boundary_arn": Text("ARN of the permissions boundary for users."),
        "mfa_serial_number": Text("ARN of the MFA device whose code callers send as mfa_code."),
        "external_id": Text("External ID for assuming the role."),
        "session_tags": KeyValue("Session tags to set when assuming the role."),
        "policy": Unsupported("deprecated since Vault 0.11; use policy_document", deprecated=True),
        "arn": Unsupported("deprecated since Vault 0.11; use role_arns or policy_arns", deprecated=True),
    },
    build_record=RECORD_CHECK.wrap_builder(build_role),
    describe=msgspec.structs.asdict,
    help="Manage roles.",
    list_help="List roles.",
    columns=("credential_type", "role_arns"),
    form_sections={
        "IAM users": "iam_* user_path permissions_boundary_arn",
        "Sessions": "*_sts_ttl mfa_serial_number external_id session_tags",
    },
)
