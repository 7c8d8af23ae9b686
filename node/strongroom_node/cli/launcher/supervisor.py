"""Run a program as a child: needed for leases, `-pass-token`, `-watch`, `-broker` and `-aws`, and on Windows."""

import asyncio
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from itertools import compress
from operator import not_
from typing import Final, NamedTuple, NoReturn

from strongroom_client.auth.methods import token
from strongroom_client.common.clock import wait_for_event
from strongroom_client.errors import ClientError
from strongroom_client.lease_revocation import is_token_invalid
from strongroom_client.session import Session
from strongroom_client.token_renewer import TokenRenewer
from strongroom_client.watcher import Watcher
from strongroom_node.cli.errors import SERVER_ERROR
from strongroom_node.cli.launcher.child import ChildProcess, exit_like
from strongroom_node.cli.launcher.layers import Layer, LayerServices
from strongroom_node.cli.launcher.program import Program
from strongroom_node.cli.launcher.reader import SourceReader
from strongroom_node.cli.launcher.variables import EnvironmentBuilder, Source
from strongroom_node.process.tree.control import STOP_TIMEOUT_SECONDS, ProcessTree
from strongroom_node.process.tree.windows import WindowsProcessTree

INTERRUPT_GRACE_SECONDS: Final = 3.0
"""How long descendants may handle Ctrl-C before they get SIGTERM. A script's background jobs ignore the key."""
READ_TIMEOUT_SECONDS: Final = 10.0
"""How long the exit waits for a read in flight, which may create a lease."""
POLL_INTERVAL_SECONDS: Final = 60.0
"""The interval of `-watch` where the server cannot report changes."""

BrokerServer = Callable[[Session, Callable[[str], None]], AbstractAsyncContextManager[Mapping[str, str | None]]]
"""Takes the session and a function that prints warnings, serves `-broker` or `-aws`, and yields variables."""


class Launch(NamedTuple):
    """A program, its sources, and the means to read them."""

    program: Program
    sources: Sequence[Source]
    reader: SourceReader
    builder: EnvironmentBuilder
    restarts_on_change: bool
    brokers: Sequence[BrokerServer] = ()


def supervise(launch: Launch, session: Session, token_value: str, print_note: Callable[[str], None]) -> NoReturn:
    """Run the program, revoke its leases, and exit as it did. Raises CommandFailed if it cannot be started."""

    async def run() -> NoReturn:
        exit_like(await _Supervisor(launch, session, print_note).run(token_value))

    asyncio.run(run())


class _Supervisor:
    def __init__(self, launch: Launch, session: Session, print_note: Callable[[str], None]) -> None:
        self._launch = launch
        self._session = session
        self._print_note = print_note
        self._warnings: set[str] = set()
        self._child = ChildProcess(launch.program)
        self._changed = asyncio.Event()
        self._terminated = asyncio.Event()
        self._termination_signal = 0
        self._is_token_invalid = False
        self._stopping_tree: ProcessTree | WindowsProcessTree | None = None
        self._watcher: Watcher | None = None
        self._broker_cleanup = AsyncExitStack()
        self._broker_variables: dict[str, str | None] = {}

    async def run(self, token_value: str) -> int:
        """Return the program's exit status, the negated signal that prevented its start, or an error's exit code."""
        loop = asyncio.get_running_loop()

        def handle_termination(number: int) -> None:
            if number == self._termination_signal == signal.SIGINT and (tree := self._stopping_tree) is not None:
                loop.call_soon_threadsafe(tree.kill)  # a second Ctrl-C does not wait for the timeout
            self._termination_signal = number
            with suppress(RuntimeError):  # the loop is closed after a failed start
                loop.call_soon_threadsafe(self._terminated.set)

        self._child.capture_signals(handle_termination)
        tasks = self._start_background_tasks(token_value)
        launch = self._launch
        services = LayerServices(
            launch.reader, launch.builder, self._session, self._watcher, self._warn, self._changed.set
        )
        layers = [Layer(source, services) for source in launch.sources]
        layer_tasks = [asyncio.create_task(self._load(layers))]
        try:
            await _wait_for_task_or_event(layer_tasks[0], self._terminated)
            if self._termination_signal:
                return -self._termination_signal
            layer_tasks[0].result()
            layer_tasks += [asyncio.create_task(layer.keep_current()) for layer in layers]
            return await self._run_program(layers, layer_tasks)
        finally:
            await self._cancel(layer_tasks[1:])
            layer_tasks[0].cancel()
            await asyncio.wait(layer_tasks[:1])  # a broker that is still starting ends its leases itself
            await self._broker_cleanup.aclose()
            await asyncio.gather(*(layer.close(READ_TIMEOUT_SECONDS) for layer in layers))
            await self._cancel(tasks)
            await self._session.close()

    def _start_background_tasks(self, token_value: str) -> list[asyncio.Task[None]]:
        def warn(action: str, error: ClientError) -> None:
            self._warn(f"{'token lookup' if action == 'login' else action} failed: {error}")
            if token_value and is_token_invalid(error):
                self._is_token_invalid = True
                self._changed.set()

        tasks = []
        if token_value:  # without one, an agent adds its own. Leases expire with their token, so it is renewed too.
            renewer = TokenRenewer(self._session, token(token_value), on_error=warn)
            self._session.tokens = _FixedToken(token_value, request_lookup=renewer.request_login)
            tasks.append(asyncio.create_task(renewer.run()))
        if self._launch.restarts_on_change:
            self._watcher = Watcher(self._session, poll_seconds=POLL_INTERVAL_SECONDS, on_error=warn)
            tasks.append(asyncio.create_task(self._watcher.run()))
        return tasks

    async def _load(self, layers: Sequence[Layer]) -> None:
        """Read the KV sources first, so that a mistake in them creates no credentials."""
        is_kv = [self._launch.reader.find_mount(source).is_kv for source in self._launch.sources]
        readings = await asyncio.to_thread(self._launch.reader.read_kv, list(compress(self._launch.sources, is_kv)))
        for layer, reading in zip(compress(layers, is_kv), readings, strict=True):
            await layer.accept(reading)
        for serve_broker in self._launch.brokers:
            broker = serve_broker(self._session, self._warn)
            self._broker_variables |= await self._broker_cleanup.enter_async_context(broker)
        for layer in compress(layers, map(not_, is_kv)):
            await layer.load()

    async def _run_program(self, layers: Sequence[Layer], tasks: list[asyncio.Task[None]]) -> int:
        def build_environment() -> dict[str, str]:
            return self._launch.builder.build([*(layer.variables for layer in layers), self._broker_variables])

        def has_lost_leases() -> bool:
            is_watching = self._launch.restarts_on_change and not self._is_exiting()
            return is_watching and self._is_token_invalid and any(layer.has_lease for layer in layers)

        while True:
            environment = build_environment()
            tree = await self._child.start(environment)
            # Only now is it certain that no program uses the replaced credentials.
            tasks += [
                asyncio.create_task(layer.revoke(lease_ids))
                for layer in layers
                if (lease_ids := layer.list_replaced_leases())
            ]
            exit_task = asyncio.create_task(tree.wait_for_exit())
            while not exit_task.done() and (build_environment() == environment or self._is_exiting()):
                if has_lost_leases():
                    self._print_note(
                        f"Stopping {self._launch.program.arguments[0]}: the token has expired or was revoked, and its "
                        "leases with it. Log in again, or run a service with the agent, which logs in by itself."
                    )
                    await self._stop_tree(tree)
                    await exit_task
                    return SERVER_ERROR
                self._changed.clear()
                await _wait_for_task_or_event(exit_task, self._changed)
            if exit_task.done():
                await self._end_descendants(tree, exit_task.result())
                return exit_task.result()
            self._termination_signal = 0  # a program that survived a signal, such as SIGHUP, still restarts
            self._warnings.clear()
            self._print_note(f"A secret changed; restarting {self._launch.program.arguments[0]}")
            await self._stop_tree(tree)
            status = await exit_task
            if self._termination_signal:
                return status

    def _is_exiting(self) -> bool:
        """Return whether the program was told to exit, so that a restart would undo the request."""
        return self._termination_signal == signal.SIGTERM

    async def _end_descendants(self, tree: ProcessTree | WindowsProcessTree, status: int) -> None:
        """Stop what the program left behind, unless it completed without `-watch`: it may have started a daemon."""
        if self._termination_signal == signal.SIGINT:
            await self._stop_tree(tree, INTERRUPT_GRACE_SECONDS)
        elif self._termination_signal or self._launch.restarts_on_change or status < 0:
            await self._stop_tree(tree)
        else:
            await tree.release()

    async def _stop_tree(self, tree: ProcessTree | WindowsProcessTree, grace_seconds: float = 0) -> None:
        processes = f"processes of {self._launch.program.arguments[0]}"
        timeout_warning = f"Killing the {processes} that did not stop within {STOP_TIMEOUT_SECONDS:g} seconds"
        self._stopping_tree = tree
        await wait_for_event(self._session.clock, tree.ended, grace_seconds)
        await tree.stop(signal.SIGTERM, self._session.clock, on_timeout=lambda: self._warn(timeout_warning))
        self._stopping_tree = None
        if tree.has_survivors:
            self._warn(f"Some {processes} could not be killed, and still have the secrets")

    async def _cancel(self, tasks: Sequence[asyncio.Task[None]]) -> None:
        for task in tasks:
            task.cancel()
        for result in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(result, Exception):
                self._warn(f"A background task had failed: {type(result).__name__}")

    def _warn(self, message: str) -> None:
        """Print each warning once, because retries would flood the program's output."""
        if message not in self._warnings:
            self._warnings.add(message)
            self._print_note(f"WARNING! {message}")


class _FixedToken:
    """A token source without logins. A failed lookup or renewal must not keep the token from revoking its leases."""

    def __init__(self, value: str, *, request_lookup: Callable[[], None]) -> None:
        self._value = value
        self._request_lookup = request_lookup

    async def get_token(self) -> str:
        return self._value

    async def check_token(self, token: str) -> bool:  # noqa: ARG002 -- TokenSource's signature
        self._request_lookup()  # otherwise a revocation is noticed only at the token's next renewal
        return True

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:  # noqa: ARG002
        return lambda: None


async def _wait_for_task_or_event(task: asyncio.Task[int] | asyncio.Task[None], event: asyncio.Event) -> None:
    event_task = asyncio.create_task(event.wait())
    await asyncio.wait([task, event_task], return_when=asyncio.FIRST_COMPLETED)
    event_task.cancel()
