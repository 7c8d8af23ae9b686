"""`config/rotate-root` of the aws engine and auth method: replace the configured access key with a new one.

`sdk/rotation/root.py` defines the order of the steps. This module implements the calls to AWS.
"""

import asyncio
from abc import ABC, abstractmethod
from functools import partial
from typing import Any, ClassVar, Final
from xml.etree import ElementTree as ET

import msgspec

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.sdk.cloud.aws.client import NO_SUCH_ENTITY, AWSErrorResponse, describe_aws_error, list_members
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.rotation.root import RootKey, RootRotation
from strongroom_node.sdk.web.engine import WebEngine
from strongroom_storage.transaction import Transaction

KEYS_MAX: Final = 2
"""The AWS limit on access keys per user."""

KEY_ATTEMPTS: Final = 8
KEY_POLL_SECONDS: Final = 1.0
"""The number of attempts to use a new key, and the delay between them. AWS usually accepts a key within seconds."""


class RootKeyEngine(WebEngine, ABC):
    """A mount whose configuration holds an access key of an IAM user."""

    root_records: ClassVar[Records[Any]]
    """The configuration: a struct with `access_key` and `secret_key`."""

    def __init__(self, context: MountContext) -> None:
        """Prepare the rotation without calling AWS."""
        super().__init__(context)
        self.root_rotation = AccessKeyRotation(self)
        self.rotating_root = self.root_rotation.lock

    @property
    def root_key(self) -> AWSKeys:
        """Return the configured key, which is empty if the node's own credentials are used."""
        config = self.root_records.get(self.view)
        return AWSKeys("", "") if config is None else AWSKeys(config.access_key, config.secret_key)

    @abstractmethod
    async def call_with_key(self, keys: AWSKeys, service: str, action: str, **parameters: str) -> ET.Element:
        """Call the configured endpoint of IAM or STS with a key. Raises AWSErrorResponse if AWS rejects the call."""

    async def wait_for_key(self, keys: AWSKeys, *calls: tuple[str, str]) -> bool:
        """Poll until AWS accepts a new key for each (service, action) pair in `calls`.

        Return False if AWS still rejects the key after `KEY_ATTEMPTS` attempts.
        """
        for _ in range(KEY_ATTEMPTS):
            try:
                for service, action in calls:
                    await self.call_with_key(keys, service, action)
            except AWSErrorResponse:
                await asyncio.sleep(KEY_POLL_SECONDS)
            else:
                return True
        return False


class KeyRotation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The old and new keys of a rotation in progress, and their IAM user."""

    user: str
    old_access_key: str
    access_key: str
    secret_key: str

    def __repr__(self) -> str:
        """Omit the secret key."""
        return f"<KeyRotation {self.old_access_key} to {self.access_key}>"


class AccessKeyRotation(RootRotation[KeyRotation]):
    """The rotation of an IAM user's access key."""

    cloud = "AWS"

    def __init__(self, engine: RootKeyEngine) -> None:
        """Bind the rotation to a mount."""
        super().__init__(engine, KeyRotation)
        self._engine = engine

    def find_configured_key(self, change: KeyRotation) -> RootKey | None:
        """Return whether the configuration holds the rotation's old key or its new key, or None if it holds neither."""
        keys = {change.old_access_key: RootKey.OLD, change.access_key: RootKey.NEW}
        return keys.get(self._engine.root_key.access_key)

    async def create_key(self) -> KeyRotation:
        """Create the user's second access key. Raises BadRequest if no key can be created."""
        engine = self._engine
        root_key, config_path = engine.root_key, engine.root_records.prefix
        if not root_key.access_key:
            raise BadRequest("Cannot call config/rotate-root when either access_key or secret_key is empty")
        try:
            user = (await engine.call_with_key(root_key, "iam", "GetUser")).findtext(".//{*}User/{*}UserName", "")
            if not user:
                raise BadRequest(
                    f"the keys of {config_path} belong to the AWS account's root user: use the keys of an IAM user"
                )
            keys = await self._list_access_keys(user)
            if len(keys) >= KEYS_MAX:
                raise BadRequest(
                    f"AWS allows two access keys per user, and {user} already has {' and '.join(keys)}. "
                    f"{root_key.access_key} is configured in {config_path}: delete the other key"
                )
            await engine.system.require_active()
            response = await engine.call_with_key(root_key, "iam", "CreateAccessKey", UserName=user)
        except AWSErrorResponse as error:
            raise BadRequest(describe_aws_error(error)) from None
        key_id, secret = (response.findtext(f".//{{*}}{name}", "") for name in ("AccessKeyId", "SecretAccessKey"))
        return KeyRotation(user=user, old_access_key=root_key.access_key, access_key=key_id, secret_key=secret)

    async def is_new_key_accepted(self, change: KeyRotation) -> bool:
        """Try the new key with both IAM and STS, because it propagates to them separately."""
        new_key = AWSKeys(change.access_key, change.secret_key)
        return await self._engine.wait_for_key(new_key, ("iam", "GetUser"), ("sts", "GetCallerIdentity"))

    async def has_new_key(self, change: KeyRotation) -> bool:
        """Return whether the new key is among the user's access keys."""
        return change.access_key in await self._list_access_keys(change.user)

    def configure_new_key(self, tx: Transaction, change: KeyRotation) -> None:
        """Write the new key to the configuration, unless an operator has configured another one."""
        records = self._engine.root_records
        before = records.get(tx)
        if before is not None and before.access_key == change.old_access_key:
            after = msgspec.structs.replace(before, access_key=change.access_key, secret_key=change.secret_key)
            records.put(tx, "", before, after)

    async def delete_key(self, change: KeyRotation, key: RootKey) -> None:
        """Delete a key. The new key signs the call, because the configured key may now belong to another user."""
        new_key = AWSKeys(change.access_key, change.secret_key)
        key_id = change.old_access_key if key is RootKey.OLD else change.access_key
        try:
            await self._engine.call_with_key(
                new_key, "iam", "DeleteAccessKey", UserName=change.user, AccessKeyId=key_id
            )
        except AWSErrorResponse as error:
            if key is RootKey.OLD and error.code != NO_SUCH_ENTITY:
                raise

    async def _list_access_keys(self, user: str) -> list[str]:
        call = partial(self._engine.call_with_key, self._engine.root_key, "iam", "ListAccessKeys", UserName=user)
        return [key.findtext("{*}AccessKeyId", "") for key in await list_members(call)]


async def _rotate_root(engine: RootKeyEngine, _request: Request) -> Response | None:
    """Create a new access key and switch to it once AWS accepts it."""
    change, warnings = await engine.root_rotation.rotate()
    return Response(data={"access_key": change.access_key}, warnings=warnings)


PATHS = (
    Path(
        "config/rotate-root",
        update=_rotate_root,
        where=Where.ACTIVE,
        allowed_during_takeover_hold=False,
        help="Replace the configured access key with one that only this cluster knows.",
        title="Rotate the root credentials",
    ),
)
