"""AWS login and token renewal."""

from typing import Final

from strongroom_node.auth.aws import ec2
from strongroom_node.auth.aws.api import create_account_client
from strongroom_node.auth.aws.arn import (
    IAMPrincipal,
    is_wildcard,
    matches_bound_arn,
    matches_wildcard_for_any_path,
    parse_arn,
)
from strongroom_node.auth.aws.caller import SignedSTSRequest, parse_signed_request
from strongroom_node.auth.aws.engine import IAM, ROLES, AWSAuthEngine, Role
from strongroom_node.auth.aws.instances import check_instance
from strongroom_node.sdk.cloud.aws.client import AWSErrorResponse, AWSUnavailable, send
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UpstreamFailed
from strongroom_node.sdk.fields import AnyValue, Text
from strongroom_node.sdk.login import Login, Renewal, require_unchanged
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.web import WebClient

_IAM_FIELDS: Final = ("iam_http_request_method", "iam_request_url", "iam_request_body", "iam_request_headers")
_EC2_FIELDS: Final = ("pkcs7", "identity", "signature")


async def login(engine: AWSAuthEngine, request: Request) -> Response | None:
    """Detect whether the request is an IAM or an EC2 login, and verify it."""
    is_ec2, is_iam = (any(request.has(name) for name in names) for names in (_EC2_FIELDS, _IAM_FIELDS))
    if is_ec2 and is_iam:
        raise BadRequest("supplied auth values for both ec2 and iam auth types")
    if is_ec2:
        return await ec2.login(engine, request)
    if not all(request.fields.get(name) for name in _IAM_FIELDS):
        raise BadRequest("didn't supply required authentication values")
    return await _login_iam(engine, request)


async def _login_iam(engine: AWSAuthEngine, request: Request) -> Response:
    """Identify the signer of the request through STS, then check that the role is bound to that principal."""
    config = engine.get_client_config()
    arn, user_id = await _identify_caller(
        parse_signed_request(request.fields, config), config.max_retries, engine.web_client
    )
    try:
        principal = parse_arn(arn)
    except ValueError as error:
        raise PermissionDenied(f"error parsing arn: {error}") from error
    name = request.get("role", "") or principal.name
    role = engine.get_role(name)
    if role is None:
        raise BadRequest(f"entry for role {name[:64]} not found")
    if role.auth_type != IAM:
        raise BadRequest(f"auth method iam not allowed for role {name[:64]}")
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    inferred_instance_id = await _check_principal(engine, role, principal, arn, user_id)
    require_unchanged(role, engine.get_role(name))
    attributes = {
        "role_id": role.role_id,
        "account_id": principal.account,
        "auth_type": IAM,
        "canonical_arn": principal.canonical_arn,
        "client_arn": arn,
        "client_user_id": user_id,
        "inferred_aws_region": role.inferred_aws_region,
        "inferred_entity_id": inferred_instance_id,
        "inferred_entity_type": role.inferred_entity_type,
    }
    identity = engine.get_identity_config()
    alias = {"unique_id": "client_user_id", "full_arn": "client_arn"}.get(identity.iam_alias, identity.iam_alias)
    metadata = {field: attributes[field] for field in identity.iam_metadata}
    return Response(
        login=Login(
            alias=attributes[alias],
            alias_metadata=metadata,
            display_name=principal.name,
            metadata=metadata,
            internal={"role": name, "arn": arn, "user_id": user_id},
            token=role.token,
            records=(ROLES.prefix + name.lower(),),
        )
    )


async def _identify_caller(request: SignedSTSRequest, max_retries: int, client: WebClient) -> tuple[str, str]:
    """Return the ARN and unique ID of the principal that signed the request. Raises RequestError."""
    try:
        root = await send(
            request.url, request.headers, request.body, "GetCallerIdentity", max_retries=max_retries, client=client
        )
    except AWSErrorResponse as error:
        raise PermissionDenied(f"error making upstream request: {error.messages[0]}") from error
    except AWSUnavailable as error:
        raise error.classify() from error
    results = root.findall("{*}GetCallerIdentityResult")
    if root.tag.rpartition("}")[2] != "GetCallerIdentityResponse" or len(results) != 1:
        raise UpstreamFailed("AWS returned an unexpected response")
    user_id = results[0].findtext("{*}UserId", "").partition(":")[0]
    if not user_id:
        raise UpstreamFailed("AWS returned an unexpected response")
    return results[0].findtext("{*}Arn", ""), user_id


async def _check_principal(engine: AWSAuthEngine, role: Role, principal: IAMPrincipal, arn: str, user_id: str) -> str:
    """Raise PermissionDenied unless the principal meets the role's constraints.

    Returns the ID of the inferred EC2 instance, or "" if the role does not infer one.
    """
    if role.principals and not await _is_bound(engine, role, principal, arn, user_id):
        raise PermissionDenied("IAM principal does not belong to the role")
    if not role.inferred_entity_type:
        return ""
    aws, region = await create_account_client(engine, principal.account), role.inferred_aws_region
    instance = await aws.fetch_instance(principal.session, region, principal.account)
    await check_instance(aws, role, instance, principal.account, region)
    return instance.id


async def _is_bound(engine: AWSAuthEngine, role: Role, principal: IAMPrincipal, arn: str, user_id: str) -> bool:
    """Return whether the role is bound to the principal.

    The principal's full ARN is fetched only if the result depends on matching its IAM path against a wildcard ARN.
    """
    wildcards = tuple(bound for bound in role.principals if is_wildcard(bound))
    if _is_listed_in_role(role, principal, arn, user_id) or matches_wildcard_for_any_path(principal, wildcards):
        return True
    return bool(wildcards) and matches_bound_arn(await _resolve_full_arn(engine, principal, arn, user_id), wildcards)


def _is_listed_in_role(role: Role, principal: IAMPrincipal, arn: str, user_id: str) -> bool:
    """Return whether the role lists the principal: by unique ID if the role resolves IDs, otherwise by ARN.

    The role may list the canonical ARN or a user's full ARN. The canonical ARN omits the IAM path, because the ARN of
    an assumed-role session does not contain the path.
    """
    if role.resolve_unique_ids:
        return user_id in role.principal_ids
    return principal.canonical_arn in role.principals or arn in role.principals


async def _resolve_full_arn(engine: AWSAuthEngine, principal: IAMPrincipal, arn: str, user_id: str) -> str:
    """Return the principal's ARN including its path. Query AWS if `arn` is empty or is not the ARN of a user."""
    if principal.kind == "user" and arn:
        return arn
    full_arn, unique_id = await (await create_account_client(engine, principal.account)).fetch_arn_and_unique_id(
        principal
    )
    if unique_id != user_id:
        raise PermissionDenied("IAM principal no longer exists")
    return full_arn


async def renew(engine: AWSAuthEngine, request: Request) -> Response | None:
    """Renew a token if the caller still satisfies the role. Raise BadRequest if the role no longer exists."""
    login_data = request.secret_data
    role = engine.get_role(login_data.get("role", ""))
    is_ec2 = "instance_id" in login_data
    # A role that was recreated with the other auth type has no bindings for this caller.
    if role is None or request.auth is None or is_ec2 == (role.auth_type == IAM):
        raise BadRequest("failed to renew entry: the role no longer exists")
    if is_ec2:
        return await ec2.renew(engine, request, role, login_data)
    # Tokens that were migrated from Vault have only the canonical ARN, which lacks the IAM path.
    full_arn = "" if login_data.get("lacks_path") else login_data["arn"]
    await _check_principal(engine, role, parse_arn(login_data["arn"]), full_arn, login_data["user_id"])
    return Response(login=Renewal(token=role.token))


PATHS = (
    Path(
        "login",
        fields={
            "role": Text("Name of the role to log in with. Default: the principal's name."),
            "pkcs7": Text("An instance's identity document, in PKCS #7."),
            "identity": Text("An instance's identity document, in base64."),
            "signature": Text("Signature of the identity document, in base64."),
            "nonce": Text(
                "Nonce that later logins must present. Generated if omitted; if empty, reauthentication is disabled.",
                secret=True,
            ),
            "iam_http_request_method": Text("Method of the signed request: POST."),
            "iam_request_url": Text("URL of the signed request, in base64."),
            "iam_request_body": Text("Body of the signed request, in base64."),
            "iam_request_headers": AnyValue(
                "Headers of the signed request: a JSON object, optionally base64-encoded.", secret=True
            ),
        },
        update=login,
        unauthenticated=True,
        help="Log in with a signed request to AWS, or an instance's identity document.",
    ),
)
