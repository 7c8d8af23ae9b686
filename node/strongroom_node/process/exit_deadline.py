"""Make sure that a server that can no longer work exits, even if it has no memory left and its event loop is blocked.

The deadline is a timer of the kernel, and the handler of its signal is libc's `_exit`. It needs no thread, no
allocation and no GIL. The signal's default action would not do: the kernel ignores it for a container's first process.
"""

import ctypes
import signal
import threading
from collections.abc import Callable
from typing import Final

from strongroom_storage.library_internals import require_internals

require_internals(threading.Thread, "_started")

EXIT_DEADLINE_SECONDS: Final = 30
"""Well above what a handover and the drain of requests take. An exit at any time leaves the files consistent."""

THREAD_START_CHECKS_MAX: Final = 15
THREAD_START_CHECK_SECONDS: Final = 1.0
"""A thread starts within milliseconds. The wait is counted in steps, so that a pause of the process counts as one."""

_handler_installed: Final = threading.Event()


def install_exit_handler() -> None:
    """Make SIGALRM end the process at once, with the signal's number, 14, as its exit status."""
    libc = ctypes.CDLL(None)
    libc.signal(signal.SIGALRM, libc._exit)  # noqa: SLF001 -- a public function of libc
    _handler_installed.set()


def start_exit_deadline() -> None:
    """End the process after `EXIT_DEADLINE_SECONDS`, or at an earlier deadline. Any thread may call this.

    Without `install_exit_handler`, do nothing: the node is then only a part of another program.
    """
    if _handler_installed.is_set() and (remaining_seconds := signal.alarm(EXIT_DEADLINE_SECONDS)):
        signal.alarm(remaining_seconds)


def limit_thread_starts(on_timeout: Callable[[], object]) -> None:
    """Make `Thread.start` call `on_timeout` and raise RuntimeError if the new thread does not run.

    It would wait forever for a thread that has died of a MemoryError before its first statement. Executors start their
    threads on demand, on the event loop, so this applies to the whole process.
    """
    start = threading.Thread.start

    class StartEvent(threading.Event):
        def wait(self, timeout: float | None = None) -> bool:  # noqa: ARG002 -- `Thread.start` passes none
            for _ in range(THREAD_START_CHECKS_MAX):
                if super().wait(THREAD_START_CHECK_SECONDS):
                    return True
            on_timeout()
            raise RuntimeError("can't start new thread")

    def start_with_timeout(self: threading.Thread) -> None:
        if self.ident is None:  # otherwise `start` rejects the call
            vars(self)["_started"] = StartEvent()
        start(self)

    threading.Thread.start = start_with_timeout  # type: ignore[method-assign]  # executors offer no other hook
