"""A supervisor's handle on a program and its descendants."""

import asyncio
import errno
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from strongroom_client.common.clock import Clock, wait_for_event
from strongroom_node.process.tree.protocol import MESSAGE, ReaperCommand, ReaperReport, StartRequest

STOP_TIMEOUT_SECONDS: Final = 30.0
"""The time between the stop signal and SIGKILL, as in Vault's agent."""


class ProcessTree:
    """One run of a program, below a reaper process. Its owner must await `stop` or `release`.

    The program starts in the background, and commands wait for it in the socket, so none is lost. If this process
    dies, the reaper kills the tree.
    """

    def __init__(
        self,
        request: StartRequest,
        *,
        stdout: int | None = None,
        stderr: int | None = None,
        inherits_descriptors: bool = False,
        on_suspend: Callable[[int], None] = lambda _: None,
    ) -> None:
        """Start the reaper. `on_suspend` gets each signal that suspends the program. Raises OSError."""
        self.status: int | None = None
        """The program's exit code or negated signal, once it has exited."""
        self.has_survivors = False
        self.ended = asyncio.Event()
        """Set when no process is supervised any more."""
        self._started = asyncio.Event()
        self._exited = asyncio.Event()
        self._path = request.path
        self._pid = 0
        self._error_number = errno.ECHILD
        self._on_suspend = on_suspend
        self._channel, reaper_end = socket.socketpair()
        original_mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            reaper_end.set_inheritable(True)
            isolation = "-I" if sys.flags.isolated else "-P"  # both import nothing from the working directory
            self._reaper = subprocess.Popen(  # noqa: S603 -- our own module
                [sys.executable, isolation, "-m", "strongroom_node.process.tree.reaper", str(reaper_end.fileno())],
                stdout=stdout,
                stderr=stderr,
                close_fds=not inherits_descriptors,
                pass_fds=() if inherits_descriptors else (reaper_end.fileno(),),
                cwd=os.curdir,  # rules out posix_spawn, whose child ignores two of glibc's signals
            )
        except OSError:
            self._channel.close()
            raise
        finally:
            reaper_end.close()
            signal.pthread_sigmask(signal.SIG_SETMASK, original_mask)
        asyncio.get_running_loop().add_reader(self._channel, self._receive_report)
        self._send_bytes(json.dumps(request).encode() + b"\n")

    async def wait_for_start(self) -> int:
        """Return the program's process ID. Raises OSError if the program cannot be executed."""
        await self._started.wait()
        if not self._pid:
            raise OSError(self._error_number, os.strerror(self._error_number), self._path)
        return self._pid

    async def wait_for_exit(self) -> int:
        """Return the program's exit code or negated signal. Its descendants may still run."""
        while self.status is None:
            await self._exited.wait()
        return self.status

    def send_signal(self, number: int) -> None:
        """Send a signal to the program, if it is running."""
        self._send_bytes(MESSAGE.pack(ReaperCommand.SIGNAL, number))

    def kill(self) -> None:
        """Kill every process, without waiting."""
        self._send_bytes(MESSAGE.pack(ReaperCommand.STOP, signal.SIGKILL))

    async def stop(self, number: int, clock: Clock, *, on_timeout: Callable[[], None]) -> None:
        """Stop every process with a signal, or with SIGKILL after the timeout. A cancellation waits for that too."""
        deadline = clock.monotonic() + STOP_TIMEOUT_SECONDS

        async def wait_or_kill() -> None:
            if not await wait_for_event(clock, self.ended, max(deadline - clock.monotonic(), 0)):
                on_timeout()
                self.kill()
                await self.ended.wait()

        self._send_bytes(MESSAGE.pack(ReaperCommand.STOP, number))
        try:
            await wait_or_kill()
        except asyncio.CancelledError:
            await wait_or_kill()
            raise

    async def release(self) -> None:
        """Leave the descendants of a program that has exited running."""
        self._send_bytes(MESSAGE.pack(ReaperCommand.RELEASE, 0))
        await self.ended.wait()

    def _send_bytes(self, data: bytes) -> None:
        with suppress(OSError):  # the tree has ended
            self._channel.sendall(data)

    def _receive_report(self) -> None:
        message = b""
        with suppress(ConnectionError):
            message = self._channel.recv(MESSAGE.size, socket.MSG_WAITALL)
        if len(message) < MESSAGE.size:
            self._close_channel()
            return
        report, number = MESSAGE.unpack(message)
        if report == ReaperReport.STARTED:
            self._pid = number
            self._started.set()
        elif report == ReaperReport.FAILED:
            self._error_number = number
        elif report == ReaperReport.SUSPENDED:
            self._on_suspend(number)
        elif report == ReaperReport.EXITED:
            self.status = number
            self._exited.set()
        else:
            self.has_survivors = True

    def _close_channel(self) -> None:
        asyncio.get_running_loop().remove_reader(self._channel)
        self._channel.close()
        self._reaper.wait()  # only its exit closes the socket
        if self.status is None:
            self.status = -signal.SIGKILL
        for event in (self._started, self._exited, self.ended):
            event.set()
