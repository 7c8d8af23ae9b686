"""Watches the health of each auto-unseal seal while the node is unsealed.

An outage is logged at once, because that seal could not unseal after a restart. The stored keys are rewrapped after a
seal's key has rotated, or a stale seal has returned.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from strongroom_node.seals.seal_set import NamedSeal, list_members
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.errors import UnwrapFailed
from strongroom_storage.seal.protocol import Seal

CHECK_INTERVAL_SECONDS: Final = 60.0
"""Vault's interval for an unhealthy seal. It applies to a healthy one too, because `safe_to_stop` uses the result."""

log = structlog.get_logger("core")


async def _skip_probe(_member: NamedSeal) -> None:
    """Do nothing; the default for a monitor without a store."""


class SealHealthMonitor:
    """Periodic health checks of the configured seals.

    `probe_copy` unwraps one seal's stored copy, or raises StorageError. A test value alone would not show that the key
    was replaced, or its old version deleted. `rewrap_keys` rewraps the stored keys if necessary. It runs after each
    check in which a seal was healthy, and is retried after a StorageError.
    """

    def __init__(
        self,
        seal: Seal,
        rewrap_keys: Callable[[], Awaitable[None]],
        clock: Callable[[], float] = time.monotonic,
        probe_copy: Callable[[NamedSeal], Awaitable[object]] = _skip_probe,
    ) -> None:
        self._members = list_members(seal)
        self._rewrap_keys = rewrap_keys
        self._clock = clock
        self._probe_copy = probe_copy
        self.unhealthy_since: dict[str, float] = {}
        """When each unhealthy seal first failed, by name, on the injected clock."""
        self.names_without_copy: set[str] = set()
        """The seals that work, but whose key unwraps no stored copy."""

    @property
    def unreachable_seconds(self) -> float:
        """Return how long all seals have been unhealthy; 0 if one is healthy."""
        if len(self.unhealthy_since) < len(self._members):
            return 0.0
        return self._clock() - max(self.unhealthy_since.values())

    async def run(self, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        """Check the seals until canceled."""
        while True:
            await self.check_health()
            await sleep(CHECK_INTERVAL_SECONDS)

    async def check_health(self) -> None:
        """Check each seal. One that was healthy must fail twice in a row."""
        results = await asyncio.gather(*map(self._check_member, self._members))
        if not any(results):
            return
        try:
            await self._rewrap_keys()
        except StorageError as error:
            log.warning("rewrapping the stored keys failed", reason=str(error))

    async def _check_member(self, member: NamedSeal) -> bool:
        reason = await self._find_problem(member)
        if reason is not None and member.name not in self.unhealthy_since:
            # The verdict lasts a minute, and a pause of this process or one lost connection also fails a check.
            reason = await self._find_problem(member)
        fields = {"name": member.name, "kind": member.seal.kind}
        if reason is None and member.name in self.unhealthy_since:
            outage_seconds = self._clock() - self.unhealthy_since.pop(member.name)
            log.info("seal is healthy again", **fields, after_seconds=round(outage_seconds))
        elif reason is not None and member.name not in self.unhealthy_since:
            self.unhealthy_since[member.name] = self._clock()
            log.warning("seal is not healthy", **fields, seal=repr(member.seal), reason=reason)
        return reason is None

    async def _find_problem(self, member: NamedSeal) -> str | None:
        health = await member.seal.health()
        if not health.is_healthy:
            return health.reason
        try:
            await self._probe_copy(member)
        except UnwrapFailed as error:
            self.names_without_copy.add(member.name)
            return f"it cannot unwrap the root key until operator change-seal adds it: {error}"
        except StorageError as error:
            return str(error)
        self.names_without_copy.discard(member.name)
        return None
