"""Seal migration: from the seal that wrapped the stored keys to the configured one.

Key holders keep their shares. The key reconstructed from the shares (the combined key) is the unseal key of a Shamir
seal, or the recovery key of an auto-unseal seal. A migration reuses that key, so no new shares have to be distributed.

All records change in one commit. The root key does not change, so unsealed nodes stay unsealed.
"""

from collections.abc import Mapping

import structlog

from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.errors import NotActive

log = structlog.get_logger("core")


class SealMigration:
    """The migration in progress on this node. It holds no secrets: prepared records are already wrapped."""

    def __init__(self, key_store: RootKeyStore) -> None:
        self._key_store = key_store
        self._records: Mapping[str, bytes | None] | None = None
        self._old_wrapped_root_key: bytes | None = None

    @property
    def is_pending(self) -> bool:
        """Return whether the stored keys are still wrapped by a seal other than the configured one."""
        return self._key_store.active_seal is not self._key_store.seal

    async def check_migrate_option(self, *, migrate: bool) -> bool:
        """Return whether a migration is pending. Raises BadRequest if the unseal request's `migrate` is wrong."""
        with translate_errors():
            self._key_store.check_seal_type()
            await self._key_store.resolve_active_seal()
        if self.is_pending:
            if not migrate:
                raise BadRequest("migrate option not provided and seal migration is pending")
            return True
        if migrate and self._key_store.old_seal is None:
            raise BadRequest("can't perform a seal migration, no migration seal found")
        return False  # the migration is already done, perhaps by another node

    async def prepare(self, root_key: bytes, combined_key: bytes) -> None:
        """Wrap the keys with the new seal. `combined_key` is the key combined from the old seal's shares.

        Raises Unavailable or BadRequest, in which case nothing has changed.
        """
        key_store = self._key_store
        with translate_errors("the new seal failed to wrap the keys: "):
            records = await key_store.build_seal_records(key_store.seal, root_key, combined_key)
        self._records, self._old_wrapped_root_key = records, key_store.barrier.get_plain(ROOT_KEY_PATH)

    async def commit(self) -> None:
        """Write the prepared records, if any. A standby keeps them until it can write.

        The barrier must be unsealed, because unsealing verifies that the root key is correct.
        """
        key_store = self._key_store
        if self._records is None:
            return
        if key_store.barrier.get_plain(ROOT_KEY_PATH) != self._old_wrapped_root_key:
            # Another node has migrated or rekeyed.
            self.reset()
            return
        old_seal_type = key_store.active_seal.kind
        try:
            await key_store.barrier.put_plain(self._records)
        except NotActive:
            log.info("seal migration is left to the active node")
            return
        self.reset()
        log.info("seal migrated", before=old_seal_type, after=key_store.seal.kind)

    def reset(self) -> None:
        """Drop the prepared records."""
        self._records = self._old_wrapped_root_key = None
