"""The core process's handle for one worker: startup, connection handover and shutdown."""

import asyncio
import socket
import subprocess
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import structlog

from strongroom_cluster.errors import ProposalDiskHung, ProposalQuarantined, ProposalRejected
from strongroom_cluster.forwarding.link import LOCAL_PEER
from strongroom_cluster.forwarding.receiver import ForwardReceiver
from strongroom_cluster.port import OrderedLog
from strongroom_cluster.tls.rejections import RejectionLog
from strongroom_node.core.bootstrap import PRODUCT_VERSION
from strongroom_node.workers.channel import Channel, create_socket_pair
from strongroom_node.workers.handlers import WorkerHandlers
from strongroom_node.workers.messages import (
    DISK_HUNG_GENERATION,
    QUARANTINED_GENERATION,
    READ_INDEX_REQUEST,
    READ_INDEX_REQUEST_TAG,
    READ_INDEX_RESPONSE,
    READ_INDEX_RESPONSE_TAG,
    READY,
    RELEASE_CONNECTIONS,
    RELEASE_CONNECTIONS_TAG,
    SEAL,
    SETTINGS_CHANGED,
    SHUTDOWN,
    SHUTDOWN_TAG,
    STORE_MISMATCH,
)
from strongroom_node.workers.scaling import ProcessLoad

SEAL_TIMEOUT_SECONDS: Final = 1.0
"""Timeout for a worker to discard its keys. A slower worker is killed."""

SHUTDOWN_TIMEOUT_SECONDS: Final = 15.0
"""Timeout for a sealed worker to send its pending responses and exit."""

RETIREMENT_STEPS_MIN: Final = 3
"""How often a retiring worker must be seen without connections. A report may not count the latest ones yet."""

_log = structlog.get_logger("server.workers")


class WorkerProcess:
    """A running worker.

    The worker sends periodic reports to the core process. `missed_reports` counts the report intervals since the latest
    report. `in_flight`, `load` and `connection_count` are from that report.
    """

    def __init__(
        self, memory_descriptor: int, handlers: WorkerHandlers, log: OrderedLog, spool_directory: Path
    ) -> None:
        """Start the worker, which inherits `memory_descriptor`, the shared memory's file descriptor. Raises OSError."""
        self.is_ready = self.has_been_ready = False
        self.spool_directory = spool_directory
        self.is_retiring = False
        self.missed_reports = 0
        self.load = ProcessLoad()
        self.connection_count = 0
        self._steps_without_connections = 0
        self.in_flight: dict[str, Any] = {}
        self.cache_bytes = 0
        self.spool_bytes = 0
        self._handlers = handlers
        self._replicated_log = log
        self._exited = asyncio.Event()
        self._has_sealed = asyncio.Event()
        self._receiver = ForwardReceiver(partial(handlers.handle_message, self), LOCAL_PEER.__eq__, RejectionLog())
        own_socket, worker_socket = create_socket_pair(socket.SOCK_SEQPACKET)
        self._request_socket, worker_request_socket = create_socket_pair(socket.SOCK_STREAM)
        inherited = (worker_socket.fileno(), worker_request_socket.fileno(), memory_descriptor)
        try:
            self._process = subprocess.Popen(  # noqa: S603  -- no argument comes from user input
                (sys.executable, "-P", "-m", "strongroom_node.workers", *map(str, inherited), PRODUCT_VERSION),
                stdin=subprocess.DEVNULL,
                pass_fds=inherited,
            )
        except OSError:
            own_socket.close()
            self._request_socket.close()
            raise
        finally:
            worker_socket.close()
            worker_request_socket.close()
        self._channel = Channel(own_socket, self._handle_message, self._handle_disconnect)

    @property
    def pid(self) -> int:
        """Return the worker's process ID."""
        return self._process.pid

    @property
    def is_serving(self) -> bool:
        """Return whether the worker takes new connections."""
        return self.is_ready and not self.is_retiring

    async def run(self) -> None:
        """Serve the worker's requests until it exits."""
        loop = asyncio.get_running_loop()
        await loop.create_unix_connection(self._receiver.create_link, sock=self._request_socket)
        await self._exited.wait()
        await loop.run_in_executor(None, self._process.wait)
        await self._receiver.close()

    def send_connection(self, message: bytes, client: socket.socket) -> bool:
        """Hand over a connection. Return False if the worker is not ready or its channel is full."""
        return self.is_ready and self._channel.send(message, client)

    def reload_settings(self) -> None:
        """Notify the worker that its settings have changed."""
        self._channel.send(SETTINGS_CHANGED)

    def release_connections(self, count: int) -> None:
        """Tell the worker to make some of its clients reconnect; see `ProcessLoadMeter.release_connections`."""
        self._channel.send(RELEASE_CONNECTIONS.pack(RELEASE_CONNECTIONS_TAG, count))

    def retire(self) -> None:
        """Stop giving the worker connections. Call `continue_retirement` periodically from now on."""
        self.is_retiring = True
        self._steps_without_connections = 0
        self.release_connections(-1)
        _log.info("retiring a worker", pid=self.pid)

    def cancel_retirement(self) -> None:
        """Give a retiring worker connections again."""
        _log.info("worker is needed again", pid=self.pid)
        self.is_retiring = False

    def continue_retirement(self) -> None:
        """Release the worker's connections, and stop it once it has none.

        No connection is cut: an idle one ends at its usual timeout, and a stream lasts as long as its client wants.
        """
        self._steps_without_connections = 0 if self.connection_count else self._steps_without_connections + 1
        if self._steps_without_connections < RETIREMENT_STEPS_MIN:
            self.release_connections(-1)
        else:
            self.stop()

    def stop(self) -> None:
        """Tell the worker to finish its requests and exit while the node keeps running, and kill it if it does not."""
        self.request_shutdown(SHUTDOWN_TIMEOUT_SECONDS, SHUTDOWN_TIMEOUT_SECONDS)
        asyncio.get_running_loop().call_later(3 * SHUTDOWN_TIMEOUT_SECONDS, self.kill)

    def request_shutdown(self, timeout_seconds: float, idle_seconds: float) -> None:
        """Tell the worker to finish its requests and exit; see `Listener.drain`."""
        is_ready, self.is_ready = self.is_ready, False
        if not (is_ready and self._channel.send(SHUTDOWN.pack(SHUTDOWN_TAG, timeout_seconds, idle_seconds))):
            self.kill()

    async def seal(self) -> None:
        """Tell the worker to discard its keys, and kill it unless it confirms in time.

        A worker that confirms may still send its pending responses.
        """
        is_ready, self.is_ready = self.is_ready, False
        if is_ready and self._channel.send(SEAL):
            with suppress(TimeoutError):
                async with asyncio.timeout(SEAL_TIMEOUT_SECONDS):
                    await self._has_sealed.wait()
                    asyncio.get_running_loop().call_later(SHUTDOWN_TIMEOUT_SECONDS, self.kill)
                    return
        self.kill()

    def kill(self) -> None:
        """Kill the worker immediately."""
        self._process.kill()

    def _handle_disconnect(self) -> None:
        """Clean up after the worker has exited or closed its channel."""
        self.is_ready = False
        self.kill()
        self._has_sealed.set()
        self._exited.set()

    def _handle_message(self, message: bytes, attached_socket: socket.socket | None) -> None:
        if attached_socket is not None:
            self._handlers.accept_returned_connection(message, attached_socket)
        elif message[:1] == READ_INDEX_REQUEST_TAG:
            self._receiver.start_task(self._confirm_read_index(READ_INDEX_REQUEST.unpack(message)[1]))
        elif message == READY:
            self.is_ready = self.has_been_ready = True
            _log.info("worker started", pid=self.pid)
        elif message == STORE_MISMATCH:
            self._handlers.report_store_mismatch()
        elif message == SEAL:
            self._has_sealed.set()
        else:
            self._handlers.write_log_message(self, message)

    async def _confirm_read_index(self, number: int) -> None:
        """Confirm a read index for one batch of requests in the worker.

        The response holds the store generation (how often the store was replaced), or is negative on failure.
        """
        try:
            await self._replicated_log.read_index()
            store_generation = self._replicated_log.store_generation
        except ProposalQuarantined:
            store_generation = QUARANTINED_GENERATION
        except ProposalDiskHung:
            store_generation = DISK_HUNG_GENERATION
        except ProposalRejected:
            store_generation = -1
        limit = self._replicated_log.in_flight_limit
        response = READ_INDEX_RESPONSE.pack(
            READ_INDEX_RESPONSE_TAG, number, store_generation, limit.depth, limit.spacing_seconds
        )
        if not self._channel.send(response):
            self.kill()  # a worker that does not read its channel is unusable
