"""The `creds/` and `sts/` endpoints, which issue credentials for a role."""

from typing import Final

from strongroom_node.engines.aws.engine import ROLES, AWSSecretsEngine
from strongroom_node.engines.aws.roles import IAM_USER, describe_missing_setting
from strongroom_node.engines.aws.sessions import create_session
from strongroom_node.engines.aws.users import create_user
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Text
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def _issue_credentials(engine: AWSSecretsEngine, request: Request) -> Response | None:
    """Issue credentials of the role's type."""
    role, name = ROLES.find(engine, request), request.get("name")
    if role is None:
        raise BadRequest(f'Role "{name[:64]}" not found')
    if error_message := describe_missing_setting(role):
        raise BadRequest(error_message)
    engine.system.get_health_tracker().require_reachable()
    create_credentials = create_user if role.credential_type == IAM_USER else create_session
    response = await create_credentials(engine, request, name, role)
    if role.iam_tags and role.credential_type != IAM_USER:
        response.warn(f"the role's iam_tags has no effect: it applies only to credential_type {IAM_USER}")
    return response


_FIELDS: Final = {
    "name": Text("Name of the role.", values_from="roles"),
    "role_arn": Text("ARN of the AWS role to assume. Required if role_arns has more than one."),
    "role_session_name": Text("Session name to use when assuming the role."),
    "ttl": Duration("TTL of STS credentials. IAM users use the TTL in config/lease."),
    "mfa_code": Text("Code from the role's MFA device.", secret=True),
}

PATHS = tuple(
    Path(
        f"{prefix}/{{name}}",
        fields=_FIELDS,
        read=_issue_credentials,
        update=_issue_credentials,
        where=Where.ACTIVE,
        response_fields={
            "access_key": Text("ID of the access key."),
            "secret_key": Text("The secret access key.", secret=True),
            "session_token": Text("Token of an STS session.", secret=True),
            "arn": Text("ARN of an STS session."),
        },
        side_effects=True,
        issues_own_credentials=True,
        read_exposure=Exposure.ACCESS_TOKEN,
        write_exposure=Exposure.ACCESS_TOKEN,
        help="Generate credentials for a role.",
        ui_hidden=prefix == "sts",
        title="Generate credentials",
    )
    for prefix in ("creds", "sts")
)
