"""Seal migration: from the seal that encrypted the stored keys to the configured one.

Whoever holds shares keeps them. The key that the shares make opens a Shamir seal, or proves authority beside a seal
that opens by itself: the same key goes from one office to the other, so nothing has to be handed out.
All records change in one commit. The root key stays, so that nodes that are open stay open.
"""

from collections.abc import Mapping

import structlog

from strongroom_node.core.ceremonies.custody import (
    ROOT_KEY_PATH,
    Custody,
)
from strongroom_node.core.ceremonies.refusals import refusals
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.errors import NotActive

log = structlog.get_logger(__name__)


class Migration:
    """What is under way on this node. Nothing in it is secret: prepared records are as they will be stored."""

    def __init__(self, custody: Custody) -> None:
        self._custody = custody
        self._records: Mapping[str, bytes | None] | None = None
        self._replaces: bytes | None = None

    @property
    def is_pending(self) -> bool:
        """Whether the stored keys are still under another seal than the configured one."""
        return self._custody.guard is not self._custody.seal

    async def admit(self, *, migrate: bool) -> bool:
        """Whether a share is one towards a migration. Raises BadRequest, in Vault's words, if who gives it errs."""
        with refusals():
            self._custody.check_kind()
            await self._custody.find_guard()
        if self.is_pending:
            if not migrate:
                raise BadRequest("migrate option not provided and seal migration is pending")
            return True
        if migrate and self._custody.old_seal is None:
            raise BadRequest("can't perform a seal migration, no migration seal found")
        return False  # what was to be migrated has been, perhaps by another node

    async def prepare(self, root_key: bytes, held_key: bytes) -> None:
        """Have the new seal wrap what it shall keep. `held_key` is what the old seal's shares were joined to.

        Raises Unavailable or BadRequest, and then nothing has changed.
        """
        custody = self._custody
        with refusals("the new seal cannot keep the keys: "):
            records = await custody.build_seal_records(custody.seal, root_key, held_key)
        self._records, self._replaces = records, custody.barrier.get_plain(ROOT_KEY_PATH)

    async def commit(self) -> None:
        """Write what was prepared, if anything was. A node that may not write keeps it for when it may.

        Call with the barrier open: only then is the root key known to be the right one.
        """
        custody = self._custody
        if self._records is None:
            return
        if custody.barrier.get_plain(ROOT_KEY_PATH) != self._replaces:  # another node has migrated, or rekeyed
            self.forget()
            return
        before = custody.guard.kind
        try:
            await custody.barrier.put_plain(self._records)
        except NotActive:
            log.info("seal migration is left to the active node")
            return
        self.forget()
        log.info("seal migrated", before=before, after=custody.seal.kind)

    def forget(self) -> None:
        """Drop what was prepared."""
        self._records = self._replaces = None
