"""Watches the health of an auto-unseal seal while the node is unsealed.

An outage is logged at once, because the node could not unseal after a restart. The stored keys are rewrapped after the
seal's key has rotated.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from strongroom_storage.errors import StorageError
from strongroom_storage.seal.protocol import Seal

HEALTHY_INTERVAL_SECONDS: Final = 600.0
UNHEALTHY_INTERVAL_SECONDS: Final = 60.0
"""The intervals between health checks, as in Vault."""

log = structlog.get_logger("core")


class SealHealthMonitor:
    """Periodic health checks of a seal.

    `rewrap_keys` rewraps the stored keys if necessary. It runs after each successful check, and is retried after a
    StorageError.
    """

    def __init__(
        self, seal: Seal, rewrap_keys: Callable[[], Awaitable[None]], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._seal = seal
        self._rewrap_keys = rewrap_keys
        self._clock = clock
        self._unhealthy_since: float | None = None

    @property
    def unreachable_seconds(self) -> float:
        """Return how long the seal has been unhealthy; 0 if it is healthy."""
        return 0.0 if self._unhealthy_since is None else self._clock() - self._unhealthy_since

    async def run(self, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        """Check the seal until canceled."""
        while True:
            await sleep(await self.check_health())

    async def check_health(self) -> float:
        """Check the seal once, and return the seconds until the next check."""
        health = await self._seal.health()
        if not health.is_healthy:
            if self._unhealthy_since is None:
                self._unhealthy_since = self._clock()
                log.warning("seal is not healthy", kind=self._seal.kind, seal=repr(self._seal), reason=health.reason)
            return UNHEALTHY_INTERVAL_SECONDS
        if self._unhealthy_since is not None:
            log.info("seal is healthy again", kind=self._seal.kind, after_seconds=round(self.unreachable_seconds))
            self._unhealthy_since = None
        try:
            await self._rewrap_keys()
        except StorageError as error:
            log.warning("rewrapping the stored keys failed", kind=self._seal.kind, reason=str(error))
            return UNHEALTHY_INTERVAL_SECONDS
        return HEALTHY_INTERVAL_SECONDS
