"""Notifications about a node's log: changes of leader, leadership state and applied index."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable

from strongroom_cluster.port import LeadershipState


class LogNotifier:
    """Calls listeners and wakes waiters. `state` is this node's leadership state."""

    def __init__(self) -> None:
        self.state = LeadershipState.STANDBY
        self.is_disk_full = False
        self.on_state: list[Callable[[LeadershipState], None]] = []
        self.on_leader: list[Callable[[str | None], None]] = []
        self.on_applied: list[Callable[[int], None]] = []
        self.on_disk_full: list[Callable[[], None]] = []
        self._applied_index = 0
        self._leadership: tuple[LeadershipState, str | None] = (LeadershipState.STANDBY, None)
        self._change_waiters: list[asyncio.Future[None]] = []
        self._index_waiters: list[tuple[int, asyncio.Future[None]]] = []

    def set_state(self, state: LeadershipState) -> None:
        """Set the state and notify the listeners. The failed state is final."""
        if state is not self.state and self.state is not LeadershipState.FAILED:
            self.state = state
            for listener in self.on_state:
                listener(state)

    def set_disk_full(self, *, is_full: bool) -> None:
        """Record whether commands are rejected for lack of disk space, and notify the listeners when that starts."""
        if is_full is not self.is_disk_full:
            self.is_disk_full = is_full
            for listener in self.on_disk_full if is_full else ():
                listener()

    def set_leader(self, leader: str | None) -> None:
        """Record the current leader, and wake the tasks that wait for a change of leader or state."""
        leadership = (self.state, leader)
        if leadership == self._leadership:
            return
        has_leader_changed = leader != self._leadership[1]
        self._leadership = leadership
        for listener in self.on_leader if has_leader_changed else ():
            listener(leader)
        waiters, self._change_waiters = self._change_waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    def set_applied_index(self, index: int, fail: Callable[[BaseException], None]) -> None:
        """Record the applied index and notify listeners and waiters.

        A listener's error is passed to `fail`, because the node must not continue if a listener's work, such as
        checkpointing, has failed.
        """
        if index == self._applied_index:
            return
        self._applied_index = index
        try:
            for listener in self.on_applied:
                listener(index)
        except Exception as error:  # noqa: BLE001  -- passed to `fail`
            fail(error)
        if self._index_waiters:
            for awaited_index, waiter in self._index_waiters:
                if awaited_index <= index and not waiter.done():
                    waiter.set_result(None)
            self._index_waiters = [pair for pair in self._index_waiters if pair[0] > index]

    async def wait_for_change(self, timeout_seconds: float) -> None:
        """Wait up to `timeout_seconds` for the leader or the state to change."""
        changed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._change_waiters.append(changed)
        await asyncio.wait([changed], timeout=timeout_seconds)
        if not changed.done():
            self._change_waiters.remove(changed)
            changed.cancel()

    async def wait_for_index(self, index: int, timeout_seconds: float) -> None:
        """Wait up to `timeout_seconds` for `index`, which must not be applied yet, to be applied."""
        applied: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        entry = (index, applied)
        self._index_waiters.append(entry)
        await asyncio.wait([applied], timeout=timeout_seconds)
        if not applied.done():
            self._index_waiters.remove(entry)
            applied.cancel()


class NotifyingLog(ABC):
    """Base class of the clustered logs. It lets callers register listeners and wait for changes.

    A subclass reports its changes to `_notifier`.
    """

    def __init__(self) -> None:
        self._notifier = LogNotifier()

    @property
    @abstractmethod
    def applied_index(self) -> int:
        """Return the index of the last entry applied on this node."""

    @property
    def state(self) -> LeadershipState:
        """Return this node's leadership state."""
        return self._notifier.state

    def watch(self, listener: Callable[[LeadershipState], None]) -> None:
        """Call `listener` with the state now and whenever it changes."""
        self._notifier.on_state.append(listener)
        listener(self.state)

    def watch_leader(self, listener: Callable[[str | None], None]) -> None:
        """Call `listener` with the leader's ID, or None if no leader is known, whenever it changes."""
        self._notifier.on_leader.append(listener)

    def after_apply(self, listener: Callable[[int], None]) -> None:
        """Call `listener` with the applied index whenever it advances, for housekeeping."""
        self._notifier.on_applied.append(listener)

    async def wait_for_change(self, timeout_seconds: float) -> None:
        """Wait up to `timeout_seconds` for the leader or this node's state to change."""
        await self._notifier.wait_for_change(timeout_seconds)

    async def wait_until_applied(self, index: int, timeout_seconds: float) -> bool:
        """Wait up to `timeout_seconds` for this node to apply `index`, and return whether it has."""
        if self.applied_index < index:
            await self._notifier.wait_for_index(index, timeout_seconds)
        return self.applied_index >= index
