"""The `SealManager`: the single object through which a node is initialized, unsealed, sealed and rekeyed."""

import asyncio
import base64
import time
from collections.abc import Awaitable, Callable, Mapping
from enum import StrEnum
from typing import Any

import structlog

from strongroom_node.core.background import LoopSupervisor
from strongroom_node.core.ceremonies.access import CeremonyAccess
from strongroom_node.core.ceremonies.auto_unseal import AutoUnsealer
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.generate_root import GenerateRoot
from strongroom_node.core.ceremonies.init import generate_keys, validate_init
from strongroom_node.core.ceremonies.migration import SealMigration
from strongroom_node.core.ceremonies.rekey import OnRootKeyChange, Rekey, ignore_root_key_change
from strongroom_node.core.ceremonies.root_key_store import NodeInfo, RootKeyStore
from strongroom_node.core.ceremonies.seal_change import SealChange
from strongroom_node.core.ceremonies.seal_health import SealHealthMonitor
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.core.ceremonies.seal_status import SealState, is_fully_wrapped, list_seal_states
from strongroom_node.core.ceremonies.staged_seal import StagedSeal
from strongroom_node.core.ceremonies.unseal import InvitedNode, ShareUnsealer
from strongroom_node.sdk.errors import BadRequest, Internal
from strongroom_node.seals.seal_set import NamedSeal, list_members
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import NotActive, RootKeyInvalid
from strongroom_storage.seal.errors import SealError
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import decode_share

log = structlog.get_logger("core")

_HOLD_WARNING = (
    "This cluster is a copy on hold: it revokes and rotates none of the old cluster's external credentials, and its"
    " backups are paused. Only if the old cluster is stopped for good, run: vault write -f sys/takeover/activate"
)

JOIN_TIMEOUT_SECONDS = 30.0
"""How long the last unseal request waits for a joining node's data.

The request must return before clients time out, after a minute. The transfer continues in the background.
"""

INVITATION_TIMEOUT_SECONDS = 5.0
"""How long an unseal request waits for an invitation (a member's response to a join attempt). Allows two attempts."""


async def _do_nothing(*_arguments: object) -> None:
    """Do nothing; the default for callbacks that the core does not provide."""


def _build_empty_node_info() -> NodeInfo:
    return NodeInfo(version="", build_date="", storage_type="")


class SealReason(StrEnum):
    """Why a node has sealed itself. The value is shown without a token, so it names no caller."""

    REQUESTED = "it was sealed on request, by operator seal or sys/seal"
    REMOVED = "it was removed from its cluster"
    KEYS_REPLACED = "its data was replaced by data with other keys"
    UNSEAL_FAILED = "it could not start to serve after its unseal"
    INITIALIZED = "it has just been initialized"


class SealManager:
    """Runs a node's ceremonies, such as init, unseal and rekey. Methods return Vault's JSON or raise RequestError."""

    seal_reason: SealReason | None = None
    """Why this process last sealed the node, or None if it has not."""

    def __init__(
        self,
        barrier: Barrier,
        seal: Seal,
        *,
        create_root_token: Callable[[], Awaitable[str]],
        on_unsealed: Callable[[], Awaitable[None]],
        on_sealing: Callable[[], Awaitable[None]] = _do_nothing,
        revoke_root_token: Callable[[str], Awaitable[None]] = _do_nothing,
        before_init: Callable[[], Awaitable[None]] = _do_nothing,
        on_root_key_change: OnRootKeyChange = ignore_root_key_change,
        get_node_info: Callable[[], NodeInfo] = _build_empty_node_info,
        old_seal: Seal | None = None,
        peers: Callable[[], Mapping[str, Peer]] = dict,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create the manager. Callbacks run with its lock held, so they must not call it.

        `on_unsealed` prepares the node to serve and creates a new cluster's initial records. It runs with the barrier
        unsealed, after every unseal and once during init. `on_sealing` stops serving, including anything that a failed
        `on_unsealed` started; the barrier is sealed when it returns.

        `before_init` bootstraps the Raft cluster, if there is one.
        `on_root_key_change` runs before a new root key takes effect, and returns other records for the same commit.

        `create_root_token` stores and returns a root token, and `revoke_root_token` revokes one that could not be
        delivered. `old_seal` is the configuration's disabled seal, the source of a migration. `peers` returns the other
        nodes.
        """
        self.key_store = RootKeyStore(barrier, seal, old_seal)
        self.access = CeremonyAccess()
        """Which ceremonies are allowed without a token (`enable_unauthenticated_access`)."""
        self._barrier = barrier
        self._create_root_token = create_root_token
        self._on_unsealed = on_unsealed
        self._on_sealing = on_sealing
        self._before_init = before_init
        self._get_node_info = get_node_info
        self._clock = clock
        self._migration = SealMigration(self.key_store)
        self._share_unsealer = ShareUnsealer(self.key_store, self._migration)
        self.is_joining = False
        """Whether this node is trying to join a cluster."""
        self.describe_self_init: Callable[[], dict[str, Any]] | None = None
        """Returns more fields for the seal status. It is set while the node initializes from its configuration."""
        self._share_config_known = asyncio.Event()
        """Set once the share count and threshold are known, because this node was invited or initialized."""
        self._seal_tasks = LoopSupervisor()  # runs until the node stops or the seal changes
        self._staging_tasks = LoopSupervisor()  # runs until the node stops
        self._health_tasks = LoopSupervisor()  # runs while the node is unsealed
        self.health_monitor = SealHealthMonitor(seal, self.maintain_seal, clock, self._probe_copy)
        self.is_unsealed_by_recovery_keys = False
        """Whether recovery keys unsealed this node without a seal, until the seal is changed or the node is sealed."""
        self.auto_unsealer = AutoUnsealer(self.key_store, self._auto_unseal, clock)
        self.rekey = Rekey(self.key_store, on_root_key_change, is_recovery=False)
        self.rekey_recovery = Rekey(self.key_store, ignore_root_key_change, is_recovery=True)
        self.generate_root = GenerateRoot(self.key_store, create_root_token, revoke_root_token)
        self.staged = StagedSeal(self.key_store, self._use_seal)
        """The new seal from a reloaded configuration, if any, until the node switches to it."""
        self.seal_change = SealChange(self.key_store, self.staged, peers, self._differs_from_stored_seals)

    @property
    def is_initialized(self) -> bool:
        """Return whether this node has keys, or has been invited to an initialized cluster."""
        return self.key_store.is_initialized or self._share_unsealer.is_invited

    @property
    def is_sealed(self) -> bool:
        """Return whether the barrier is sealed."""
        return self._barrier.is_sealed

    @property
    def uses_auto_unseal(self) -> bool:
        """Return whether the seal is an auto-unseal seal, for which operators hold recovery keys."""
        return self.key_store.seal.stores_keys

    async def start(self, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        """Auto-unseal at startup if the seal supports it, retrying in the background while it is unreachable.

        Raises what `AutoUnsealer.start` raises.
        """
        for seal in (self.key_store.seal, self.key_store.old_seal):
            if seal is not None:
                self._seal_tasks.start("seal", seal.run)
        self._staging_tasks.start("staged seal", self.staged.run)
        await self.auto_unsealer.start(sleep)

    def stage_seal(self, seal: Seal | None) -> None:
        """Stage the seal of a reloaded configuration (None clears it), and cancel any seal change in progress."""
        self.seal_change.reset()
        self.staged.replace(seal)

    @property
    def seal_unreachable_seconds(self) -> float:
        """Return how long all auto-unseal seals have been known to be unhealthy; 0 if one is healthy."""
        failure = self.auto_unsealer.failure
        if self.is_sealed and failure is not None:
            return self._clock() - failure.start_time
        return self.health_monitor.unreachable_seconds

    def list_seal_states(self) -> list[SealState]:
        """Return the state of each seal. On a sealed node, a failed auto-unseal means that all of them failed."""
        unhealthy_seconds = {name: self._clock() - since for name, since in self.health_monitor.unhealthy_since.items()}
        if (seconds := self.seal_unreachable_seconds) or (self.is_sealed and self.auto_unsealer.failure is not None):
            unhealthy_seconds = {
                member.name: seconds for member in list_members(self.key_store.seal)
            } | unhealthy_seconds
        return list_seal_states(self.key_store, unhealthy_seconds, self.health_monitor.names_without_copy)

    async def maintain_seal(self) -> None:
        """Commit a migration prepared on this node, and rewrap the stored keys with the seal's current key.

        A standby writes nothing, so call this again when this node becomes active. Raises StorageError.
        """
        await self.key_store.run_exclusive(self._maintain_seal)

    async def maintain_seal_when_elected(self) -> None:
        """Run `maintain_seal` on a node that became active. If the seal fails, the health monitor retries later."""
        try:
            await self.maintain_seal()
        except SealError as error:
            log.warning("rewrapping the stored keys failed", kind=self.key_store.seal.kind, reason=str(error))

    async def initialize(self, body: InitBody) -> dict[str, Any]:
        """Generate the first keys and a root token. With a Shamir seal the node is then sealed, as in Vault."""
        return await self.key_store.run_exclusive(lambda: self._initialize_cluster(body))

    async def unseal(self, body: UnsealBody) -> dict[str, Any]:
        """Submit one share or reset the progress, and return the seal status. Raises BadRequest for wrong shares."""
        if body.reset:
            if not self.is_sealed:
                raise BadRequest("vault is unsealed")
            self._share_unsealer.reset()
            return self.get_seal_status()
        if not body.key:
            raise BadRequest("'key' must be specified in request body as JSON, or 'reset' set to true")
        with translate_errors():
            share = decode_share(body.key)
        if self.is_joining and not self.is_initialized:
            await self._wait_for_invitation()
        is_duplicate = self._share_unsealer.has_share(share)
        submission = self.key_store.run_exclusive(lambda: self._submit_unseal_share(share, body))
        timeout_seconds = JOIN_TIMEOUT_SECONDS if self._share_unsealer.is_invited else None
        try:
            async with asyncio.timeout(timeout_seconds) as join_timeout:
                await submission
        except TimeoutError:
            if not join_timeout.expired():
                raise
        return {**self.get_seal_status(), "duplicate_share": True} if is_duplicate else self.get_seal_status()

    async def accept_invitation(self, invited_node: InvitedNode) -> None:
        """Accept an invitation to a cluster: join immediately with auto-unseal, or else wait for key shares.

        Raises BadRequest if the cluster has a different seal type or rejects this node, UnwrapFailed or
        SealUnavailable.
        """
        await self.key_store.run_exclusive(lambda: self._accept_invitation(invited_node))

    async def seal(self, reason: SealReason = SealReason.REQUESTED) -> None:
        """Seal the barrier and discard all keys and ceremonies. Does nothing if the node is already sealed."""
        await self.key_store.run_exclusive(lambda: self._seal_if_unsealed(reason))

    async def stop_auto_unseal(self) -> None:
        """Stop auto-unseal, and wait for an attempt in progress to finish."""
        await self.auto_unsealer.stop()
        self._share_unsealer.cancel_join()
        await self.key_store.run_exclusive(_do_nothing)

    async def seal_after_key_change(self) -> None:
        """Finish sealing after the store was replaced by one with different keys. The barrier is already sealed.

        An auto-unseal seal then unseals the new store. Raises what `AutoUnsealer.start` raises.
        """
        await self.key_store.run_exclusive(lambda: self._seal_barrier(SealReason.KEYS_REPLACED))
        await self.auto_unsealer.start()

    async def stop(self) -> None:
        """Seal at shutdown, without calling `on_sealing`: the core does its own cleanup."""
        await self.auto_unsealer.stop()
        await self._staging_tasks.stop()
        await self.key_store.run_exclusive(self._shut_down)

    def get_seal_status(self) -> dict[str, Any]:
        """Return Vault's seal status, which is available in every state."""
        node_info = self._get_node_info()
        status: dict[str, Any] = {
            "type": self.key_store.seal.kind,
            "initialized": self.is_initialized,
            "sealed": self.is_sealed,
            **self._share_unsealer.get_status(),
            "version": node_info.version,
            "build_date": node_info.build_date,
            "migration": self.is_initialized and self._migration.is_pending,
        }
        if self.is_sealed and self.auto_unsealer.failure is not None:
            status["seal_unavailable"] = self.auto_unsealer.failure.build_status_fields(self._clock())
        if self.is_sealed and self.seal_reason not in {None, SealReason.INITIALIZED}:
            status["seal_reason"] = str(self.seal_reason)
        if self.describe_self_init is not None and not self.is_initialized:
            status |= self.describe_self_init()
        if not self.is_sealed:
            status |= {"cluster_name": node_info.cluster_name, "cluster_id": node_info.cluster_id}
        if node_info.is_removed:
            status["removed_from_cluster"] = True
        if node_info.is_on_hold:
            status |= {"on_hold": True, "warnings": [_HOLD_WARNING]}  # Vault's CLI shows only the warnings
        status["recovery_seal"] = self.uses_auto_unseal
        if self.uses_auto_unseal:
            status["recovery_seal_type"] = "shamir"
        if self.key_store.stored.has_recovery_unseal:
            status["recovery_unseal"] = True
        if self.is_unsealed_by_recovery_keys:
            status["unsealed_by_recovery_keys"] = True
        return status | {"storage_type": node_info.storage_type}

    async def _wait_for_invitation(self) -> None:
        try:
            async with asyncio.timeout(INVITATION_TIMEOUT_SECONDS):
                await self._share_config_known.wait()
        except TimeoutError:
            raise BadRequest("Vault is not initialized, and no member of a cluster has invited this node yet") from None

    async def _initialize_cluster(self, body: InitBody) -> dict[str, Any]:
        if self.describe_self_init is not None and not self.is_initialized:
            raise BadRequest(
                "this node or one in its retry_join has an initialize stanza, so it will initialize itself or join its"
                " cluster; its log and sys/seal-status show what it is waiting for"
            )
        if self._share_unsealer.is_invited:
            raise BadRequest("Vault is already initialized")
        init_request = await validate_init(body, self.key_store)
        await self._before_init()
        keys = await generate_keys(init_request, self.key_store)
        self._share_config_known.set()
        log.info("initialized", seal=self.key_store.seal.kind, shares=init_request.share_config.shares)
        token = ""
        warnings = list(init_request.warnings)
        try:
            await self._unseal_barrier(keys.root_key)
            token = await self._create_root_token()
        except Exception as error:  # noqa: BLE001  -- whatever failed, the shares exist only here and must be returned
            # not log.exception: a renderer that shows local variables would print the root key
            log.error(  # noqa: TRY400  -- see above
                "root token creation failed during init; use generate-root",
                error=type(error).__name__,
                reason=str(error),
            )
            warnings.append(keys.explain_missing_token(str(error) or type(error).__name__))
        if token and init_request.root_recipient is not None:
            token = base64.b64encode(init_request.root_recipient.encrypt(token.encode())).decode()
        if not self.key_store.seal.stores_keys and not self.is_sealed:
            await self._seal_barrier(SealReason.INITIALIZED)
        return keys.build_response(token, warnings)

    async def _submit_unseal_share(self, share: bytes, body: UnsealBody) -> None:
        if not self.is_sealed:
            return
        root_key = await self._share_unsealer.submit_share(share, migrate=body.migrate, recovery=body.recovery)
        if root_key is None:
            return
        await self._unseal_barrier(root_key)
        if body.recovery:
            self.is_unsealed_by_recovery_keys = True
            log.warning("unsealed with recovery keys", advice="if the seal's key is lost, run operator change-seal")

    async def _probe_copy(self, member: NamedSeal) -> None:
        if self.key_store.active_seal is self.key_store.seal:  # otherwise the migration will create the copy
            await self.key_store.probe_copy(member)

    def _differs_from_stored_seals(self) -> bool:
        """Return whether a change to the seals that this node already uses would change anything."""
        if not self.uses_auto_unseal or self.is_sealed:
            return False
        states = self.list_seal_states()
        return (
            self.is_unsealed_by_recovery_keys
            or not is_fully_wrapped(states)
            or not all(state.is_configured for state in states)
            or not self.key_store.stored.is_seal_list_authentic(self._barrier.keys.root_key())
        )

    async def _accept_invitation(self, invited_node: InvitedNode) -> None:
        root_key = await self._share_unsealer.accept_invitation(invited_node)
        self._share_config_known.set()
        if root_key is not None:
            await self._unseal_barrier(root_key)

    async def _auto_unseal(self, root_key: bytes) -> None:
        async def step() -> None:
            if self.is_sealed and not self.auto_unsealer.is_finished:
                await self._unseal_barrier(root_key)

        await self.key_store.run_exclusive(step)

    async def _maintain_seal(self) -> None:
        if not self.is_sealed:
            await self._migration.commit()
            await self._rewrap_keys()

    async def _seal_if_unsealed(self, reason: SealReason) -> None:
        if not self.is_sealed:
            await self._seal_barrier(reason)
            log.info("sealed")

    async def _use_seal(self, seal: Seal) -> None:
        if seal.stores_keys != self.uses_auto_unseal:
            # The seal switches between unseal keys and recovery keys, so cancel any rekey in progress. If it
            # completed, it would leave a single unseal key, or return useless keys.
            self.rekey.reset()
            self.rekey_recovery.reset()
        self.key_store.use_seal(seal)
        self.seal_change.reset_unless_target(seal)
        await self._health_tasks.stop()
        await self._seal_tasks.stop()
        self._seal_tasks.start("seal", seal.run)
        self.health_monitor = SealHealthMonitor(seal, self.maintain_seal, self._clock, self._probe_copy)
        self.is_unsealed_by_recovery_keys = False
        if self.uses_auto_unseal and not self.is_sealed:
            self._health_tasks.start("seal health", self.health_monitor.run)

    async def _shut_down(self) -> None:
        await self._seal_tasks.stop()
        await self._health_tasks.stop()
        self._reset_ceremonies()
        self._barrier.seal()

    async def _unseal_barrier(self, root_key: bytes) -> None:
        """Unseal the barrier and prepare to serve. Seal it again if that fails."""
        try:
            self._barrier.unseal(root_key)
        except RootKeyInvalid as error:
            self._migration.reset()
            raise Internal("the stored root key cannot decrypt the keyring") from error
        try:
            await self._migration.commit()
            await self._on_unsealed()
            await self._migration.commit()  # a cluster node can write only now, if it is active
        except BaseException:
            await self._seal_barrier(SealReason.UNSEAL_FAILED)
            raise
        self.auto_unsealer.mark_unsealed()
        if self.uses_auto_unseal:
            self._health_tasks.start("seal health", self.health_monitor.run)
        log.info("unsealed")

    def _reset_ceremonies(self) -> None:
        for ceremony in (self.rekey, self.rekey_recovery, self.generate_root, self.seal_change):
            ceremony.reset()
        self._migration.reset()
        self._share_unsealer.reset()

    async def _seal_barrier(self, reason: SealReason) -> None:
        self.seal_reason = reason
        await self._health_tasks.stop()
        self._reset_ceremonies()
        self.is_unsealed_by_recovery_keys = False
        try:
            await self._on_sealing()
        finally:
            self._barrier.seal()

    async def _rewrap_keys(self) -> None:
        """Rewrap the stored keys after the seal's key has rotated. A standby leaves this to the active node."""
        old_records = self.key_store.stored.export()
        records = await self.key_store.build_rewrapped_records()
        if records and self.key_store.stored.export() == old_records:  # a restore may replace them during the KMS calls
            try:
                await self._barrier.put_plain(records)
            except NotActive:
                return
            log.info("stored keys wrapped with the current seal key", records=len(records))
