"""`rotate-root` of the `azure` secrets engine and auth method: replace the configured client secret.

Only the replaced secret is removed. Other secrets of the application may be in use elsewhere, such as by the seal.
"""

import uuid
from functools import partial
from hmac import compare_digest
from typing import Any, Final

import msgspec
import structlog
from msgspec.structs import replace

from strongroom_node.sdk.cloud.azure import passwords as azure_passwords
from strongroom_node.sdk.cloud.azure.client import (
    AzureClient,
    AzureCredentials,
    find_environment,
    quote_odata,
    quote_segment,
    require_text,
)
from strongroom_node.sdk.cloud.azure.mount import ROOT_PASSWORD_TTL_SECONDS, AzureEngine, RotatedSecret
from strongroom_node.sdk.connections import OPERATION_CREATE
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.rotation import root as root_rotation
from strongroom_node.sdk.rotation import root_schedule
from strongroom_node.sdk.rotation.root import (
    ORPHANED_KEY_DELETION_DELAY_SECONDS,
    RootKey,
    RootRotation,
    RootRotationEngine,
)
from strongroom_storage.transaction import Transaction

_UNKNOWN_OLD_SECRET: Final = (
    "the previous client secret cannot be identified among the application's secrets; remove it in Azure"
)
_log = structlog.get_logger("azure")


class SecretRotation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The old and the new secret of an application. `key_id` and `secret` are empty until Azure returns them."""

    environment: str
    tenant_id: str
    client_id: str
    object_id: str
    old_secret: str
    old_key_id: str
    name: str
    created_at: float
    expires_at: float
    key_id: str = ""
    secret: str = ""
    has_duplicates: bool = False
    """Whether failed calls may have added further passwords with the same `name` to the application."""

    def __repr__(self) -> str:
        """Omit the secrets."""
        return f"<SecretRotation of {self.client_id}>"


def identify_secret(passwords: list[dict[str, Any]], secret: str) -> str:
    """Return the key ID of the password whose `hint` is the first three characters of `secret`.

    Return "" unless exactly one password matches.
    """
    matches = [str(password["keyId"]) for password in passwords if password.get("hint") == secret[:3]]
    return matches[0] if len(matches) == 1 else ""


class AzureRootRotation(RootRotation[SecretRotation]):
    """Rotates a mount's client secret. It needs the Graph permission `Application.ReadWrite.All`."""

    cloud = "Azure"
    overlap_seconds = 600.0
    """How long the old secret remains valid. A new one can take ten minutes to reach all of Azure's login servers."""

    def __init__(self, engine: AzureEngine[Any]) -> None:
        super().__init__(engine, SecretRotation)
        self._engine = engine
        self._config = engine.config_records

    def find_configured_key(self, change: SecretRotation) -> RootKey | None:
        """Return which of the two secrets is configured."""
        config = self._config.get(self.view)
        for key, secret in ((RootKey.OLD, change.old_secret), (RootKey.NEW, change.secret)):
            if secret and config is not None and compare_digest(config.client_secret.encode(), secret.encode()):
                return key
        return None

    async def create_key(self) -> SecretRotation:
        """Add a password to the configured application."""
        config = self._config.get(self.view)
        if config is None or not config.client_secret:
            raise BadRequest("rotate-root needs client_id and client_secret in the configuration")
        client = self._engine.get_client()
        credentials = client.credentials
        if credentials.client_secret != config.client_secret:
            raise BadRequest("AZURE_CLIENT_SECRET overrides the configured secret, so a new one would not be used")
        with self.system.get_health_tracker().track_call(OPERATION_CREATE):
            path = f"/applications(appId={quote_segment(quote_odata(credentials.client_id))})"
            application = await client.call_graph("GET", path, operation="read the application")
        passwords, now = azure_passwords.parse_passwords(application), self.system.now()
        change = SecretRotation(
            environment=self._engine.get_setting(config, "environment"),
            tenant_id=credentials.tenant_id,
            client_id=credentials.client_id,
            object_id=require_text(application, "id"),
            old_secret=config.client_secret,
            old_key_id=config.rotated.key_id if config.rotated else identify_secret(passwords, config.client_secret),
            name=f"vault-{uuid.uuid4()}",
            created_at=now,
            expires_at=now + (config.root_password_ttl or ROOT_PASSWORD_TTL_SECONDS),
        )
        await self.record_attempt(change)
        with self.system.get_health_tracker().track_call(OPERATION_CREATE):
            add = partial(self._add_password, client, change)
            password = await azure_passwords.retry_add_password(client, add, is_pending=azure_passwords.is_conflict)
        return replace(change, key_id=password.key_id, secret=password.secret, has_duplicates=password.has_duplicates)

    async def is_new_key_accepted(self, change: SecretRotation) -> bool:
        """Request a token with the new secret."""
        client = self._create_client(change, change.secret)
        try:
            await client.get_token_cache(client.credentials.environment.graph).get()
        except SystemRejected:
            return False
        return True

    async def has_new_key(self, change: SecretRotation) -> bool:
        """Return whether the application has the new password. Assume so while Azure may still be replicating it."""
        if self.system.now() < change.created_at + ORPHANED_KEY_DELETION_DELAY_SECONDS:
            return True
        return bool(await azure_passwords.find_passwords(self._engine.get_client(), change.object_id, change.name))

    def configure_new_key(self, tx: Transaction, change: SecretRotation) -> None:
        """Store the new secret, unless an operator has configured another one."""
        before = self._config.get(tx)
        if before is not None and before.client_secret == change.old_secret:
            rotated = RotatedSecret(
                key_id=change.key_id,
                expires_at=change.expires_at,
                previous_secret=change.old_secret,
                fallback_until=self.system.now() + self.overlap_seconds,
            )
            self._config.put(tx, "", before, replace(before, client_secret=change.secret, rotated=rotated))

    async def delete_key(self, change: SecretRotation, key: RootKey) -> None:
        """Remove one of the two passwords, and any duplicates of the new one."""
        if self._engine.get_setting(self._config.get(self.view), "client_id") == change.client_id:
            await self._remove_passwords(self._engine.get_client(), change, key)
            return
        try:  # the mount uses another application now, which may have no access to this one
            await self._remove_passwords(self._create_client(change, change.secret or change.old_secret), change, key)
        except SystemRejected as error:
            _log.warning(
                "cannot remove the client secret of the previously configured application",
                client_id=change.client_id,
                error=str(error),
            )

    async def _remove_passwords(self, client: AzureClient, change: SecretRotation, key: RootKey) -> None:
        if change.has_duplicates:
            await azure_passwords.remove_duplicates(client, change.object_id, change.name, change.key_id)
        if key is RootKey.OLD and not change.old_key_id:
            _log.warning(_UNKNOWN_OLD_SECRET, mount=self._engine.mount.path)
            return
        key_id = change.old_key_id if key is RootKey.OLD else change.key_id
        await azure_passwords.remove_password(client, change.object_id, change.name, key_id)

    async def _add_password(self, client: AzureClient, change: SecretRotation) -> azure_passwords.NewPassword:
        await self.system.require_active()
        return await azure_passwords.add_password(client, change.object_id, change.name, change.expires_at)

    def _create_client(self, change: SecretRotation, secret: str) -> AzureClient:
        credentials = AzureCredentials(find_environment(change.environment), change.tenant_id, change.client_id, secret)
        return AzureClient(credentials, self._engine.rest)


async def _rotate_root(engine: RootRotationEngine, _request: Request) -> Response | None:
    change, warnings = await engine.root_rotation.rotate()
    if not change.old_key_id:
        warnings.append(_UNKNOWN_OLD_SECRET)
    return Response(warnings=warnings) if warnings else None


TASKS: Final = (*root_rotation.TASKS, root_schedule.TASK)

PATHS = (
    Path(
        "rotate-root",
        update=_rotate_root,
        where=Where.ACTIVE,
        allowed_during_takeover_hold=False,
        help="Replace the configured client secret with one that only this cluster knows.",
        title="Rotate the root credentials",
    ),
)
