"""The child process of `exec`, which gets the `env_template` outputs as environment variables."""

import asyncio
import os
import shutil
import signal
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from typing import Final

import structlog

from strongroom_node.agent.config.schema import ExecConfig, Wait
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.process_start import complete_start
from strongroom_node.agent.runtime import Runtime
from strongroom_node.agent.schedule import Burst, extend_burst

FORWARDED_SIGNALS: Final = (signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH)
RESTART_DEBOUNCE: Final = Wait(2.0, 30.0)
"""The debounce of a restart: 2 s without a change, as in Vault, but at most 30 s if the secrets keep changing."""
STOP_TIMEOUT_SECONDS: Final = 30.0
KILLED_EXIT_CODE: Final = 255

_log = structlog.get_logger("agent.exec")


class Supervisor:
    """Starts the child once every variable is rendered, and restarts it when one changes."""

    def __init__(self, runtime: Runtime, config: ExecConfig, environ: Mapping[str, str]) -> None:
        self._runtime = runtime
        self._config = config
        self._environ = environ
        self._variables: Mapping[str, str] = {}
        self._burst: Burst | None = None  # the series of variable changes that is being debounced
        self._wake = asyncio.Event()
        self._child: asyncio.subprocess.Process | None = None
        self._runs_in_shell = False
        self._deferred_signals: list[int] | None = None
        """A list during a start, when the child may already run but its process ID is not known yet."""

    def update(self, variables: Mapping[str, str]) -> None:
        """Set the values of all variables."""
        if variables != self._variables:
            self._variables = variables
            self._burst = extend_burst(self._burst, self._runtime.clock.monotonic())
            self._wake.set()

    def forward_signal(self, signal_number: int) -> None:
        """Send a signal to the current child, if there is one. For a shell, signal its whole process group."""
        if self._deferred_signals is not None:
            self._deferred_signals.append(signal_number)
        elif self._child is not None and self._child.returncode is None:
            with suppress(ProcessLookupError):
                (os.killpg if self._runs_in_shell else os.kill)(self._child.pid, signal_number)

    async def run(self) -> int:
        """Run the child until it exits, and return its exit code. Cancellation stops the child. Raises AgentFailed."""
        await self._wake.wait()
        while True:
            variables, self._burst = self._variables, None
            child = await self._start_child(variables)
            exit_task = asyncio.create_task(child.wait())
            exit_task.add_done_callback(lambda _: self._wake.set())
            try:
                await self._wait_for_restart(child, variables)
                if child.returncode is not None:
                    code = child.returncode if child.returncode >= 0 else KILLED_EXIT_CODE
                    _log.info("child process exited", code=code)
                    return code
                _log.info("restarting the child process because a secret changed")
                self._runtime.metrics.increment("exec.restart")
            finally:
                await self._stop_child(exit_task)

    async def _start_child(self, variables: Mapping[str, str]) -> asyncio.subprocess.Process:
        command = self._config.command
        self._runs_in_shell = len(command) == 1 and len(command[0].split()) > 1 and shutil.which(command[0]) is None
        if self._runs_in_shell:
            command = ("sh", "-c", _build_traps(self._config.restart_stop_signal) + command[0])
        deferred_signals = self._deferred_signals = []
        try:
            with ExitStack() as files:
                start = asyncio.create_subprocess_exec(
                    *command,
                    process_group=0 if self._runs_in_shell else None,
                    env={**self._environ, **variables},
                    stdout=_open_output(self._config.child_process_stdout, files),
                    stderr=_open_output(self._config.child_process_stderr, files),
                )
                child = self._child = await complete_start(start)
        except OSError as error:
            raise AgentFailed(f"cannot start the child process: {describe_error(error)}") from None
        finally:
            self._deferred_signals = None
        for signal_number in deferred_signals:
            self.forward_signal(signal_number)
        _log.info("child process started", pid=child.pid)
        return child

    async def _wait_for_restart(self, child: asyncio.subprocess.Process, variables: Mapping[str, str]) -> None:
        """Return when the child has exited, or when its variables are out of date and a restart is due."""
        splay = self._runtime.config.template_config.change_splay * self._runtime.clock.random()
        while child.returncode is None:
            self._wake.clear()
            if self._variables == variables or self._config.restart_on_secret_changes == "never":
                self._burst = None
            deadline = None if self._burst is None else self._burst.compute_deadline(RESTART_DEBOUNCE) + splay
            if deadline is not None and deadline <= self._runtime.clock.monotonic():
                return
            await self._runtime.wait_until(self._wake, deadline)

    async def _stop_child(self, exit_task: asyncio.Task[int]) -> None:
        """Send the stop signal, then SIGKILL after the timeout. A cancellation waits for the child's exit."""
        deadline = self._runtime.clock.monotonic() + STOP_TIMEOUT_SECONDS
        self.forward_signal(self._config.restart_stop_signal)
        try:
            await self._wait_or_kill(exit_task, deadline)
        except asyncio.CancelledError:
            await self._wait_or_kill(exit_task, deadline)
            raise

    async def _wait_or_kill(self, exit_task: asyncio.Task[int], deadline: float) -> None:
        while not exit_task.done() and self._runtime.clock.monotonic() < deadline:
            self._wake.clear()
            await self._runtime.wait_until(self._wake, deadline)
        if not exit_task.done():
            _log.warning("killing the child process, which did not stop in time", seconds=STOP_TIMEOUT_SECONDS)
            self.forward_signal(signal.SIGKILL)
        await asyncio.shield(exit_task)


def _build_traps(stop_signal: signal.Signals) -> str:
    """Return the commands that make a shell survive forwarded signals, and exit only after its program.

    Otherwise SIGUSR1 would kill the shell, and a restart would not wait for the old program.
    """
    traps = f"trap : {' '.join(str(number.value) for number in FORWARDED_SIGNALS)}; "
    return traps if stop_signal in (signal.SIGKILL, signal.SIGSTOP) else f"{traps}trap exit {stop_signal.value}; "


def _open_output(path: str, files: ExitStack) -> int | None:
    if not path:
        return None
    descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)
    files.callback(os.close, descriptor)
    return descriptor
