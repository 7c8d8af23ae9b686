"""Unsealing with key shares, including on an uninitialized node that is joining a cluster.

Such a node is *invited* once a member has responded to its join attempt with the seal type and the wrapped join key.
"""

from typing import Any, Protocol

from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.migration import SealMigration
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import RECOVERY_UNSEAL_OFF_MESSAGE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.seals.seal_set import has_seal_type
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.copies import MULTISEAL_TYPE
from strongroom_storage.seal.errors import ShareInvalid
from strongroom_storage.seal.progress import UnsealProgress
from strongroom_storage.seal.shares import ShareConfig, check_share_length, check_share_length_bounds, combine_shares


class InvitedNode(Protocol):
    """This node's pending membership in a cluster that has invited it."""

    @property
    def seal_kind(self) -> str:
        """Return the cluster's seal type."""
        ...

    @property
    def share_config(self) -> ShareConfig:
        """Return the cluster's share count and threshold."""
        ...

    @property
    def wrapped_join_key(self) -> bytes:
        """Return the wrapped join key, which the seal must unwrap."""
        ...

    async def join(self, join_key: SecretBytes) -> None:
        """Join the cluster, and return once its keys are stored on this node. Raises BadRequest or Unavailable."""
        ...

    def abort_join(self) -> None:
        """Make `join` return soon. Safe to call whether or not it is running."""
        ...


class ShareUnsealer:
    """Collects the key shares submitted to this node until they unwrap the root key.

    Call `submit_share` and `accept_invitation` with the ceremony lock held, which serializes key share operations.
    """

    def __init__(self, key_store: RootKeyStore, migration: SealMigration) -> None:
        self._key_store = key_store
        self._migration = migration
        self._progress = UnsealProgress()
        self._invited_node: InvitedNode | None = None

    @property
    def is_invited(self) -> bool:
        """Return whether a cluster has invited this node, which then expects that cluster's key shares."""
        return self._invited_node is not None

    def get_status(self) -> dict[str, Any]:
        """Return the threshold, share count, progress and nonce for the seal status."""
        share_config = self._get_share_config()
        progress = self._progress
        return {
            "t": share_config.threshold,
            "n": share_config.shares,
            "progress": progress.count,
            "nonce": progress.nonce,
        }

    async def submit_share(self, share: bytes, *, migrate: bool, recovery: bool = False) -> bytes | None:
        """Submit one share. Return the root key once the threshold is reached. Raises BadRequest for wrong shares.

        With `recovery`, the recovery key itself decrypts the root key, and no seal is called.
        """
        key_store = self._key_store
        if not key_store.is_initialized and self._invited_node is None:
            raise BadRequest("Vault is not initialized")
        with translate_errors("invalid key: "):
            check_share_length_bounds(share)
        if recovery:
            self._check_recovery_option(migrate=migrate)
        is_migration = not recovery and await self._migration.check_migrate_option(migrate=migrate)
        threshold = self._get_share_config().threshold
        if threshold < 1:
            raise BadRequest("no recovery key found")
        with translate_errors("invalid key: "):
            check_share_length(share, threshold)
        shares = self._progress.submit_share(share, threshold, random_uuid())
        if shares is None:
            return None
        try:
            key = combine_shares(shares, threshold)
        except ShareInvalid as error:
            raise BadRequest(f"invalid key: failed to compute combined key: {error}") from error
        if recovery:
            with translate_errors("invalid key: "):
                return await key_store.stored.unwrap_with_shares(key)
        with translate_errors("unable to retrieve stored keys: invalid key: failed to decrypt keys from storage: "):
            if self._invited_node is not None and not key_store.is_initialized:
                await self._join_cluster(self._invited_node, key)
            if key_store.active_seal.stores_keys:
                await key_store.check_recovery_key(key)
            root_key = await key_store.unwrap_root_key(None if key_store.active_seal.stores_keys else key)
        if is_migration:
            await self._migration.prepare(root_key, key)
        return root_key

    async def accept_invitation(self, invited_node: InvitedNode) -> bytes | None:
        """Accept an invitation. With auto-unseal, join and return the root key; otherwise return None.

        Raises BadRequest if the cluster has a different seal type or rejects this node, UnwrapFailed or
        SealUnavailable.
        """
        key_store = self._key_store
        if key_store.is_initialized:
            return None
        is_multiseal = invited_node.seal_kind == MULTISEAL_TYPE and key_store.seal.stores_keys
        if not is_multiseal and not has_seal_type(key_store.seal, invited_node.seal_kind):
            raise BadRequest(
                f'the cluster is sealed with "{invited_node.seal_kind}" but this node\'s configured seal is'
                f' "{key_store.seal.kind}"'
            )
        self._invited_node = invited_node
        if not key_store.seal.stores_keys:
            return None
        try:
            await self._join_cluster(invited_node, None)
        except BaseException:
            self._invited_node = None
            raise
        return await key_store.unwrap_root_key()

    def has_share(self, share: bytes) -> bool:
        """Return whether a share was already submitted in this attempt."""
        return self._progress.shares.has(share)

    def reset(self) -> None:
        """Discard the shares submitted so far."""
        self._progress.reset()

    def cancel_join(self) -> None:
        """Stop waiting for the cluster's data, which can take minutes, or forever if no member is reachable."""
        if self._invited_node is not None:
            self._invited_node.abort_join()

    def _check_recovery_option(self, *, migrate: bool) -> None:
        if migrate:
            raise BadRequest("recovery and migrate cannot be combined: unseal first, then run operator change-seal")
        if self._key_store.stored.is_shamir or not self._key_store.is_initialized:
            raise BadRequest("this node has no recovery keys: unseal it without the recovery option")
        if not self._key_store.stored.has_recovery_unseal:
            raise BadRequest(RECOVERY_UNSEAL_OFF_MESSAGE)

    async def _join_cluster(self, invited_node: InvitedNode, unseal_key: bytes | None) -> None:
        """Unwrap the join key and join the cluster. Raises UnwrapFailed for wrong shares."""
        await invited_node.join(await self._key_store.unwrap_join_key(invited_node.wrapped_join_key, unseal_key))
        self._invited_node = None

    def _get_share_config(self) -> ShareConfig:
        """Return the share count and threshold. An invited node that is uninitialized uses those of its cluster."""
        invited_node = self._invited_node
        return (
            self._key_store.read_share_config()
            if self._key_store.is_initialized or invited_node is None
            else invited_node.share_config
        )
