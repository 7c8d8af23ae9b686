"""The lifecycle of a worker process: startup from inherited file descriptors, serving and shutdown."""

import asyncio
import os
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import structlog
from msgspec import msgpack

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.forwarding.sender import InsideSender
from strongroom_cluster.mirror import Mirror
from strongroom_node.core.background import Background
from strongroom_node.http.server.acceptor import Peer
from strongroom_node.http.server.listener import Listener
from strongroom_node.http.server.tls import TLSInvalid
from strongroom_node.server import hardening, tuning
from strongroom_node.workers.channel import Channel
from strongroom_node.workers.log import SentLog
from strongroom_node.workers.messages import (
    ERA,
    LEAVE,
    NEWS,
    ORDERS,
    QUESTION,
    READY,
    REPORT,
    REPORT_SECONDS,
    ROOT_KEY,
    SEAL,
    SETTINGS,
    Orders,
    Settings,
    connection,
    listener_of,
    read_connection,
)
from strongroom_node.workers.pipeline import Inner, InnerResponder, Tally, make_inner
from strongroom_node.workers.read_index import Questions
from strongroom_node.workers.shared_memory import Board
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import RootKeyInvalid, StorageError

ASK_SECONDS_MAX: Final = 10.0
"""Timeout for control requests to the core process."""

LOOK_SECONDS: Final = 0.25
"""Interval for refreshing the store view, even when idle: the core process cannot free pages that a worker still sees.
"""

SEALED_SECONDS: Final = 5.0
"""Drain timeout for a sealed worker to send its pending responses."""

_log = structlog.get_logger("server.workers")


class Service:
    """The main object of a worker process."""

    def __init__(self, own: socket.socket, requests: socket.socket, board: Board) -> None:
        """Initialize the worker. `own` is the channel's socket, and `requests` is the socket for forwarding."""
        self._sender = InsideSender(requests)
        self._channel = Channel(own, self._handle_message, self._exit_as_orphan)
        self._questions = Questions(partial(self._channel.send, QUESTION))
        self._log = SentLog(self._channel.send)
        self._tally = Tally()
        self._board = board
        self._mirror: Mirror | None = None
        self._inner: Inner | None = None
        self._listeners: list[Listener] = []
        self._background = Background()
        self._leaves: asyncio.Future[tuple[float, float]] = asyncio.get_running_loop().create_future()

    async def run(self) -> None:
        """Serve until told to exit. Any earlier failure is logged and stops the worker."""
        self._log.install()
        self._log.watch(asyncio.get_running_loop())
        try:
            if await self._open():
                await self._serve()
        except Exception:  # noqa: BLE001  -- the core process starts a replacement
            _log.exception("worker failed")

    async def _open(self) -> bool:
        """Fetch the orders and open the store. Return False if the node has been sealed again.

        Afterward, only the barrier holds keys.
        """
        answer = await self._sender.forward("", "", ORDERS, b"", ASK_SECONDS_MAX)
        if answer.header:
            return False
        orders = msgpack.decode(answer.payload, type=Orders)
        if orders.locks_memory:
            self._lock_memory(Path(orders.store))
        mirror = Mirror(Path(orders.store), self._questions.ask, lambda: self._board.standing)
        mirror.log.on_applied.append(partial(self._follow_keys, mirror.barrier.keys.refresh))
        mirror.log.on_replaced.append(partial(self._follow_keys, mirror.barrier.replaced))
        await mirror.start()
        mirror.barrier.unseal(orders.root_key)
        self._mirror = mirror
        self._inner = inner = make_inner(mirror, orders.core, self._sender, self._tally, self._board.buckets)
        for number, told in enumerate(orders.settings.listeners):
            responder = InnerResponder(inner, listener_of(told), number, partial(self._return_connection, number))
            listener = Listener(responder)
            listener.start_without_socket()
            self._listeners.append(listener)
        self._log.verbosity = orders.settings.verbosity
        return True

    async def _serve(self) -> None:
        self._background.start("look", self._look)
        self._background.start("report", self._report_periodically)
        tuning.settle()
        self._channel.send(READY)
        seconds, idle_seconds = await self._leaves
        await asyncio.gather(*(listener.drain(seconds, idle_seconds) for listener in self._listeners))
        if self._inner is not None:
            await self._inner.parts.router.close()
        await self._send_report()

    def _lock_memory(self, store: Path) -> None:
        try:
            hardening.lock_memory()
        except hardening.MemoryLockRefused as error:
            _log.warning("memory is not locked, keys may be swapped out", reason=str(error))
        else:
            self._background.start("unlock", partial(hardening.keep_files_unlocked, store))

    # --- background tasks

    async def _look(self) -> None:
        while self._mirror is not None:
            self._mirror.log.look()
            trim_seconds = self._mirror.backend.trim()
            if self._mirror.barrier.keys.is_behind:
                await self._fetch_root_key(self._mirror.barrier)
            await asyncio.sleep(min(LOOK_SECONDS, trim_seconds))

    async def _fetch_root_key(self, barrier: Barrier) -> None:
        """Fetch the next root key. Until it arrives, the core process serves the data encrypted under it."""
        try:
            answer = await self._sender.forward("", "", ROOT_KEY, b"", ASK_SECONDS_MAX)
            if not answer.header:
                barrier.keys.inherit(answer.payload)
        except (ClusterError, StorageError) as error:
            _log.debug("no root key", error=type(error).__name__)

    def _follow_keys(self, take_up: Callable[[], None]) -> None:
        """Load rotated or replaced keys. A storage error seals the worker, which can no longer serve."""
        try:
            take_up()
        except RootKeyInvalid:
            return
        except StorageError as error:
            _log.warning("worker cannot follow a change of keys", reason=str(error))
            self._seal()

    async def _report_periodically(self) -> None:
        while True:
            await asyncio.sleep(REPORT_SECONDS)
            await self._send_report()

    async def _send_report(self) -> None:
        in_flight = {} if self._inner is None else self._inner.traffic.in_flight()
        try:
            await self._sender.forward("", "", REPORT, msgpack.encode(self._tally.report(in_flight)), ASK_SECONDS_MAX)
        except ClusterError as error:
            _log.debug("no report", error=type(error).__name__)

    async def _reload_settings(self) -> None:
        """Fetch and apply the current settings. Certificates are always reloaded."""
        answer = await self._sender.forward("", "", SETTINGS, b"", ASK_SECONDS_MAX)
        settings = msgpack.decode(answer.payload, type=Settings)
        self._log.verbosity = settings.verbosity
        for listener, told in zip(self._listeners, settings.listeners, strict=True):
            listener.apply_settings(listener_of(told))
            try:
                listener.reload_certificates()
            except TLSInvalid as error:
                _log.error("certificate was not reloaded", listener=listener.settings.label, reason=str(error))

    # --- messages from the core process

    def _handle_message(self, message: bytes, client: socket.socket | None) -> None:
        if client is not None:
            number, peer = read_connection(message)
            self._listeners[number].adopt_connection(client, peer)
        elif message == NEWS:
            self._background.start("settings", self._reload_settings)
        elif message == SEAL:
            self._seal()
            self._channel.send(SEAL)
        elif message[:1] == b"a":
            self._questions.answered(ERA.unpack(message)[1])
        elif message[:1] == b"l":
            self._request_exit(*LEAVE.unpack(message)[1:])

    def _seal(self) -> None:
        if self._mirror is not None:
            self._mirror.barrier.seal()
        self._request_exit(SEALED_SECONDS, 0.0)

    def _request_exit(self, seconds: float, idle_seconds: float) -> None:
        if not self._leaves.done():
            self._leaves.set_result((seconds, idle_seconds))

    def _return_connection(self, listener: int, client: socket.socket, peer: Peer) -> bool:
        return self._channel.send(connection(listener, peer), client)

    def _exit_as_orphan(self) -> None:
        """Exit immediately: a worker must not serve requests without the core process."""
        os._exit(1)
