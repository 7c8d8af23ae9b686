"""The seal that a configuration reload has read, and that this node does not use yet.

A node adopts (switches to) its staged seal as soon as the stored keys are wrapped by that seal's current key: after a
seal change, or at once if only the credentials or the address of the KMS changed. Adopting never writes to the store.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from strongroom_node.core.background import LoopSupervisor
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH
from strongroom_node.seals.seal_set import list_members
from strongroom_storage.seal.errors import SealError, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.protocol import Seal

POLL_INTERVAL_SECONDS: Final = 10.0
"""How often a node tries to adopt its staged seal, in case it missed the active node's notification.

A poll calls the KMS only if the seal has not been tested against the stored root key yet.
"""

log = structlog.get_logger("core")


class StagedSeal:
    """Holds at most one staged seal. `use_seal` switches the node to a seal, and runs with the ceremony lock held."""

    def __init__(self, key_store: RootKeyStore, use_seal: Callable[[Seal], Awaitable[None]]) -> None:
        self.seal: Seal | None = None
        self._key_store = key_store
        self._use_seal = use_seal
        self._mismatched_record: bytes | None = None  # a stored root key that is known not to be wrapped by this seal
        self._changed = asyncio.Event()

    def replace(self, seal: Seal | None) -> None:
        """Stage a seal in place of the previous one; None stages nothing."""
        self.seal, self._mismatched_record = seal, None
        self._changed.set()

    async def run(self) -> None:
        """Keep the staged seal's credentials valid and try to adopt the seal, until canceled."""
        tasks = LoopSupervisor()
        while True:
            self._changed.clear()
            if self.seal is not None:
                tasks.start("staged seal", self.seal.run)
                tasks.start("seal adoption", self._poll_adoption)
            try:
                await self._changed.wait()
            finally:
                await tasks.stop()

    async def adopt_if_current(self) -> None:
        """Adopt the staged seal if it has wrapped the stored keys. Raises SealUnavailable or SealRefused."""
        seal, key_store = self.seal, self._key_store
        record = key_store.barrier.get_plain(ROOT_KEY_PATH)
        if seal is None or record in (None, self._mismatched_record):
            return
        health = await seal.health()  # also refreshes the seal's cached current key
        if not health.is_healthy:
            raise SealUnavailable(health.reason)
        is_current = await key_store.is_wrapped_by(seal)

        async def adopt_if_unchanged() -> None:
            if self.seal is not seal or key_store.barrier.get_plain(ROOT_KEY_PATH) != record:
                return
            if is_current:
                await self.adopt(seal)
            else:
                self._mismatched_record = record

        await key_store.run_exclusive(adopt_if_unchanged)

    async def apply_change(self) -> bool:
        """Follow a seal change that another node has committed, and return whether this node can unseal after it.

        Raises SealUnavailable or SealRefused.
        """
        key_store = self._key_store
        was_staged = self.seal is not None
        await self.adopt_if_current()
        seal = key_store.seal
        if not key_store.stored.is_multiseal and len(list_members(seal)) == 1:
            can_unseal = await key_store.is_wrapped_by(seal)
        else:
            try:
                can_unseal = bool(await key_store.stored.unwrap_with_seal(seal))
            except UnwrapFailed:
                can_unseal = False
        if can_unseal and not was_staged:  # the node started with the new seals, and its health checks are outdated
            await key_store.run_exclusive(lambda: self.adopt(key_store.seal))
        return can_unseal

    async def adopt(self, seal: Seal) -> None:
        """Switch to a seal that has wrapped the stored keys. Call with the ceremony lock held."""
        if self.seal is seal:
            self.replace(None)
        await self._use_seal(seal)
        log.info("staged seal adopted", kind=seal.kind, seal=repr(seal))

    async def _poll_adoption(self) -> None:
        last_reason = ""
        while True:
            try:
                await self.adopt_if_current()
            except SealError as error:
                if str(error) != last_reason:
                    log.warning("staged seal is not healthy", seal=repr(self.seal), reason=str(error))
                last_reason = str(error)
            await asyncio.sleep(POLL_INTERVAL_SECONDS)
