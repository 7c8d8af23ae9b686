"""Make sure that a server that can no longer work exits, even if it has no memory left and its event loop is blocked.

The deadline is a timer of the kernel, and the handler of its signal is libc's `_exit`. It needs no thread, no
allocation and no GIL. The signal's default action would not do: the kernel ignores it for a container's first process.
"""

import ctypes
import signal
import threading
from typing import Final

EXIT_DEADLINE_SECONDS: Final = 30
"""Well above what a handover and the drain of requests take. An exit at any time leaves the files consistent."""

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
