"""The counterpart of `ProcessTree` on Windows, which has neither signals nor the adoption of orphans."""

import asyncio
import os
import subprocess
from collections.abc import Callable
from contextlib import suppress

from strongroom_client.common.clock import Clock
from strongroom_node.process.tree.control import STOP_TIMEOUT_SECONDS
from strongroom_node.process.tree.protocol import StartRequest


class WindowsProcessTree:
    """One run of a program. A descendant whose parent has exited cannot be found."""

    def __init__(self, request: StartRequest) -> None:
        """Start the program. Raises OSError."""
        self.has_survivors = False
        self.ended = asyncio.Event()
        self._process = subprocess.Popen(  # noqa: S603 -- the user's own command line, without a shell
            [request.path, *request.arguments[1:]], env=request.environment, close_fds=False
        )

    @property
    def status(self) -> int | None:
        """The program's exit code, once it has exited."""
        return self._process.returncode

    async def wait_for_start(self) -> int:
        """Return the program's process ID."""
        return self._process.pid

    async def wait_for_exit(self) -> int:
        """Return the program's exit code."""
        status = await asyncio.to_thread(self._process.wait)
        self.ended.set()
        return status

    def send_signal(self, _number: int) -> None:
        """Kill the tree, which is all that a signal can do."""
        self.kill()

    def kill(self) -> None:
        """Kill every process. The open handle keeps the program's ID from being reused."""
        if self._process.poll() is None:
            taskkill = os.environ.get("SYSTEMROOT", r"C:\Windows") + r"\System32\taskkill.exe"
            command = [taskkill, "/F", "/T", "/PID", str(self._process.pid)]
            self.has_survivors = True
            with suppress(OSError, subprocess.SubprocessError):
                subprocess.run(command, capture_output=True, check=True, timeout=STOP_TIMEOUT_SECONDS)  # noqa: S603 -- fixed
                self.has_survivors = False
            self._process.kill()

    async def stop(self, _number: int, _clock: Clock, *, on_timeout: Callable[[], None]) -> None:  # noqa: ARG002 -- as in ProcessTree
        """Kill every process, and wait for the program."""
        await asyncio.to_thread(self.kill)
        await self.wait_for_exit()

    async def release(self) -> None:
        """Leave the descendants of a program that has exited running, which needs no action."""
