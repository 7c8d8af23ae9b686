"""Daemon threads for calls that may never return, such as those to a name server, a network file system or an HSM.

Unlike an executor's threads, they cannot keep the process from exiting, and no call waits behind one that hangs.
They are reused, because `Thread.start` blocks its caller until the new thread runs.
"""

import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from queue import SimpleQueue
from typing import Final

IDLE_THREADS_MAX: Final = 8
"""Enough to resolve the names of all peers at once. The further threads of a burst end with their calls."""

_Inbox = SimpleQueue[Callable[[], None] | None]


class DaemonPool:
    """Starts a thread only if all others are busy. The caller limits its calls. The threads end with the pool."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._idle_inboxes: list[_Inbox] = []
        weakref.finalize(self, _stop_threads, self._idle_inboxes)

    def submit[T](self, work: Callable[[], T]) -> Future[T]:
        """Start `work` at once; its future cannot be cancelled. Raises RuntimeError if no thread can start."""
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()
        try:
            inbox = self._idle_inboxes.pop()
        except IndexError:
            inbox = SimpleQueue()
            threading.Thread(target=_run_jobs, args=(inbox,), name=self._name, daemon=True).start()
        inbox.put(partial(self._run_work, work, future, inbox))
        return future

    def _run_work[T](self, work: Callable[[], T], future: Future[T], inbox: _Inbox) -> None:
        try:
            try:
                result = work()
            finally:  # before the future resolves, so that the caller's next call finds this thread
                if len(self._idle_inboxes) < IDLE_THREADS_MAX:
                    self._idle_inboxes.append(inbox)
                else:
                    inbox.put(None)
        except Exception as error:  # noqa: BLE001 -- the caller raises it
            future.set_exception(error)
        else:
            future.set_result(result)


def _run_jobs(inbox: _Inbox) -> None:
    while (job := inbox.get()) is not None:
        job()
        del job  # an idle thread must retain neither its pool nor a result, which may be a key


def _stop_threads(inboxes: list[_Inbox]) -> None:
    for inbox in inboxes:
        inbox.put(None)
