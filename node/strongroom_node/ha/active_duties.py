"""Start the duties (background work of the active node) when this node gains leadership; stop them when it loses it."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import structlog

from strongroom_cluster.port import LeadershipState, OrderedLog
from strongroom_cluster.supervision import supervise_loop
from strongroom_storage.errors import BarrierSealed, CommitUnknown, LogBusy, LogFailed, NotActive

_log = structlog.get_logger("core.ha")

RETRY_SECONDS: Final = 1.0
"""Delay before retrying duties that failed to start."""


class ActiveDuties:
    """Tracks leadership between `start` and `stop`.

    If `on_start` fails, `on_stop` is called and `on_start` is retried. `on_stop` may be called at any time, and more
    than once, and is retried if it fails.
    """

    def __init__(
        self, log: OrderedLog, on_start: Callable[[], Awaitable[None]], on_stop: Callable[[], Awaitable[None]]
    ) -> None:
        self.is_running = False
        self._on_start = on_start
        self._on_stop = on_stop
        self._state = LeadershipState.STANDBY
        self._changed = asyncio.Event()
        self._needs_restart = False
        self._needs_stop = False  # from the call of `on_start` until `on_stop` has succeeded
        self._tracking_task: asyncio.Task[None] | None = None
        self._first_attempt: asyncio.Future[None] | None = None
        log.watch(self._on_state_change)

    @property
    def is_tracking(self) -> bool:
        """Return True between `start` and `stop`."""
        return self._tracking_task is not None

    async def start(self) -> None:
        """Start tracking leadership. If this node is already active, wait until its duties have started.

        In that case, an error from `on_start` is raised.
        """
        loop = asyncio.get_running_loop()
        if self._state is LeadershipState.ACTIVE:
            self._first_attempt = loop.create_future()
        self._tracking_task = loop.create_task(supervise_loop("leadership tracking", self._track_leadership))
        first_attempt = self._first_attempt
        if first_attempt is not None:
            try:
                await first_attempt
            finally:
                self._first_attempt = None

    async def stop(self) -> None:
        """Stop the duties and stop tracking leadership. Idempotent."""
        tracking_task, self._tracking_task = self._tracking_task, None
        if tracking_task is None:
            return
        tracking_task.cancel()
        await asyncio.gather(tracking_task, return_exceptions=True)
        self.is_running = self._needs_stop = False
        await self._on_stop()  # also stops partially started duties

    def restart(self) -> None:
        """Stop the duties because their underlying state was replaced, and restart them if this node is active."""
        self._needs_restart = True
        self._changed.set()

    def _on_state_change(self, state: LeadershipState) -> None:
        if state is not self._state:
            _log.info("node is " + state.value)
        self._state = state
        self._changed.set()

    async def _track_leadership(self) -> None:
        while True:
            self._changed.clear()
            retry_delay: float | None = None
            if self._needs_restart or not self.is_running:
                self._needs_restart = False
                await self._stop_duties()
            if self._state is not LeadershipState.ACTIVE:
                await self._stop_duties()
            elif not self.is_running and not await self._start_duties():
                retry_delay = RETRY_SECONDS
            with suppress(TimeoutError):
                async with asyncio.timeout(retry_delay):
                    await self._changed.wait()

    async def _start_duties(self) -> bool:
        """Start the duties and return whether that succeeded."""
        self._needs_stop = True
        try:
            await self._on_start()
            self.is_running = True
        except (NotActive, CommitUnknown, LogBusy, LogFailed, BarrierSealed) as error:
            self._report_first_attempt(error)
            _log.warning("cannot start the active node's duties", reason=str(error))
        except Exception as error:  # noqa: BLE001  -- this node is the leader, so it must retry after any error
            self._report_first_attempt(error)
            _log.error("cannot start the active node's duties", error=type(error).__name__, reason=str(error)[:200])
        else:
            self._report_first_attempt(None)
            return True
        await self._stop_duties()
        return False

    def _report_first_attempt(self, error: Exception | None) -> None:
        """Report the result of the first attempt to the caller waiting in `start`."""
        first_attempt = self._first_attempt
        if first_attempt is None or first_attempt.done():
            return
        if error is None:
            first_attempt.set_result(None)
        else:
            first_attempt.set_exception(error)

    async def _stop_duties(self) -> None:
        if self._needs_stop:
            self.is_running = False
            await self._on_stop()
            self._needs_stop = False
