"""A lightweight future for the outcome of a queued write.

An asyncio future would cost two more event loop iterations per write: one to run its callbacks, and one to shield it
from a canceled waiter. A `WriteFuture` runs its callbacks synchronously and cannot be canceled.
"""

import asyncio
from collections.abc import Callable, Generator


class WriteFuture:
    """A future that resolves once, to an index or an error, then runs its callbacks in order and wakes its waiters.

    It can be awaited any number of times. Canceling a waiter affects neither the write nor other waiters.
    """

    __slots__ = ("_callbacks", "_index", "_waiters", "error", "is_settled")

    def __init__(self) -> None:
        self.is_settled = False
        self._index = 0
        self.error: BaseException | None = None
        """The error if the write failed. Only `fail` sets it."""
        self._callbacks: list[Callable[[], object]] = []
        self._waiters: list[asyncio.Future[None]] = []

    def resolve(self, index: int) -> None:
        """Resolve the future: the write is durable and applied on this node at `index`."""
        self._index = index
        self._run_callbacks_and_wake_waiters()

    def fail(self, error: BaseException) -> None:
        """Fail the future. The error type shows whether the write was rejected or its outcome is unknown."""
        self.error = error
        self._run_callbacks_and_wake_waiters()

    def add_done_callback(self, callback: Callable[[], object]) -> None:
        """Run `callback` when the future is settled. The callback must not raise or write."""
        if self.is_settled:
            callback()
        else:
            self._callbacks.append(callback)

    def result(self) -> int:
        """Return the index of a settled future, or raise the error of the write."""
        if not self.is_settled:
            raise asyncio.InvalidStateError("the write has not completed yet")
        if self.error is not None:
            raise self.error
        return self._index

    def __await__(self) -> Generator[object, None, int]:
        """Wait until the future is settled, then return the index or raise the error."""
        if not self.is_settled:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._waiters.append(waiter)
            yield from waiter
        return self.result()

    def _run_callbacks_and_wake_waiters(self) -> None:
        self.is_settled = True
        callbacks, self._callbacks = self._callbacks, []
        for callback in callbacks:
            callback()
        for waiter in self._waiters:
            if not waiter.done():  # otherwise the waiter was canceled
                waiter.set_result(None)
        self._waiters.clear()
