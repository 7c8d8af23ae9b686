"""Temporary credentials from AWS STS. They cannot be revoked; they only expire.

Their lease is therefore not renewable, and the requested session duration equals the lease TTL.
"""

import json
from datetime import datetime
from typing import Any, Final
from urllib.parse import unquote
from xml.etree import ElementTree as ET

from strongroom_node.engines.aws.engine import IAM, STS, AWSSecretsEngine, Role, normalize_name, translate_rejection
from strongroom_node.engines.aws.roles import ASSUMED_ROLE, FEDERATION_TOKEN, compact_policy
from strongroom_node.engines.aws.users import encode_tags
from strongroom_node.sdk.cloud.aws.client import AWSErrorResponse, parse_temporary_credentials
from strongroom_node.sdk.connections import OPERATION_CREATE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.intents import Intent
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret

DURATION_SECONDS_MIN: Final = 900
"""The minimum duration that AWS accepts for any type of session."""

DURATION_DEFAULT_SECONDS: Final = 3600.0

CLOCK_SKEW_SECONDS: Final = 60.0
"""A session that expires at most this much before its lease counts as granted in full, and causes no warning."""


async def create_session(engine: AWSSecretsEngine, request: Request, name: str, role: Role) -> Response:
    """Issue STS credentials: an access key, a secret key and a session token.

    The intent is a pending lease, which determines the TTL before STS is called. `issue_lease` turns it into the lease.
    """
    ttl = request.fields.get("ttl") or role.default_sts_ttl or DURATION_DEFAULT_SECONDS
    ttl = min(ttl, role.max_sts_ttl or ttl)
    if ttl < DURATION_SECONDS_MIN:
        raise BadRequest(f"AWS requires a session duration of at least {DURATION_SECONDS_MIN} seconds")
    intent = engine.system.prepare_intent(request, Secret(SESSION_SECRET_TYPE.name, ttl=ttl, renewable=False))
    duration_seconds = str(max(DURATION_SECONDS_MIN, int(intent.ttl)))
    try:
        if role.credential_type == ASSUMED_ROLE:
            action, parameters = "AssumeRole", await _build_assume_role_parameters(engine, request, name, role)
        elif role.credential_type == FEDERATION_TOKEN:
            user = engine.generate_name(request, name, STS)
            action, parameters = "GetFederationToken", {"Name": user} | await _collect_policies(engine, role)
        else:
            action, parameters = "GetSessionToken", _build_mfa_parameters(request, role)
        sts_response = await engine.call_sts(OPERATION_CREATE, action, DurationSeconds=duration_seconds, **parameters)
    except AWSErrorResponse as error:
        raise translate_rejection(error) from None
    credentials = parse_temporary_credentials(sts_response)
    _cap_ttl(intent, sts_response)
    arn = sts_response.findtext(".//{*}Arn", "")
    response_data: dict[str, Any] = {
        "access_key": credentials.access_key,
        "secret_key": credentials.secret_key,
        "security_token": credentials.session_token,
        "session_token": credentials.session_token,
        "ttl": int(intent.ttl),
    }
    response = await intent.issue_lease(response_data | ({"arn": arn} if arn else {}))
    if intent.ttl < DURATION_SECONDS_MIN:
        response.warn(
            "the credentials remain valid after their lease expires: AWS requires a session duration of at least "
            f"{DURATION_SECONDS_MIN} seconds"
        )
    return response


def _cap_ttl(intent: Intent, sts_response: ET.Element) -> None:
    """End the lease with the session. STS silently shortens the sessions of an account's root user to an hour."""
    try:
        expires_at = datetime.fromisoformat(sts_response.findtext(".//{*}Credentials/{*}Expiration", "")).timestamp()
    except ValueError:  # the credentials work without it
        return
    if (shortfall_seconds := intent.expire_time - expires_at) > CLOCK_SKEW_SECONDS:
        # STS grants no less than its minimum, so a shorter time means that this node's clock is ahead.
        intent.shorten(max(DURATION_SECONDS_MIN, int(intent.ttl - shortfall_seconds)), "STS granted a shorter session")


async def _build_assume_role_parameters(
    engine: AWSSecretsEngine, request: Request, name: str, role: Role
) -> dict[str, str]:
    arn = request.get("role_arn", "")
    if not arn:
        if len(role.role_arns) != 1:
            raise BadRequest("did not supply a role_arn parameter and unable to determine one")
        arn = role.role_arns[0]
    elif arn not in role.role_arns:
        raise BadRequest(f"role_arn {arn[:128]!r} not in allowed role arns for Vault role {name!r}")
    parameters = {"RoleArn": arn, "RoleSessionName": _choose_session_name(engine, request, name)}
    if role.external_id:
        parameters["ExternalId"] = role.external_id
    return parameters | encode_tags(role.session_tags) | await _collect_policies(engine, role)


def _choose_session_name(engine: AWSSecretsEngine, request: Request, name: str) -> str:
    return normalize_name(request.get("role_session_name", "")) or engine.generate_name(request, name, IAM)


def _build_mfa_parameters(request: Request, role: Role) -> dict[str, str]:
    """Return the MFA parameters if the role has an MFA device. Raises BadRequest if the code is missing."""
    code = request.get("mfa_code", "")
    if not role.mfa_serial_number:
        return {}
    if not code:
        raise BadRequest("mfa_code is required for this role")
    return {"SerialNumber": role.mfa_serial_number, "TokenCode": code}


async def _collect_policies(engine: AWSSecretsEngine, role: Role) -> dict[str, str]:
    """Return the session policy parameters, from the policies of the role and of its IAM groups.

    Raises BadRequest if the groups yield no policy: without one, a session has all permissions of the assumed role.
    """
    documents = [role.policy_document] if role.policy_document else []
    arns = list(role.policy_arns)
    for group in role.iam_groups:
        attached_policies = await engine.call_iam_paginated(
            OPERATION_CREATE, "ListAttachedGroupPolicies", GroupName=group
        )
        arns += [policy.findtext("{*}PolicyArn", "") for policy in attached_policies]
        for policy in await engine.call_iam_paginated(OPERATION_CREATE, "ListGroupPolicies", GroupName=group):
            inline = await engine.call_iam(
                OPERATION_CREATE, "GetGroupPolicy", GroupName=group, PolicyName=policy.text or ""
            )
            documents.append(unquote(inline.findtext(".//{*}PolicyDocument", "")))
    if role.iam_groups and not documents and not arns:
        raise BadRequest("the role's iam_groups have no policies to restrict the session; attach a policy to a group")
    parameters = {f"PolicyArns.member.{number}.arn": arn for number, arn in enumerate(dict.fromkeys(arns), 1)}
    return parameters | ({"Policy": merge_policies(documents)} if documents else {})


def merge_policies(documents: list[str]) -> str:
    """Return one compact policy with the statements of all documents. STS accepts at most 2,048 characters."""
    if len(documents) == 1:
        return compact_policy(documents[0])
    statements: list[Any] = []
    for document in documents:
        document_statements = json.loads(document).get("Statement", [])
        statements += document_statements if isinstance(document_statements, list) else [document_statements]
    return json.dumps({"Version": "2012-10-17", "Statement": statements}, separators=(",", ":"), ensure_ascii=False)


async def _ignore_revocation(_engine: AWSSecretsEngine, _request: Request) -> Response | None:
    """Do nothing: the credentials cannot be revoked, and expire with the lease."""
    return None


SESSION_SECRET_TYPE: Final = SecretType("sessions", _ignore_revocation)
