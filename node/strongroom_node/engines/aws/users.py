"""IAM users that exist for the duration of their lease.

Creating a user takes several calls, and the node may fail after any of them. An intent (a write-ahead record) is
stored before the first call, and revoking it deletes whatever was created. See `sdk/intents.py`.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Final
from xml.etree import ElementTree as ET

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.aws.engine import (
    CALL_TIMEOUT_SECONDS,
    IAM,
    LEASE,
    AWSLeaseConfig,
    AWSSecretsEngine,
    Role,
    render_name,
    translate_rejection,
)
from strongroom_node.sdk.cloud.aws.client import NO_SUCH_ENTITY, AWSErrorResponse, describe_aws_error
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest, SystemRejected, Unavailable, UpstreamFailed
from strongroom_node.sdk.intents import REJECTIONS, Creation
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret

IN_FLIGHT_SECONDS_MAX: Final = CALL_TIMEOUT_SECONDS + 5.0
"""After this time, an earlier call can no longer take effect: AWS handles one in less than 5 seconds."""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""The revocation runs a second time after this delay, because a delayed call may create the user after the first."""

PROPAGATION_SECONDS_MAX: Final = 60.0
"""IAM is eventually consistent: "no such user" is conclusive only this long after the user's creation."""

PROPAGATION_BACKOFF: Final = Backoff(0.25)
PROPAGATION_RETRIES_MAX: Final = 5
"""Maximum number of retries while a new user is not yet visible; about eight seconds in total."""

CREATED_AT_KEY: Final = "made_at"
"""The key in a lease's internal data that holds the IAM user's creation time, in Unix seconds."""

_IAMCall = tuple[str, dict[str, str]]


async def create_user(engine: AWSSecretsEngine, request: Request, name: str, role: Role) -> Response:
    """Create an IAM user with the role's permissions, and return its access key."""
    template = engine.get_root_config().username_template
    if template and len({render_name(template, "name", name, IAM, now) for now in (0.0, 1.0)}) == 1:
        # Leases would share one user, so revoking one lease would delete the user of the others.
        raise BadRequest("username_template generates the same name each time; add (random 20)")
    user = engine.generate_name(request, name, IAM)
    lease_config = LEASE.get(engine.view) or AWSLeaseConfig()
    created_at = engine.system.now()
    secret = Secret(
        USER_SECRET_TYPE.name,
        ttl=lease_config.lease,
        max_ttl=lease_config.lease_max,
        internal={"username": user, CREATED_AT_KEY: created_at},
    )
    intent = engine.system.prepare_intent(
        request, secret, wait_seconds=IN_FLIGHT_SECONDS_MAX, second_revocation_seconds=SECOND_REVOCATION_DELAY_SECONDS
    )
    undo = partial(_delete_user, engine, user, created_at)
    try:
        async with Creation(intent, undo=undo, rejections=(AWSErrorResponse, *REJECTIONS)) as creation:
            for action, parameters in plan_creation_calls(user, name, role):
                iam_response = await _send_creation_call(engine, creation, action, parameters)
    except AWSErrorResponse as error:
        raise translate_rejection(error) from None
    element_by_field = {"access_key": "AccessKeyId", "secret_key": "SecretAccessKey"}
    response_data = {
        field: iam_response.findtext(f".//{{*}}AccessKey/{{*}}{name}", "") for field, name in element_by_field.items()
    }
    return await intent.issue_lease({**response_data, "security_token": None, "session_token": None})


async def _send_creation_call(
    engine: AWSSecretsEngine, creation: Creation, action: str, parameters: dict[str, str]
) -> ET.Element:
    """Send one creation call, retrying for a few seconds while the new user is not yet visible."""
    call = partial(engine.call_iam, OPERATION_CREATE, action, **parameters)
    for failures in range(1, PROPAGATION_RETRIES_MAX + 1):
        try:
            return await creation.send(call)
        except AWSErrorResponse as error:
            if error.code != NO_SUCH_ENTITY or parameters["UserName"] not in error.reason:
                raise
            await asyncio.sleep(PROPAGATION_BACKOFF.compute_delay(failures))
    return await creation.send(call)


def plan_creation_calls(user: str, name: str, role: Role) -> Iterator[_IAMCall]:
    """Yield the calls that create a user, in order. The key comes last, once the user has its permissions."""
    user_parameter = {"UserName": user}
    boundary_parameter = {"PermissionsBoundary": role.permissions_boundary_arn} if role.permissions_boundary_arn else {}
    yield (
        "CreateUser",
        user_parameter | {"Path": role.user_path or "/"} | boundary_parameter | encode_tags(role.iam_tags),
    )
    for arn in role.policy_arns:
        yield "AttachUserPolicy", user_parameter | {"PolicyArn": arn}
    if role.policy_document:
        yield "PutUserPolicy", user_parameter | {"PolicyName": name, "PolicyDocument": role.policy_document}
    for group in role.iam_groups:
        yield "AddUserToGroup", user_parameter | {"GroupName": group}
    yield "CreateAccessKey", user_parameter


def encode_tags(tags_by_name: dict[str, str]) -> dict[str, str]:
    """Encode tags as parameters of an AWS call."""
    return {
        f"Tags.member.{number}.{part}": text
        for number, pair in enumerate(tags_by_name.items(), 1)
        for part, text in zip(("Key", "Value"), pair, strict=True)
    }


_Attachment = tuple[str, str, str, str]
"""One kind of attachment: its list action, the XML path of its ID, its delete action, and the ID parameter."""

_USER_ATTACHMENTS: Final[tuple[_Attachment, ...]] = (
    ("ListAccessKeys", "{*}AccessKeyId", "DeleteAccessKey", "AccessKeyId"),
    ("ListGroupsForUser", "{*}GroupName", "RemoveUserFromGroup", "GroupName"),
    ("ListUserPolicies", ".", "DeleteUserPolicy", "PolicyName"),
    ("ListAttachedUserPolicies", "{*}PolicyArn", "DetachUserPolicy", "PolicyArn"),
)
"""A user's keys, groups and policies, which must be removed before DeleteUser. Keys come first, to cut off access."""

_SELF_CREATED_CREDENTIALS: Final[tuple[_Attachment, ...]] = (
    ("ListMFADevices", "{*}SerialNumber", "DeactivateMFADevice", "SerialNumber"),
    ("ListSigningCertificates", "{*}CertificateId", "DeleteSigningCertificate", "CertificateId"),
    ("ListSSHPublicKeys", "{*}SSHPublicKeyId", "DeleteSSHPublicKey", "SSHPublicKeyId"),
    (
        "ListServiceSpecificCredentials",
        "{*}ServiceSpecificCredentialId",
        "DeleteServiceSpecificCredential",
        "ServiceSpecificCredentialId",
    ),
)
"""Credentials that a user may have created for itself, in addition to a console password."""


async def _delete_user(engine: AWSSecretsEngine, user: str, created_at: float) -> None:
    """Delete a user and everything attached to it. Raises Unavailable while a new user may not be visible yet."""
    for attachment in _USER_ATTACHMENTS:
        await _remove_attachments(engine, user, attachment)
    try:
        is_deleted = await _delete_if_exists(engine, "DeleteUser", UserName=user)
    except AWSErrorResponse as error:
        if error.code != "DeleteConflict":
            raise
        await _delete_self_created_credentials(engine, user)
        is_deleted = await _delete_if_exists(engine, "DeleteUser", UserName=user)
    if not is_deleted and engine.system.now() < created_at + PROPAGATION_SECONDS_MAX:
        raise Unavailable("the new user may not have propagated within AWS yet")


async def _delete_self_created_credentials(engine: AWSSecretsEngine, user: str) -> None:
    """Delete credentials that the user created for itself.

    The IAM permissions for these calls are optional: if one is missing, DeleteUser reports what remains.
    """
    with suppress(AWSErrorResponse, SystemRejected):
        await _delete_if_exists(engine, "DeleteLoginProfile", UserName=user)
    for attachment in _SELF_CREATED_CREDENTIALS:
        with suppress(AWSErrorResponse, SystemRejected):
            await _remove_attachments(engine, user, attachment)


async def _remove_attachments(engine: AWSSecretsEngine, user: str, attachment: _Attachment) -> None:
    list_action, id_path, remove_action, parameter = attachment
    try:
        members = await engine.call_iam_paginated(OPERATION_REVOKE, list_action, UserName=user)
    except AWSErrorResponse as error:
        if error.code != NO_SUCH_ENTITY:
            raise
        return
    for member in members:
        await _delete_if_exists(engine, remove_action, UserName=user, **{parameter: member.findtext(id_path, "")})


async def _delete_if_exists(engine: AWSSecretsEngine, action: str, **parameters: str) -> bool:
    """Send a deletion call, and return whether its target existed."""
    try:
        await engine.call_iam(OPERATION_REVOKE, action, **parameters)
    except AWSErrorResponse as error:
        if error.code != NO_SUCH_ENTITY:
            raise
        return False
    return True


async def _revoke(engine: AWSSecretsEngine, request: Request) -> Response | None:
    try:
        await _delete_user(engine, request.secret_data["username"], request.secret_data[CREATED_AT_KEY])
    except AWSErrorResponse as error:
        raise UpstreamFailed(describe_aws_error(error)) from None
    return None


async def _renew(engine: AWSSecretsEngine, _request: Request) -> Response:
    lease_config = LEASE.get(engine.view) or AWSLeaseConfig()
    return Response(secret=Secret(USER_SECRET_TYPE.name, ttl=lease_config.lease, max_ttl=lease_config.lease_max))


USER_SECRET_TYPE: Final = SecretType("access_keys", _revoke, renew=_renew, account_field="username")
