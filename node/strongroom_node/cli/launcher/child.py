"""A child process that behaves as if it had been started directly.

The child stays in this process group, so it shares the terminal and pipelines work. The terminal signals the whole
group; only other signals are forwarded, or the child would get each Ctrl-C twice.
"""

import os
import signal
import sys
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final, NoReturn

from strongroom_node.cli.launcher.program import Program
from strongroom_node.process.tree.control import ProcessTree
from strongroom_node.process.tree.protocol import StartRequest
from strongroom_node.process.tree.windows import WindowsProcessTree

_SI_KERNEL: Final = 0x80
_TERMINATING_NAMES: Final = ("SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGBREAK")
_OTHER_NAMES: Final = ("SIGUSR1", "SIGUSR2", "SIGALRM", "SIGWINCH", "SIGTSTP", "SIGCONT", "SIGABRT", "SIGPWR")
_CHILD_STOPPED_NAME: Final = "SIGVTALRM"
"""Tells the forwarding thread that the child stopped. If another thread suspended the process, a SIGTSTP that was about
to be forwarded would stop the child again after SIGCONT."""


def _find_signals(names: tuple[str, ...]) -> set[int]:
    return {getattr(signal, name) for name in names if hasattr(signal, name)}


def _list_realtime_signals() -> range:
    return range(signal.SIGRTMIN, signal.SIGRTMAX + 1) if hasattr(signal, "SIGRTMIN") else range(0)


class ChildProcess:
    """Runs one program, again after each exit if asked, and forwards this process's signals to it."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._tree: ProcessTree | WindowsProcessTree | None = None
        self._original_mask: set[int] = set()
        self._stop_signal = 0
        self._is_starting = False
        self._deferred_signals: list[int] = []
        self._lock = threading.RLock()  # on Windows, a signal handler may interrupt the thread that holds it

    def capture_signals(self, on_termination: Callable[[int], None]) -> None:
        """Handle signals for the rest of this process's life. Call it before any other thread starts.

        `on_termination` is called, from any thread, for each signal that asks a process to exit.
        """
        terminating_signals = {
            number for number in _find_signals(_TERMINATING_NAMES) if signal.getsignal(number) != signal.SIG_IGN
        }

        def handle_signal(number: int, *, is_from_terminal: bool) -> None:
            if number in terminating_signals:
                on_termination(number)
            self._forward_signal(number, is_from_terminal=is_from_terminal, terminates=number in terminating_signals)

        if sys.platform == "win32":  # the console sends Ctrl-C and Ctrl-Break to the child too
            for number in terminating_signals:
                signal.signal(number, lambda received, _frame: handle_signal(received, is_from_terminal=True))
            return
        signals = _find_signals((*_TERMINATING_NAMES, *_OTHER_NAMES, _CHILD_STOPPED_NAME))
        signals.update(_list_realtime_signals())
        self._original_mask = set(signal.pthread_sigmask(signal.SIG_BLOCK, signals))
        if os.getpid() == 1:  # a container's other orphans become our children; this makes the kernel reap them
            signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        threading.Thread(target=self._receive_signals, args=(signals, handle_signal), daemon=True).start()

    def _receive_signals(self, signals: set[int], handle_signal: Callable[..., None]) -> None:
        is_suspending = False
        while True:
            number, is_from_terminal = _wait_for_signal(signals)
            if number == signal.Signals[_CHILD_STOPPED_NAME]:
                if is_suspending or self._stop_signal == signal.SIGTSTP:
                    _suspend()
                continue
            if number == signal.SIGTSTP and (self._tree is None or self._tree.status is not None):
                _suspend()  # there is no program whose suspension could be awaited
                continue
            if number in {signal.SIGTSTP, signal.SIGCONT}:
                is_suspending = number == signal.SIGTSTP
            handle_signal(number, is_from_terminal=is_from_terminal)

    def _forward_signal(self, number: int, *, is_from_terminal: bool, terminates: bool) -> None:
        """Send a signal now, or defer it until `start` has created the tree.

        A request to exit is deferred whenever there is no program, even from the terminal, which may have missed it.
        """
        with self._lock:
            if self._tree is not None and self._tree.status is None:
                if not is_from_terminal:
                    self._tree.send_signal(number)
            elif terminates or (self._is_starting and not is_from_terminal):
                self._deferred_signals.append(number)

    async def start(self, environment: Mapping[str, str]) -> ProcessTree | WindowsProcessTree:
        """Start the program, and return its tree. Raises CommandFailed."""
        request = StartRequest(self._program.path, self._program.arguments, environment, sorted(self._original_mask))
        self._is_starting = True
        try:
            tree = (
                WindowsProcessTree(request)
                if sys.platform == "win32"
                else ProcessTree(request, inherits_descriptors=True, on_suspend=self._follow_suspension)
            )
            with self._lock:
                self._tree = tree
                self._is_starting = False
                while self._deferred_signals:
                    tree.send_signal(self._deferred_signals.pop(0))
            await tree.wait_for_start()
        except OSError as error:
            raise self._program.build_start_error(error) from error
        return tree

    def _follow_suspension(self, number: int) -> None:
        """Suspend this process too if job control has suspended the program, so that the shell notices."""
        self._stop_signal = number
        os.kill(os.getpid(), signal.Signals[_CHILD_STOPPED_NAME])


def _wait_for_signal(signals: set[int]) -> tuple[int, bool]:
    """Wait for a signal, and return it with whether the terminal sent it to the whole process group."""
    keyboard_signals = {signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP, signal.SIGWINCH}
    if hasattr(signal, "sigwaitinfo"):
        info = signal.sigwaitinfo(signals)
        return info.si_signo, info.si_signo in keyboard_signals and info.si_code == _SI_KERNEL
    number = signal.sigwait(signals)  # macOS does not reveal the sender
    return number, number in keyboard_signals and _is_in_foreground()


def _suspend() -> None:
    """Stop until SIGCONT. The signal is raised while it is blocked, so that a pending one causes no second stop."""
    signal.raise_signal(signal.SIGTSTP)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTSTP})
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTSTP})


def _is_in_foreground() -> bool:
    try:
        with open(os.ctermid(), "rb", buffering=0) as terminal:  # noqa: PTH123 -- pathlib costs 5 ms
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False


def exit_like(status: int) -> NoReturn:
    """Exit with a child's exit code, or die of its signal: a shell ends a loop after Ctrl-C only in that case.

    Threads are not awaited, because one may be blocked in a request.
    """
    sys.stderr.flush()
    if sys.platform == "win32":
        os._exit(128 - status if status < 0 else (status + 2**31) % 2**32 - 2**31)  # a DWORD as a C int
    if status < 0:
        import resource

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # a core dump would contain the secrets
        with suppress(OSError):  # SIGKILL has no handler to reset
            signal.signal(-status, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {-status})
        signal.raise_signal(-status)  # returns in a container's first process
    os._exit(128 - status if status < 0 else status)
