"""The parts that the gcp engine and auth method share: the credentials in `config`, and `config/rotate-root`."""

import hashlib
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Final

import msgspec

from strongroom_node.sdk.cloud.gcp import iam as gcp_iam
from strongroom_node.sdk.cloud.gcp.client import (
    IAM,
    KEY_FILE_CHARACTERS_MAX,
    GCPClient,
    ServiceAccountKey,
    parse_key_file,
    parse_placeholder_key_file,
)
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.sdk.fields import Field, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.rotation import root as root_rotation
from strongroom_node.sdk.rotation import root_schedule
from strongroom_node.sdk.rotation.root import RootKey, RootRotation
from strongroom_node.sdk.rotation.root_schedule import RootSchedule, schedule_root_rotation, update_root_schedule
from strongroom_storage.transaction import Transaction

NEW_KEY_WAIT_SECONDS: Final = 8.0
"""How long a request waits until GCP accepts a new root key. After that, a background task completes the rotation."""

_NO_FEDERATION: Final = "plugin workload identity is not available; use credentials or the node's own identity."

CREDENTIAL_FIELDS: Final[Mapping[str, Field]] = {
    "credentials": Text(
        "Content of a service account's JSON key file. Default: the node's Application Default Credentials.",
        secret=True,
        max_length=KEY_FILE_CHARACTERS_MAX,
        syntax="file",
    ),
    **root_schedule.FIELDS,
    "identity_token_audience": Unsupported(_NO_FEDERATION, default=""),  # if ignored, the wrong identity is used
    "identity_token_ttl": Ignored(_NO_FEDERATION, default=0),
    "service_account_email": Unsupported(_NO_FEDERATION, default=""),
}
NO_FEDERATION_RESPONSE: Final = {"identity_token_audience": "", "identity_token_ttl": 0}
"""The values of the workload identity fields in a read response."""
CONSTANT_RESPONSE_FIELDS: Final[Mapping[str, Field]] = {
    "identity_token_audience": Text("Always empty."),
    "identity_token_ttl": Int("Always 0."),
    "rotation_policy": Text("Always empty."),
}


class GCPConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The base of a mount's configuration. Without credentials, the mount uses the node's own."""

    credentials: ServiceAccountKey | None = None
    schedule: RootSchedule = RootSchedule()


class GCPKeyChange(msgspec.Struct, frozen=True, kw_only=True):
    """The old and the new key of a root rotation."""

    old_key_id: str
    key: ServiceAccountKey
    old_key_digest: str
    """The SHA-256 of the old private key, to check that this key is still the configured one.

    Comparing key IDs is not enough, because a key file can contain any ID.
    """
    iam_url: str
    """The IAM endpoint that created the new key.

    It is stored so that the key's access tokens are never sent to an endpoint configured later for another account.
    """


def _compute_digest(key: ServiceAccountKey) -> str:
    return hashlib.sha256(key.private_key.encode()).hexdigest()


class GCPMount(Engine):
    """A mount that calls GCP with the credentials in its configuration."""

    config_records: ClassVar[Records[Any]]
    """The configuration: a subclass of `GCPConfig`."""

    def __init__(self, context: MountContext) -> None:
        """Initialize the mount without calling GCP."""
        super().__init__(context)
        self.gcp = GCPClient(lambda: self.credentials, require_host_identity=self.system.require_host_identity)
        self.root_rotation = ServiceAccountKeyRotation(self)

    @property
    def credentials(self) -> ServiceAccountKey | None:
        """Return the configured key."""
        config: GCPConfig | None = self.config_records.get(self.view)
        return None if config is None else config.credentials

    @property
    def root_schedule(self) -> RootSchedule:
        """Return when the configured key is rotated."""
        config: GCPConfig | None = self.config_records.get(self.view)
        return RootSchedule() if config is None else config.schedule

    @property
    def iam_url(self) -> str:
        """Return the URL of the IAM API."""
        return IAM

    def locate_account(self, email: str, default_project: str = "") -> gcp_iam.AccountName:
        """Return a service account's resource name at this mount's IAM endpoint; see `gcp_iam.locate_account`."""
        return gcp_iam.locate_account(email, default_project, self.iam_url)

    async def write_config[Config: GCPConfig](
        self, request: Request, default: Config, update: Callable[[Config], Config]
    ) -> Response | None:
        """Store the request's `CREDENTIAL_FIELDS`, and the result of `update`. `credentials=""` removes the key.

        A key file without a usable key is stored with a warning, unless it would replace a usable one.
        """
        key_file, key_error = request.get("credentials", ""), ""
        try:
            key = await self.system.run_blocking(parse_key_file, key_file) if key_file else None
        except BadRequest as error:
            key, key_error = parse_placeholder_key_file(key_file), str(error)
        with self.view.transaction() as tx:
            stored = self.config_records.get(tx)
            before: Config = stored or default
            if key_error and before.credentials is not None and before.credentials.private_key:
                raise BadRequest(f"{key_error}; the configured key was kept")
            after = msgspec.structs.replace(
                update(before),
                credentials=key if request.has("credentials") else before.credentials,
                schedule=update_root_schedule(before.schedule, request, self.system.now()),
            )
            if after.schedule.is_enabled and after.credentials is None:
                raise BadRequest(
                    "scheduled root rotation requires credentials: the node's own identity cannot be rotated"
                )
            self.config_records.put(tx, "", stored, after)
            schedule_root_rotation(self.system, tx, before.schedule, after.schedule)
        await tx.commit()
        await self.system.retry_revocations()
        return (
            build_warning_response(f"{key_error}; calls to GCP will fail until the credentials are replaced")
            if key_error
            else None
        )

    async def close(self) -> None:
        """Close the pooled connections."""
        await self.gcp.close()


class ServiceAccountKeyRotation(RootRotation[GCPKeyChange]):
    """The rotation of the configured key. If the create response is lost, the key is orphaned: its ID is unknown."""

    cloud = "GCP"
    overlap_seconds = 600.0  # one successful login does not prove that the new key has fully propagated

    def __init__(self, mount: GCPMount) -> None:
        """Bind the rotation to a mount."""
        super().__init__(mount, GCPKeyChange)
        self._mount = mount
        self._gcp = mount.gcp

    def find_configured_key(self, change: GCPKeyChange) -> RootKey | None:
        """Identify the configured key by its ID."""
        configured = self._mount.credentials
        keys = {change.old_key_id: RootKey.OLD, change.key.private_key_id: RootKey.NEW}
        return None if configured is None else keys.get(configured.private_key_id)

    async def create_key(self) -> GCPKeyChange:
        """Create another key of the configured account."""
        old_key = self._mount.credentials
        if old_key is None:
            raise BadRequest("configuration does not have credentials: only a key set in config can be rotated")
        await self.system.require_active()
        iam_url = self._mount.iam_url
        try:
            new_key = await gcp_iam.create_key(self._gcp, self._locate_owner(old_key))
        except CloudError as error:
            hint = (
                f" (a service account can have at most {gcp_iam.KEYS_MAX} keys)"
                if gcp_iam.may_be_key_limit_error(error)
                else ""
            )
            raise BadRequest(f"{error}{hint}") from None
        return GCPKeyChange(
            old_key_id=old_key.private_key_id,
            key=gcp_iam.parse_created_key(new_key),
            old_key_digest=_compute_digest(old_key),
            iam_url=iam_url,
        )

    async def is_new_key_accepted(self, change: GCPKeyChange) -> bool:
        """Request an access token with the new key."""
        rest = self._gcp.rest
        try:
            await rest.retry_until_consistent(
                lambda: self._gcp.fetch_access_token(change.key),
                is_pending=lambda _error: True,
                deadline=rest.compute_deadline(NEW_KEY_WAIT_SECONDS),
            )
        except CloudError:
            return False
        return True

    async def has_new_key(self, change: GCPKeyChange) -> bool:
        """Return whether the new key exists. Retry a 404, because a new key may be invisible for over a minute."""
        url = self._locate_owner(change.key).build_url("keys", change.key.private_key_id)
        try:
            await self._gcp.rest.retry_until_consistent(
                lambda: self._gcp.call("GET", url, operation="read the new root key"), is_pending=gcp_iam.is_not_found
            )
        except CloudError as error:
            if gcp_iam.is_not_found(error):
                return False
            raise
        return True

    def configure_new_key(self, tx: Transaction, change: GCPKeyChange) -> None:
        """Write the new key to the configuration, unless an operator has configured another one."""
        records = self._mount.config_records
        before = records.get(tx)
        if before is not None and before.credentials and _compute_digest(before.credentials) == change.old_key_digest:
            records.put(tx, "", before, msgspec.structs.replace(before, credentials=change.key))

    async def delete_key(self, change: GCPKeyChange, key: RootKey) -> None:
        """Delete a key. If an operator has configured another account, the new key authorizes the call."""
        configured = self._mount.credentials
        is_same_account = configured is not None and configured.client_email == change.key.client_email
        tokens = None if is_same_account else self._gcp.create_token_cache(change.key)
        key_id = change.old_key_id if key is RootKey.OLD else change.key.private_key_id
        iam_url = self._mount.iam_url if is_same_account else change.iam_url
        owner = gcp_iam.locate_account(change.key.client_email, change.key.project_id, iam_url)
        try:
            await gcp_iam.delete_key(self._gcp, owner, key_id, tokens=tokens)
        except SystemRejected:
            if is_same_account or key is RootKey.OLD:  # otherwise the rejection shows that the key is gone
                raise

    def _locate_owner(self, key: ServiceAccountKey) -> gcp_iam.AccountName:
        return self._mount.locate_account(key.client_email, key.project_id)


async def _rotate_root(mount: GCPMount, _request: Request) -> Response | None:
    change, warnings = await mount.root_rotation.rotate()
    return Response(data={"private_key_id": change.key.private_key_id}, warnings=warnings)


TASKS: Final = (*root_rotation.TASKS, root_schedule.TASK)

ROTATE_ROOT: Final = Path(
    "config/rotate-root",
    update=_rotate_root,
    where=Where.ACTIVE,
    response_fields={"private_key_id": Text("ID of the new key.")},
    allowed_during_takeover_hold=False,
    help="Replace the configured key with one that only this cluster knows.",
    title="Rotate the root credentials",
)
