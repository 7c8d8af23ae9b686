"""`config/rotate-root` of the aws engine and auth method: replace the configured access key with a new one.

AWS returns the secret of a new key only once, and the key takes a while to propagate. Both keys are therefore stored
until AWS accepts the new one; then it is written to the configuration, and the old one is deleted. The node may stop
after any step: a task resumes from the stored record.
"""

import asyncio
from abc import ABC, abstractmethod
from functools import partial
from typing import Any, ClassVar, Final
from xml.etree import ElementTree as ET

import msgspec

from strongroom_node.sdk.aws import MISSING, AWSErrorResponse, describe_aws_error, list_members
from strongroom_node.sdk.aws_signature import AWSKeys
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.tasks import TaskType

KEYS_MAX: Final = 2
"""The AWS limit on access keys per user."""

TASK_SECONDS: Final = 30.0
"""The delay after which the task resumes a rotation that its request did not finish."""

KEY_TRIES: Final = 8
KEY_POLL_SECONDS: Final = 1.0
"""A new key is tried this often, at this interval. AWS usually accepts it within seconds."""


class RootKeyEngine(Engine, ABC):
    """A mount whose configuration holds an access key of an IAM user."""

    root_records: ClassVar[Records[Any]]
    """The configuration: a struct with `access_key` and `secret_key`."""

    def __init__(self, context: MountContext) -> None:
        """Create the lock that serializes rotations: two at once would delete each other's keys."""
        super().__init__(context)
        self.rotating_root = asyncio.Lock()

    @property
    def root_key(self) -> AWSKeys:
        """Return the configured key, which is empty if the node's own credentials are used."""
        config = self.root_records.get(self.view)
        return AWSKeys("", "") if config is None else AWSKeys(config.access_key, config.secret_key)

    @abstractmethod
    async def call_with_key(self, keys: AWSKeys, service: str, action: str, **parameters: str) -> ET.Element:
        """Call the configured endpoint of IAM or STS with a key. Raises AWSErrorResponse if AWS rejects the call."""

    async def wait_for_key(self, keys: AWSKeys, *calls: tuple[str, str]) -> bool:
        """Wait some seconds until AWS accepts a new key for each service and action, and return whether it does."""
        for _ in range(KEY_TRIES):
            try:
                for service, action in calls:
                    await self.call_with_key(keys, service, action)
            except AWSErrorResponse:
                await asyncio.sleep(KEY_POLL_SECONDS)
            else:
                return True
        return False


class KeyNotPropagated(Unavailable):
    """AWS does not accept the new key yet."""


class KeyRotation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The old and new keys of a rotation in progress, and their IAM user."""

    user: str
    old_access_key: str
    access_key: str
    secret_key: str

    def __repr__(self) -> str:
        """Omit the secret key."""
        return f"<Change {self.old_access_key} to {self.access_key}>"


CHANGE: Final = Records("root-rotation", KeyRotation)


async def _rotate_root(engine: RootKeyEngine, _request: Request) -> Response | None:
    """Create a new access key and switch to it once AWS accepts it."""
    engine.system.connection().require()
    async with engine.rotating_root:
        change = CHANGE.get(engine.view)
        if change is not None and engine.root_key.access_key not in {change.old_access_key, change.access_key}:
            await _finish_rotation(engine)  # the pending rotation was for other keys; the current key still needs one
            change = None
        change = change or await _start_rotation(engine)
        answer = Response(data={"access_key": change.access_key})
        try:
            await _finish_rotation(engine)
        except KeyNotPropagated:
            answer.warn("AWS does not accept the new key yet; the rotation completes as soon as it does")
        return answer


async def _start_rotation(engine: RootKeyEngine) -> KeyRotation:
    """Create a new access key and store the pending rotation. Raises BadRequest if no key can be created."""
    root, path = engine.root_key, engine.root_records.folder
    if not root.access_key:
        raise BadRequest("Cannot call config/rotate-root when either access_key or secret_key is empty")
    try:
        user = (await engine.call_with_key(root, "iam", "GetUser")).findtext(".//{*}User/{*}UserName", "")
        if not user:
            raise BadRequest(f"the keys of {path} belong to the AWS account's root user: use the keys of an IAM user")
        keys = await _list_access_keys(engine, user)
        if len(keys) >= KEYS_MAX:
            raise BadRequest(
                f"AWS allows two access keys per user, and {user} has {' and '.join(keys)} already. "
                f"{root.access_key} is the key of {path}: delete the other one"
            )
        await engine.system.require_active()
        made = await engine.call_with_key(root, "iam", "CreateAccessKey", UserName=user)
    except AWSErrorResponse as error:
        raise BadRequest(describe_aws_error(error)) from None
    access_key, secret_key = (made.findtext(f".//{{*}}{name}", "") for name in ("AccessKeyId", "SecretAccessKey"))
    change = KeyRotation(user=user, old_access_key=root.access_key, access_key=access_key, secret_key=secret_key)
    with engine.view.transaction() as tx:
        CHANGE.put(tx, "", None, change)
        engine.system.schedule(tx, TASK.name, "root", engine.system.now() + TASK_SECONDS)
    await tx.commit()
    return change


async def _list_access_keys(engine: RootKeyEngine, user: str) -> list[str]:
    members = await list_members(partial(engine.call_with_key, engine.root_key, "iam", "ListAccessKeys", UserName=user))
    return [key.findtext("{*}AccessKeyId", "") for key in members]


async def _finish_rotation(engine: RootKeyEngine) -> None:
    """Resume the pending rotation, if any, from the step it has reached. Raises KeyNotPropagated."""
    change = CHANGE.get(engine.view)
    if change is None:
        return
    new_key = AWSKeys(change.access_key, change.secret_key)
    if engine.root_key.access_key == change.old_access_key:
        if not await engine.wait_for_key(new_key, ("iam", "GetUser"), ("sts", "GetCallerIdentity")):
            raise KeyNotPropagated("AWS does not know the new key yet")
        await _activate_new_key(engine, change)
    # If an operator has configured another key in the meantime, the new key is the one to delete.
    is_used = engine.root_key.access_key == change.access_key
    unneeded = change.old_access_key if is_used else change.access_key
    await engine.system.require_active()
    try:
        await engine.call_with_key(new_key, "iam", "DeleteAccessKey", UserName=change.user, AccessKeyId=unneeded)
    except AWSErrorResponse as error:
        if is_used and error.code != MISSING:
            raise
    await _clear_rotation(engine, change)


async def _clear_rotation(engine: RootKeyEngine, change: KeyRotation) -> None:
    with engine.view.transaction() as tx:
        if CHANGE.get(tx) == change:
            CHANGE.put(tx, "", change, None)
            engine.system.schedule(tx, TASK.name, "root", 0)
    await tx.commit()


async def _activate_new_key(engine: RootKeyEngine, change: KeyRotation) -> None:
    """Write the new key to the configuration, unless an operator has configured another one."""
    with engine.view.transaction() as tx:
        before = engine.root_records.get(tx)
        if before is not None and before.access_key == change.old_access_key:
            after = msgspec.structs.replace(before, access_key=change.access_key, secret_key=change.secret_key)
            engine.root_records.put(tx, "", before, after)
    await tx.commit()


async def _finish_or_abandon_rotation(engine: RootKeyEngine, _name: str) -> None:
    """Finish a rotation, or abandon it if the new key was deleted: by now AWS would list the key."""
    async with engine.rotating_root:
        try:
            await _finish_rotation(engine)
        except KeyNotPropagated:
            change = CHANGE.get(engine.view)
            if change is None or change.access_key in await _list_access_keys(engine, change.user):
                raise
            await _clear_rotation(engine, change)


TASK: Final = TaskType("rotate-root", _finish_or_abandon_rotation)

PATHS = (
    Path(
        "config/rotate-root",
        update=_rotate_root,
        where=Where.ACTIVE,
        help="Replace the configured access key with one that only this cluster knows.",
    ),
)


# Released names.
NotYet = KeyNotPropagated
Change = KeyRotation
