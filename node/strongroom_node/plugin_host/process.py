"""One running plugin: its start, its connection, its output and its shutdown."""

import asyncio
import itertools
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, suppress
from contextvars import Context
from pathlib import Path
from typing import Any, Final

import msgspec
import structlog

from strongroom_node.plugin_host import handshake
from strongroom_node.plugin_host.binary import HostSettings, PluginBinary
from strongroom_node.plugin_host.errors import PluginCallRejected, PluginFailed, PluginUnavailable
from strongroom_node.plugin_host.logs import PluginLog
from strongroom_node.plugin_host.messages import Callbacks, ConnInfo, NumberMessage, StdioData, TextMessage
from strongroom_node.plugin_host.rpc import CallbackServer, PluginChannel
from strongroom_node.process.environment import OOM_POLICY_VARIABLE
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.sdk.errors import Internal, RequestError
from strongroom_node.sdk.parsing.protobuf_messages import Empty

START_TIMEOUT_SECONDS: Final = 30.0
HEALTH_TIMEOUT_SECONDS: Final = 5.0
EXIT_TIMEOUT_SECONDS: Final = 1.0
"""The timeout for the plugin's graceful exit, and again for the supervisor's cleanup. Sealing may wait for both."""

CONCURRENT_CALLS_MAX: Final = 512
"""The calls that one process gets at a time. Further calls wait, within their timeout."""

CALLS_MAX: Final = CONCURRENT_CALLS_MAX + 4096
"""The limit including the waiting calls. It bounds the memory that a hanging plugin can hold."""

_HANDSHAKE_BYTES_MAX: Final = 8 << 10
_CHUNK_BYTES: Final = 64 << 10
_SUPERVISOR_SCRIPT: Final = str(Path(__file__).with_name("supervisor.py"))

_log = structlog.get_logger("plugin")


class PluginProcess:
    """A plugin process and its parent, the supervisor process.

    `on_exit` is called once both have exited, and all resources are released.
    """

    def __init__(self, binary: PluginBinary, on_exit: Callable[[PluginProcess], None]) -> None:
        self.binary = binary
        self.is_multiplexed = False
        self.is_running = False
        self.has_crashed = False
        self._on_exit = on_exit
        self._is_stopping = False
        self._exit_reason = "the process was stopped"
        self._credentials = handshake.generate_credentials()
        self._output = PluginLog(binary.name)
        self._tasks = BackgroundTasks()
        self._resources = ExitStack()
        self._channel: PluginChannel | None = None
        self._servers: dict[int, CallbackServer] = {}
        self._service_ids = itertools.count(1)
        # Callback addresses not yet sent to the plugin's gRPC broker; at most one for each plugin instance.
        self._pending_conn_infos: asyncio.Queue[ConnInfo] = asyncio.Queue()
        self._call_count = 0
        self._call_slots = asyncio.Semaphore(CONCURRENT_CALLS_MAX)

    # --- start

    def spawn(self, executable: int, settings: HostSettings) -> None:
        """Start the supervisor, which runs the file descriptor `executable`. Raises PluginUnavailable."""
        try:
            with ExitStack() as resources, ExitStack() as child_ends:
                self._directory = os.path.realpath(tempfile.mkdtemp(prefix="plugin-", dir=settings.tmpdir or None))
                resources.callback(shutil.rmtree, self._directory, ignore_errors=True)
                sockets = []
                child_sockets = []
                for _ in range(3):
                    node_end, child_end = socket.socketpair()
                    node_end.setblocking(False)
                    sockets.append(resources.enter_context(node_end))
                    child_sockets.append(child_ends.enter_context(child_end).fileno())
                self._control_socket, self._stdout, self._stderr = sockets
                arguments = [str(executable), self._directory, os.path.realpath(settings.directory)]
                self._supervisor = subprocess.Popen(  # noqa: S603 -- this interpreter, a number and our own paths
                    [sys.executable, "-I", "-S", _SUPERVISOR_SCRIPT, *arguments],
                    stdin=child_sockets[0],
                    stdout=child_sockets[1],
                    stderr=child_sockets[2],
                    pass_fds=(executable,),
                    env={
                        name: os.environ[name]
                        for name in ("LD_LIBRARY_PATH", OOM_POLICY_VARIABLE)
                        if name in os.environ
                    },
                    start_new_session=True,
                )
                self._resources = resources.pop_all()
        except OSError as error:
            reason = f"cannot create the process or its directory in plugin_tmpdir: {error.strerror}"
            raise PluginUnavailable(self.binary.name, reason) from None
        self._tasks.spawn("stderr", self._relay_output("stderr", self._stderr))
        self._exit_task = asyncio.create_task(self._release_after_exit(), name="plugin exit", context=Context())

    async def connect(self) -> None:
        """Complete the handshake. Raises PluginUnavailable, after which the caller stops the process."""
        name = self.binary.name
        certificate = self._credentials.certificate
        environment = handshake.build_environment(self.binary, os.environ, self._directory, certificate)
        # The environment may hold secrets, so it does not go into the supervisor's command line.
        command = msgspec.json.encode([[self.binary.command, *self.binary.args], environment]) + b"\n"
        self._handshake_line: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._tasks.spawn("stdout", self._read_stdout(command))
        outcomes: list[asyncio.Future[Any]] = [self._handshake_line, self._exit_task]
        try:
            async with asyncio.timeout(START_TIMEOUT_SECONDS):
                await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
                if self._exit_task.done():
                    raise PluginUnavailable(name, f"{self._exit_reason} before its handshake; see the server's log")
                await self._open_channel(
                    handshake.parse_handshake(self._handshake_line.result(), self.binary, environment)
                )
        except TimeoutError:
            raise PluginUnavailable(name, f"the process did not start within {START_TIMEOUT_SECONDS:g} s") from None
        except handshake.HandshakeInvalid as error:
            raise PluginUnavailable(name, str(error)) from None
        except PluginFailed as error:
            raise PluginUnavailable(name, error.reason) from None

    async def _open_channel(self, plugin_handshake: handshake.Handshake) -> None:
        tls = handshake.create_tls_context(self._credentials, plugin_handshake.certificate, is_server=False)
        self._server_tls = handshake.create_tls_context(self._credentials, plugin_handshake.certificate, is_server=True)
        channel = self._channel = PluginChannel(self.binary.name, plugin_handshake.address, tls)
        with suppress(PluginCallRejected):  # an older SDK lacks the method
            method = "/pluginutil.multiplexing.PluginMultiplexing/MultiplexingSupport"
            self.is_multiplexed = bool((await channel.call(method, Empty(), NumberMessage)).value)
        if self._is_stopping or self._exit_task.done():
            raise PluginUnavailable(self.binary.name, self._exit_reason)
        self.is_running = True
        self._tasks.spawn("broker", self._run_broker(channel))
        self._tasks.spawn("stdio", self._relay_stdio(channel))

    # --- output

    async def _read_stdout(self, command: bytes) -> None:
        loop = asyncio.get_running_loop()
        output = b""
        with suppress(OSError):
            await loop.sock_sendall(self._control_socket, command)
            while b"\n" not in output and len(output) < _HANDSHAKE_BYTES_MAX:
                if not (chunk := await loop.sock_recv(self._stdout, _HANDSHAKE_BYTES_MAX)):
                    return
                output += chunk
            self._handshake_line.set_result(output.partition(b"\n")[0])
            await self._relay_output("stdout", self._stdout)

    async def _relay_output(self, stream: str, source: socket.socket) -> None:
        with suppress(OSError):
            while chunk := await asyncio.get_running_loop().sock_recv(source, _CHUNK_BYTES):
                await self._output.relay(stream, chunk)

    async def _relay_stdio(self, channel: PluginChannel) -> None:
        """Relay what the plugin prints after its handshake. The plugin would block if this stream were not read."""
        with suppress(Internal):
            await channel.receive_stream(
                "/plugin.GRPCStdio/StreamStdio",
                StdioData,
                lambda chunk: self._output.relay(f"stream {chunk.channel == 1}", chunk.data),
            )

    # --- calls

    async def call[T](
        self, method: str, message: object, reply_type: type[T], multiplex_id: str, timeout_seconds: float
    ) -> T:
        """Call a method with a timeout. Raises PluginUnavailable, PluginFailed or PluginCallRejected."""
        name = self.binary.name
        if self._channel is None or not self.is_running:
            raise PluginUnavailable(name, f"{self._exit_reason}; retry the request")
        if self._call_count >= CALLS_MAX:
            raise PluginUnavailable(name, f"{CALLS_MAX} calls are already in flight")
        self._call_count += 1
        is_queued = self._call_slots.locked()
        is_sent = False
        try:
            async with asyncio.timeout(timeout_seconds), self._call_slots:
                if not self.is_running:
                    raise PluginUnavailable(name, f"{self._exit_reason}; retry the request")
                is_sent = True
                return await self._channel.call(method, message, reply_type, multiplex_id)
        except TimeoutError:
            self._start_health_check(self._channel)
            raise _build_timeout_error(name, timeout_seconds, is_queued=is_queued, is_sent=is_sent) from None
        except PluginFailed:
            if (health_check := self._start_health_check(self._channel)) is not None:
                await asyncio.wait([health_check])  # so that the next request is not sent to a dead process
            raise
        finally:
            self._call_count -= 1

    def _start_health_check(self, channel: PluginChannel) -> asyncio.Task[None] | None:
        if not self.is_running:
            return None
        if "health" not in self._tasks:
            self._health_check = self._tasks.spawn("health", self._kill_unless_healthy(channel))
        return self._health_check

    async def _kill_unless_healthy(self, channel: PluginChannel) -> None:
        """Kill the process if it fails a health check.

        A slow call alone does not justify killing the process, because other mounts may share it.
        """
        try:
            async with asyncio.timeout(HEALTH_TIMEOUT_SECONDS):
                await channel.call("/grpc.health.v1.Health/Check", TextMessage("plugin"), Empty)
        except TimeoutError, Internal:
            self._kill()

    async def serve_callbacks(self, callbacks: Callbacks) -> int:
        """Serve callbacks on a new socket, and return its gRPC broker service ID. Raises PluginUnavailable."""
        service_id = next(self._service_ids)
        address = f"{self._directory}/{service_id}.sock"
        server = CallbackServer(callbacks)
        try:
            # Use an empty context, because every callback would otherwise inherit the current request's context.
            await asyncio.create_task(server.start(address, self._server_tls), context=Context())
        except OSError as error:
            raise PluginUnavailable(self.binary.name, f"cannot listen for callbacks: {error.strerror}") from None
        if not self.is_running:
            server.close()
            raise PluginUnavailable(self.binary.name, self._exit_reason)
        self._servers[service_id] = server
        self._pending_conn_infos.put_nowait(ConnInfo(service_id, "unix", address))
        return service_id

    def close_callbacks(self, service_id: int) -> None:
        """Stop serving the callbacks with this ID, if they are served."""
        if (server := self._servers.pop(service_id, None)) is not None:
            server.close()
            Path(f"{self._directory}/{service_id}.sock").unlink(missing_ok=True)

    async def _run_broker(self, channel: PluginChannel) -> None:
        async def iter_conn_infos() -> AsyncIterator[ConnInfo]:
            while True:
                yield await self._pending_conn_infos.get()

        with suppress(Internal):
            await channel.send_stream("/plugin.GRPCBroker/StartStream", iter_conn_infos())
        self._kill()  # the plugin accepts only one such stream, so no further mount could be set up

    # --- shutdown

    async def stop(self) -> None:
        """Shut the plugin down, kill it if necessary, and wait until it has exited. Idempotent."""
        was_running = self.is_running
        self.is_running = False
        self._is_stopping |= was_running or self._channel is None  # a process that has failed still counts as crashed
        try:
            if was_running and self._channel is not None:
                with suppress(TimeoutError):
                    async with asyncio.timeout(EXIT_TIMEOUT_SECONDS):
                        with suppress(Internal):  # the plugin closes the connection instead of responding
                            await self._channel.call("/plugin.GRPCController/Shutdown", Empty(), Empty)
                        await asyncio.wait([self._exit_task])
        finally:
            self._kill()
        await asyncio.wait([self._exit_task], timeout=EXIT_TIMEOUT_SECONDS)
        self._kill_group()
        await asyncio.wait([self._exit_task])

    def _kill(self) -> None:
        """Have the supervisor kill the plugin."""
        self.is_running = False
        with suppress(OSError):
            self._control_socket.shutdown(socket.SHUT_WR)

    def _kill_group(self) -> None:
        if self._supervisor.returncode is None:  # until the supervisor is reaped, its PID cannot be reused
            with suppress(ProcessLookupError):
                os.killpg(self._supervisor.pid, signal.SIGKILL)

    async def _release_after_exit(self) -> None:
        loop = asyncio.get_running_loop()
        exit_code = b""
        try:
            with suppress(OSError):
                exit_code = await loop.sock_recv(self._control_socket, 16)
            self.is_running = False
            if not self._is_stopping:
                self.has_crashed = True
                self._exit_reason = _describe_exit(exit_code)
                _log.error("plugin exited", plugin=self.binary.name, reason=self._exit_reason)
            self._kill_group()
            while self._supervisor.poll() is None:  # noqa: ASYNC110 -- takes a millisecond after SIGKILL
                await asyncio.sleep(0.002)
            await self._tasks.stop()
            with suppress(OSError):  # the reason for a crash is in the last lines of stderr
                await self._output.relay("stderr", self._stderr.recv(_CHUNK_BYTES) + b"\n")
        finally:
            self._kill_group()
            for service_id in list(self._servers):
                self.close_callbacks(service_id)
            if self._channel is not None:
                self._channel.close()
            self._resources.close()
            self._on_exit(self)


def _describe_exit(exit_code: bytes) -> str:
    code = int(exit_code or -signal.SIGKILL)
    return f"the process was killed by signal {-code}" if code < 0 else f"the process exited with status {code}"


def _build_timeout_error(name: str, timeout_seconds: float, *, is_queued: bool, is_sent: bool) -> RequestError:
    if not is_queued:
        return PluginFailed(name, f"the process did not respond within {timeout_seconds:g} s")
    timeout = f"the call timed out after {timeout_seconds:g} s"
    wait = f"waiting for one of {CONCURRENT_CALLS_MAX} call slots"
    if is_sent:
        return PluginFailed(name, f"{timeout}, including the time spent {wait}")
    return PluginUnavailable(name, f"{timeout} {wait}, and was not sent; retry the request")
