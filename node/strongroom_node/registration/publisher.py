"""The task that publishes a node's state, even while it is sealed. Its failures do not affect requests."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import structlog

from strongroom_node.registration.registry import PublishFailed, ServiceRegistration, ServiceState

POLL_INTERVAL_SECONDS: Final = 0.25
"""Poll interval for state changes. A new active node should be discoverable as soon as it can serve."""

RETRY_DELAY_SECONDS: Final = 2.0
DEREGISTER_TIMEOUT_SECONDS: Final = 3.0
"""Timeout for deregistration, so that it cannot block shutdown."""

_log = structlog.get_logger("server")


class StatePublisher:
    """Publishes the state to one registration on every change, and periodically."""

    def __init__(self, kind: str, registration: ServiceRegistration, read_state: Callable[[], ServiceState]) -> None:
        """Initialize the publisher. `read_state` returns the node's current state."""
        self._kind = kind
        self._registration = registration
        self._read_state = read_state
        self._published: ServiceState | None = None
        self._is_failing = False

    async def run(self) -> None:
        """Publish the state until the task is canceled, then deregister the node."""
        due_at = 0.0
        try:
            while True:
                state = self._read_state()
                if state != self._published or time.monotonic() >= due_at:
                    delay = (
                        self._registration.renew_interval_seconds if await self._publish(state) else RETRY_DELAY_SECONDS
                    )
                    due_at = time.monotonic() + delay
                    self._published = state
                await asyncio.sleep(POLL_INTERVAL_SECONDS)
        finally:
            with suppress(PublishFailed, TimeoutError):
                async with asyncio.timeout(DEREGISTER_TIMEOUT_SECONDS):
                    await self._registration.deregister()

    async def _publish(self, state: ServiceState) -> bool:
        """Publish the state and return whether that succeeded. Only the first of consecutive failures is logged."""
        try:
            await self._registration.publish(state)
        except PublishFailed as error:
            if not self._is_failing:
                _log.warning("service registration failed", service_registration=self._kind, reason=str(error))
            self._is_failing = True
            return False
        if self._is_failing:
            _log.info("service registration recovered", service_registration=self._kind)
        self._is_failing = False
        return True
