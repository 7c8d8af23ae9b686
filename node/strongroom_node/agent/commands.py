"""Runs the commands of templates whose files changed, one at a time."""

import asyncio
import os
import signal
from collections.abc import Iterable, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase

import structlog

from strongroom_node.agent.config.schema import CommandConfig, CommandEnvironment
from strongroom_node.agent.errors import describe_error
from strongroom_node.agent.process_start import complete_start
from strongroom_node.agent.runtime import Runtime

_log = structlog.get_logger("agent.command")


class CommandRunner:
    """A queue of commands. It holds each command once, so its length is at most the number of templates."""

    def __init__(self, runtime: Runtime, environ: Mapping[str, str]) -> None:
        self._runtime = runtime
        self._environ = environ
        self._queue: dict[CommandConfig, str] = {}
        self._has_work = asyncio.Event()
        self.idle = asyncio.Event()
        """Set while no command is queued or running."""
        self.idle.set()

    def submit(self, command: CommandConfig, destination: str) -> None:
        """Queue a command because `destination` changed. A command that is already running will run again."""
        self._queue.setdefault(command, destination)
        self.idle.clear()
        self._has_work.set()

    async def run(self) -> None:
        """Run queued commands until cancelled. A failure is logged and counted, and the command is not retried."""
        while True:
            await self._has_work.wait()
            await self._runtime.sleep_splay(self._runtime.config.template_config.change_splay)
            while self._queue:
                command = next(iter(self._queue))
                await self._runtime.sleep_splay(command.splay)
                destination = self._queue.pop(command)
                if failure := await self._run_command(command):
                    self._runtime.metrics.increment("command.failure")
                    _log.error("command failed", template=destination, error=failure)
                else:
                    _log.info("command finished", template=destination)
            self._has_work.clear()
            self.idle.set()

    async def _run_command(self, command: CommandConfig) -> str:
        """Run a command, and return the reason for its failure or "". A timeout kills its whole process group."""
        try:
            start = asyncio.create_subprocess_exec(
                *command.command,
                stdin=asyncio.subprocess.DEVNULL,
                env=build_command_environment(command.env, self._environ),
                start_new_session=True,
            )
            process = await complete_start(start)
        except OSError as error:
            return describe_error(error)
        try:
            async with asyncio.timeout(command.timeout or None):
                exit_code = await process.wait()
        except TimeoutError:
            return f"timed out after {command.timeout:g}s"
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
                await process.wait()
        if exit_code < 0:
            return f"killed by signal {-exit_code}"
        return f"exit status {exit_code}" if exit_code else ""


def build_command_environment(config: CommandEnvironment, environ: Mapping[str, str]) -> dict[str, str]:
    """Filter the agent's environment by the allowlist and the denylist, then add the custom variables."""
    inherited = {
        name: value
        for name, value in environ.items()
        if not config.pristine
        and (not config.allowlist or _matches(name, config.allowlist))
        and not _matches(name, config.denylist)
    }
    return inherited | dict(assignment.split("=", 1) for assignment in config.custom)


def _matches(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)
