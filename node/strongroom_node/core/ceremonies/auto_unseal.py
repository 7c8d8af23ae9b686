"""Auto-unseal: unseals the barrier without operators as soon as the seal's KMS is reachable.

The first attempt is part of startup, so a configuration that can never work stops the node. After that, a background
task retries while the node reports that it is sealed and why.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final

import structlog

from strongroom_client.common.backoff import Backoff
from strongroom_node.core.background import LoopSupervisor
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.errors import SealConfigInvalid, SealError, SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.protocol import Seal

FIRST_ATTEMPT_TIMEOUT_SECONDS: Final = 5.0
"""How long startup waits for the first attempt. A healthy KMS responds in milliseconds."""

_RETRY_BACKOFF: Final = Backoff(1.0, 30.0)
"""The backoff for an unreachable seal. The maximum is about as long as an operator would wait for a retry."""

_POLL_INTERVAL_SECONDS: Final = 10.0
"""How often to check whether another node has completed a pending seal migration."""

Sleep = Callable[[float], Awaitable[None]]

log = structlog.get_logger("core")


@dataclass(frozen=True, slots=True)
class AutoUnsealFailure:
    """Why auto-unseal has not succeeded yet. Times come from the injected clock."""

    reason: str
    start_time: float
    next_attempt_time: float

    def build_status_fields(self, now: float) -> dict[str, Any]:
        """Return the fields for the seal status, which is unauthenticated."""
        return {"reason": self.reason, "retry_seconds": max(math.ceil(self.next_attempt_time - now), 0)}


class AutoUnsealer:
    """Retries auto-unseal until the barrier is unsealed, either by an attempt or by operators."""

    def __init__(
        self,
        key_store: RootKeyStore,
        unseal_barrier: Callable[[bytes], Awaitable[None]],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create the unsealer without starting it.

        `unseal_barrier` receives the root key and acquires the lock that serializes key ceremonies such as init and
        unseal. It is a no-op once `is_finished` is set.
        """
        self.failure: AutoUnsealFailure | None = None
        self.is_finished = False
        self._key_store = key_store
        self._unseal_barrier = unseal_barrier
        self._clock = clock
        self._retry_tasks = LoopSupervisor()
        self._is_stopped = False
        self._logged_migration_pending: bool | None = None

    async def start(self, sleep: Sleep = asyncio.sleep) -> None:
        """Try once, then retry in the background if the seal is unreachable. Call again after initialization.

        Raises SealConfigInvalid if the store has a different seal type, UnwrapFailed if this seal did not wrap the
        stored key or that key does not unseal the store, and any error from preparing the node to serve. If the
        recovery keys can unseal, a seal with the wrong key leaves the node sealed instead.
        """
        await self._retry_tasks.stop()
        if self._is_stopped:
            return
        self.is_finished = False
        try:
            async with asyncio.timeout(FIRST_ATTEMPT_TIMEOUT_SECONDS):
                is_done = await self._attempt_unseal()
        except (UnwrapFailed, SealConfigInvalid) as error:
            if not self._key_store.stored.has_recovery_unseal or not self._key_store.seal.stores_keys:
                raise self._explain_permanent_failure(error) from error
            self._record_failure(error, _RETRY_BACKOFF.initial_seconds)
        except RequestError as error:
            raise self._explain_permanent_failure(error) from error
        except TimeoutError:
            self._record_failure(SealUnavailable("no response yet"), _RETRY_BACKOFF.initial_seconds)
        except (SealUnavailable, SealRefused) as error:
            self._record_failure(error, _RETRY_BACKOFF.initial_seconds)
        else:
            if is_done:
                return
        self._retry_tasks.start("auto-unseal", lambda: self._retry_unseal(sleep))

    def mark_unsealed(self) -> None:
        """Record that the barrier was unsealed. If it is sealed later, it stays sealed until operators unseal it."""
        self.is_finished = True
        self.failure = None

    async def stop(self) -> None:
        """Stop for good, because the node shuts down. A later `start` does nothing."""
        self._is_stopped = True
        self.mark_unsealed()
        await self._retry_tasks.stop()

    async def _attempt_unseal(self) -> bool:
        """Unseal the barrier if that is possible without operators. Return whether no retry is needed."""
        key_store = self._key_store
        key_store.check_seal_type()
        if not key_store.is_initialized or not key_store.barrier.is_sealed:
            return True
        active_seal = await key_store.resolve_active_seal()
        self._log_migration_state(active_seal)
        if active_seal is not key_store.seal:
            return False
        if not key_store.seal.stores_keys:
            return True
        # The KMS call runs without the lock, so that operators are not blocked by an unresponsive KMS.
        await self._unseal_barrier(await key_store.unwrap_root_key())
        return True

    def _explain_permanent_failure(self, error: Exception) -> SealError:
        if isinstance(error, SealConfigInvalid):
            return SealConfigInvalid(str(error))
        return UnwrapFailed(f'seal "{self._key_store.seal.kind}" cannot unseal this storage: {error}')

    def _log_migration_state(self, active_seal: Seal) -> None:
        key_store = self._key_store
        is_pending = active_seal is not key_store.seal
        if is_pending == self._logged_migration_pending:
            return
        self._logged_migration_pending = is_pending
        if is_pending:
            log.warning(
                "seal migration is pending, unseal with -migrate", before=active_seal.kind, after=key_store.seal.kind
            )
        elif key_store.old_seal is not None:
            log.info(
                "seal migration is complete; the disabled seal can be removed from the configuration",
                disabled=key_store.old_seal.kind,
            )

    async def _retry_unseal(self, sleep: Sleep) -> None:
        delay = _RETRY_BACKOFF.initial_seconds
        while True:
            await sleep(_POLL_INTERVAL_SECONDS if self.failure is None else delay)
            if self.is_finished:
                return
            try:
                if await self._attempt_unseal():
                    self.mark_unsealed()
                    return
                self.failure, delay = None, _RETRY_BACKOFF.initial_seconds
            except (StorageError, RequestError) as error:
                delay = _RETRY_BACKOFF.increase_delay(delay)
                self._record_failure(error, delay)

    def _record_failure(self, error: Exception, delay: float) -> None:
        now = self._clock()
        start_time = now if self.failure is None else self.failure.start_time
        self.failure = AutoUnsealFailure(str(error), start_time, now + delay)
        seal = self._key_store.seal
        fields = {"kind": seal.kind, "seal": repr(seal), "reason": str(error), "retry_seconds": delay}
        if self._key_store.stored.has_recovery_unseal:
            fields["advice"] = "key holders can unseal this node with operator unseal -recovery"
        if isinstance(error, SealUnavailable):
            log.warning("seal unavailable", **fields)
        else:
            log.error("auto-unseal failed: the seal cannot unlock the barrier", **fields)
