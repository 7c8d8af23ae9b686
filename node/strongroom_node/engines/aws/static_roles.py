"""Static roles: existing IAM users whose access keys are rotated periodically.

AWS allows two keys per user. A rotation creates a new key alongside the one in use, which stays valid until the
following rotation.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final
from xml.etree import ElementTree as ET

import msgspec

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.engines.aws.engine import AWSSecretsEngine, translate_rejection
from strongroom_node.sdk.cloud.aws.client import NO_SUCH_ENTITY, AWSErrorResponse
from strongroom_node.sdk.cloud.aws.rotation import KEYS_MAX
from strongroom_node.sdk.concurrency.record_scan import RecordScan
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemUnreachable, Unavailable
from strongroom_node.sdk.fields import Duration, Int, Text, Unsupported
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.records import ROLES_MAX, Records, apply_request_fields, with_whole_seconds
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.tasks import TaskType

PERIOD_SECONDS_MIN: Final = 60.0
"""Minimum `rotation_period`. A new key takes several seconds to propagate within AWS."""

FIRST_KEY_DELAY_SECONDS: Final = 30.0
"""Delay after which the rotation task creates a new role's first key, if the write request failed to create it."""

CLOCK_SKEW_SECONDS: Final = 30.0
"""Tolerated clock skew. A key whose `changed_at` is further in the future than this is rotated immediately."""

_CROSS_ACCOUNT_UNSUPPORTED: Final = (
    "cross-account static roles are not supported; use a separate mount for each AWS account."
)


class StaticIAMRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An IAM user and its latest access key. `previous_key_id` is the ID of the key before the latest."""

    username: str
    rotation_period: float
    keys: int = KEYS_MAX
    """Maximum number of access keys that the user has at a time."""
    access_key: str = ""
    secret_key: str = ""
    previous_key_id: str = msgspec.field(name="previous_key", default="")
    changed_at: float = 0.0
    user_id: str = ""
    """The user's unique ID in AWS. Roles of earlier releases lack it."""

    def __repr__(self) -> str:
        """Omit the secret key."""
        return f"<StaticRole {self.username}>"


STATIC_ROLES: Final = Records("static-role/", StaticIAMRole, count_max=ROLES_MAX)


def select_surplus_keys(keys: Sequence[tuple[str, str]], current: str, keys_max: int) -> list[str]:
    """Return the keys to delete so that at most `keys_max` exist once a new one is created.

    The oldest keys are chosen first and `current` last. `keys` holds pairs of an AWS creation timestamp and a key ID.
    """
    oldest_first = [key for _, key in sorted(keys, key=lambda pair: (pair[1] == current, pair[0]))]
    return oldest_first[: max(0, len(keys) - keys_max + 1)]


def build_role(before: StaticIAMRole | None, request: Request) -> StaticIAMRole:
    """Apply a request's fields to a role. Raises BadRequest."""
    username = request.fields.get("username") or (before.username if before else "")
    if not username:
        raise BadRequest("missing 'username' parameter")
    role = before or StaticIAMRole(username=username, rotation_period=0.0)
    if username != role.username:
        raise BadRequest("the username of a static role cannot be changed: delete the role first")
    role = apply_request_fields(role, request)
    if role.rotation_period < PERIOD_SECONDS_MIN:
        raise BadRequest(f"rotation_period must be {PERIOD_SECONDS_MIN:.0f} seconds or more")
    if not 1 <= role.keys <= KEYS_MAX:
        raise BadRequest(f"keys must be 1 or {KEYS_MAX}")
    return role


async def _write_role(engine: AWSSecretsEngine, request: Request) -> Response | None:
    """Create a role and its first key, or update the role's rotation settings."""
    name = STATIC_ROLES.key(request)
    role = build_role(STATIC_ROLES.get(engine.view, name), request)
    user_id = role.user_id
    username = role.username
    if not role.access_key:
        engine.system.get_health_tracker().require_reachable()
        user_id = (await _call_iam(engine, "GetUser", role.username)).findtext(".//{*}UserId", "")
    rivals = RecordScan(
        engine.view, STATIC_ROLES.prefix, STATIC_ROLES.decode, select=lambda other: other.username == username
    )
    await rivals.load()
    with engine.view.transaction() as tx:
        before = STATIC_ROLES.get(tx, name)
        role = msgspec.structs.replace(build_role(before, request), user_id=user_id)
        if role.username != username:
            raise BadRequest("the static role was replaced concurrently; try again")
        if rivals.finish(tx).keys() - {name}:
            raise BadRequest(f"user {role.username} is already managed by another static role")
        STATIC_ROLES.put(tx, name, before, role)
        due_at = (
            role.changed_at + role.rotation_period if role.access_key else engine.system.now() + FIRST_KEY_DELAY_SECONDS
        )
        engine.system.schedule(tx, TASK.name, name, due_at)
    await tx.commit()
    if not role.access_key:
        try:
            await _rotate_key_if_due(engine, name)
        except Unavailable:
            raise  # the task retries
        except RequestError:
            await _delete_record(engine, name)
            raise
    return Response(data={"name": name, **_describe(role)})


async def _read_role(engine: AWSSecretsEngine, request: Request) -> Response | None:
    role = STATIC_ROLES.find(engine, request)
    return None if role is None else Response(data={"name": STATIC_ROLES.key(request), **_describe(role)})


async def _delete_record(engine: AWSSecretsEngine, name: str) -> None:
    with engine.view.transaction() as tx:
        STATIC_ROLES.put(tx, name, STATIC_ROLES.get(tx, name), None)
        engine.system.schedule(tx, TASK.name, name, 0)  # 0 cancels the rotation task
    await tx.commit()


async def _rotate_key_if_due(engine: AWSSecretsEngine, name: str) -> float | None:
    """Rotate the key if it is due. Return the due time if that is still in the future."""
    async with engine.rotation_lock:
        role = STATIC_ROLES.get(engine.view, name)
        if role is None:
            return None
        due_at = role.changed_at + role.rotation_period
        now = engine.system.now()
        if role.access_key and role.changed_at - CLOCK_SKEW_SECONDS <= now < due_at:
            return due_at  # already rotated: the write request and the scheduled task can race
        await _replace_key(engine, name, role)
    return None


async def _replace_key(engine: AWSSecretsEngine, name: str, role: StaticIAMRole) -> None:
    """Delete surplus keys, create a new key, and schedule the next rotation."""
    try:
        key_elements = await engine.call_iam_paginated("rotate", "ListAccessKeys", UserName=role.username)
    except AWSErrorResponse as error:
        raise translate_rejection(error) from None
    keys = [(key.findtext("{*}CreateDate", ""), key.findtext("{*}AccessKeyId", "")) for key in key_elements]
    if engine.get_root_config().access_key in {key for _, key in keys}:
        raise BadRequest(
            f"{role.username} owns the credentials in config/root: use config/rotate-root to rotate its keys"
        )
    for key in select_surplus_keys(keys, role.access_key, role.keys):
        await _delete_key(engine, role.username, key)
    await engine.system.require_active()
    key_response = await _call_iam(engine, "CreateAccessKey", role.username)
    access_key, secret_key = (
        key_response.findtext(f".//{{*}}{part}", "") for part in ("AccessKeyId", "SecretAccessKey")
    )
    with suppress(SystemUnreachable):  # STS may be unreachable, and AWS returns the secret key only once
        # Readers get the previous key in the meantime.
        await engine.wait_for_key(AWSKeys(access_key, secret_key), ("sts", "GetCallerIdentity"))
    now = engine.system.now()
    with engine.view.transaction() as tx:
        stored = STATIC_ROLES.get(tx, name)
        is_role_unchanged = stored is not None and (stored.username, stored.access_key) == (
            role.username,
            role.access_key,
        )
        if stored is not None and is_role_unchanged:
            changed = msgspec.structs.replace(
                stored, access_key=access_key, secret_key=secret_key, previous_key_id=stored.access_key, changed_at=now
            )
            STATIC_ROLES.put(tx, name, stored, changed)
            engine.system.schedule(tx, TASK.name, name, now + stored.rotation_period)
    await tx.commit()
    if not is_role_unchanged:  # the role was deleted meanwhile
        await _delete_key(engine, role.username, access_key)


async def _delete_role_and_keys(engine: AWSSecretsEngine, request: Request) -> Response | None:
    """Delete the keys created for a role, then the role. The IAM user remains."""
    async with engine.rotation_lock:  # a concurrent rotation would leave its new key in AWS
        role = STATIC_ROLES.find(engine, request)
        if role is not None:
            for key in filter(None, (role.access_key, role.previous_key_id)):
                await _delete_key(engine, role.username, key)
            await _delete_record(engine, STATIC_ROLES.key(request))
    return None


async def _delete_key(engine: AWSSecretsEngine, username: str, key: str) -> None:
    """Delete an access key, ignoring one that does not exist."""
    await engine.system.require_active()
    try:
        await engine.call_iam("rotate", "DeleteAccessKey", UserName=username, AccessKeyId=key)
    except AWSErrorResponse as error:
        if error.code != NO_SUCH_ENTITY:
            raise translate_rejection(error) from None


async def _call_iam(engine: AWSSecretsEngine, action: str, username: str) -> ET.Element:
    try:
        return await engine.call_iam("rotate", action, UserName=username)
    except AWSErrorResponse as error:
        raise translate_rejection(error) from None


async def _read_static_credentials(engine: AWSSecretsEngine, request: Request) -> Response | None:
    """Return the latest key and the time of the next rotation."""
    role = STATIC_ROLES.find(engine, request)
    if role is None:
        return None
    if not role.access_key:
        raise Unavailable("the first key of this role has not been created yet")
    expiration = format_rfc3339(role.changed_at + role.rotation_period)
    return Response(data={"access_key": role.access_key, "secret_key": role.secret_key, "expiration": expiration})


def _describe(role: StaticIAMRole) -> dict[str, Any]:
    settings = {name: getattr(role, name) for name in ("username", "rotation_period", "keys")}
    return with_whole_seconds({"id": role.user_id, **settings})


TASK: Final = TaskType("rotate", _rotate_key_if_due)

PATHS = (
    *STATIC_ROLES.paths(
        "static-roles/{name}",
        fields={
            "name": Text("Name of the role."),
            "username": Text("The IAM user whose keys are rotated.", required=True),
            "rotation_period": Duration("Time between rotations.", required=True),
            "keys": Int(
                "Maximum number of keys: 2, or 1 to delete the old key before creating the new one.", default=KEYS_MAX
            ),
            # Ignoring these would rotate the keys of a user with the same name in the mount's own account.
            "assume_role_arn": Unsupported(_CROSS_ACCOUNT_UNSUPPORTED, default=""),
            "assume_role_session_name": Unsupported(_CROSS_ACCOUNT_UNSUPPORTED, default=""),
            "external_id": Unsupported(_CROSS_ACCOUNT_UNSUPPORTED, default=""),
        },
        write=_write_role,
        delete=_delete_role_and_keys,
        describe=_describe,
        read=_read_role,
        response_fields={"id": Text("Unique ID of the IAM user.")},
        help="Manage static roles, whose access keys are rotated.",
        list_help="List static roles.",
        columns=("username", "rotation_period"),
    ),
    Path(
        "static-creds/{name}",
        read=_read_static_credentials,
        response_fields={
            "access_key": Text("ID of the access key."),
            "secret_key": Text("The secret access key.", secret=True),
        },
        fields={"name": Text("Name of the static role.", values_from="static-roles")},
        read_exposure=Exposure.STATIC_SECRET,
        help="Read the current key of a static role.",
        title="Current credentials",
    ),
)
