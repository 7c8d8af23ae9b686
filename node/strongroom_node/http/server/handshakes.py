"""Start TLS handshakes after requests, fairly between clients, and only for clients that are still connected.

A handshake costs several reads, and a client that times out reconnects. Without this queue, handshakes for clients that
have left displace all requests, and so cause further timeouts. See docs/design/requests.md#overload.
"""

import asyncio
import math
import socket
import time
from collections import Counter
from collections.abc import Callable
from typing import Final

from strongroom_node.sdk.concurrency._fair_queue import WAIT_LIMIT_SECONDS_MIN, FairQueue, Ticket

ClientAddress = tuple[str, int]
"""A client's address and port; empty and 0 for a Unix socket."""

QUEUE_NAME: Final = "handshakes"

IDLE_ITERATION_CPU_SECONDS: Final = 0.0001
"""A loop iteration that took less has served no request, so the next handshake may start."""

BUSY_CPU_SECONDS_PER_HANDSHAKE: Final = 0.008
"""A loop that is never idle starts one handshake in this time. A handshake takes 1 to 3 ms of it."""

SHEDDING_SOCKETS_MAX: Final = 16
"""Waiting sockets of a program. Further ones of an overloaded address are closed on arrival, except its first.

Go's client dials for every request while any of its requests lacks a connection. Expiry alone never empties that queue.
"""

SHEDDING_SECONDS: Final = 2.0
"""Shedding starts when a source's socket expires, and ends once none has had a long wait for this time."""

IMPATIENT_TIMEOUTS_MIN: Final = 4
"""Abandoned requests after which a program's ambiguous closes count too. A pool that times out loses dozens at once."""

HANDSHAKES_PER_ITERATION_MAX: Final = 4

SINGLE_HANDSHAKE_SECONDS: Final = 2.0
"""For this time after a waiting program has wasted a socket, the first budget starts one handshake per iteration.

On a slow host, a connection takes more CPU time than the budget charges for it. Each batch would then pay for a full
next one, and the long iterations would delay all other clients.
"""

LIGHT_SOCKETS_MAX: Final = 15
"""A program with no more waiting sockets is light, unless it is being shed. See `_start_light_programs`."""

LIGHT_BURST_MAX: Final = 16
"""Unused handshakes that the light programs' budget retains."""

GROUPS_PER_ADDRESS_MAX: Final = 4
"""Further programs at an address share one group, so a client gains few turns by varying its ClientHello."""

_ADDRESSES_MAX: Final = 16384
_SKIPS_PER_ITERATION: Final = 128
_RECORD_HEADER_BYTES: Final = 5
_TCP_ESTABLISHED: Final = b"\x01"  # the first byte of Linux's `tcp_info`


class HandshakeQueue:
    """Sockets whose ClientHello has arrived. They take turns by client program, and then by address.

    The length of a ClientHello tells most programs apart before any TLS work. A load balancer's check and an operator's
    CLI thus get their turns beside a thousand instances of an application, and also if all share one address.
    """

    def __init__(
        self,
        start_handshake: Callable[[socket.socket, ClientAddress, str], None],
        record_rejection: Callable[[str, str], None],
        monotonic: Callable[[], float] = time.monotonic,
        read_cpu_seconds: Callable[[], float] = time.thread_time,
    ) -> None:
        """Create the queue. `record_rejection` receives its name and the reason, after a socket was closed."""
        self._start_handshake = start_handshake
        self._record_rejection = record_rejection
        self._monotonic = monotonic
        self._read_cpu_seconds = read_cpu_seconds
        self._last_start_cpu_seconds = 0.0
        self._light_spent_until_cpu_seconds = 0.0
        self._last_waste_at = -math.inf
        self._queue: FairQueue[socket.socket] = FairQueue(detects_by_group=True)
        self._waiting: dict[socket.socket, tuple[Ticket[socket.socket], ClientAddress]] = {}
        self._groups_by_address: dict[str, set[str]] = {}
        self._timeouts_by_group: Counter[str] = Counter()
        self._shedding_deadlines: dict[tuple[str, ...], float] = {}  # by source, and by `(group,)`
        self._is_batch_scheduled = False

    def __len__(self) -> int:
        """Return the number of waiting sockets."""
        return len(self._waiting)

    def add(self, client: socket.socket, peer: ClientAddress, first_bytes: bytes) -> None:
        """Queue a socket, whose unread input starts with `first_bytes`."""
        if not self._waiting or len(self._groups_by_address) >= _ADDRESSES_MAX:
            self._groups_by_address.clear()
            self._timeouts_by_group.clear()
        groups = self._groups_by_address.setdefault(peer[0], set())
        group = first_bytes[:_RECORD_HEADER_BYTES].hex()
        if group not in groups and len(groups) >= GROUPS_PER_ADDRESS_MAX:
            group = ""
        groups.add(group)
        now = self._monotonic()
        if (
            self._is_shedding((group, peer[0]), now)
            and self._queue.count_rejectable(group) >= SHEDDING_SOCKETS_MAX
            and self._queue.find_oldest((group, peer[0])) is not None
        ):
            self._reject(client, "full")
            return
        self._waiting[client] = self._queue.add(client, (group, peer[0]), now, is_rejectable=True), peer
        self._schedule_batch()

    def record_abandoned_request(self, address: str, group: str, *, is_ambiguous: bool = False) -> None:
        """Count a request whose client has left as a loss of the waiting handshakes of its program and address.

        Go's client keeps dialing after a timeout, so its waiting sockets show no loss. Its requests have waited as long
        as those sockets when they get a connection, which their timeout then closes, often before they are sent. That
        looks like a half-close or a surplus connection, so it counts only for a program that has also abandoned
        several requests unambiguously.
        """
        if (ticket := self._queue.find_oldest((group, address))) is None:
            return
        self._last_waste_at = self._monotonic()
        if not is_ambiguous:
            self._timeouts_by_group[group] += 1
        elif self._timeouts_by_group[group] < IMPATIENT_TIMEOUTS_MIN:
            return
        self._queue.record_disconnect(ticket, self._monotonic())

    def evict(self) -> None:
        """Close the oldest socket of the largest source. There must be one."""
        self._reject(self._queue.evict(self._monotonic()).item, "full")

    def close(self) -> None:
        """Close all waiting sockets."""
        self._waiting.clear()
        while self._queue:
            self._queue.take().close()

    def _schedule_batch(self) -> None:
        if self._waiting and not self._is_batch_scheduled:
            self._is_batch_scheduled = True
            asyncio.get_running_loop().call_soon(self._start_batch, self._read_cpu_seconds())

    def _start_batch(self, previous_cpu_seconds: float) -> None:
        self._is_batch_scheduled = False
        cpu_seconds = self._read_cpu_seconds()
        was_idle = cpu_seconds - previous_cpu_seconds < IDLE_ITERATION_CPU_SECONDS
        now = self._monotonic()
        self._expire(now)
        due_count = int((cpu_seconds - self._last_start_cpu_seconds) / BUSY_CPU_SECONDS_PER_HANDSHAKE)
        batch_max = 1 if now - self._last_waste_at < SINGLE_HANDSHAKE_SECONDS else HANDSHAKES_PER_ITERATION_MAX
        batch = min(max(due_count, was_idle), batch_max)
        started_count = skipped_count = 0
        while self._waiting and started_count < batch and skipped_count < _SKIPS_PER_ITERATION:
            if self._start_next(now):
                started_count += 1
                self._last_start_cpu_seconds = cpu_seconds
            else:
                skipped_count += 1
        self._start_light_programs(now, cpu_seconds)
        self._schedule_batch()

    def _start_light_programs(self, now: float, cpu_seconds: float) -> None:
        """Start further handshakes from a second budget, which accrues at the same rate as the first.

        Beside a flood, its turns give a program at most half of the first budget. On a slow host, a health check
        then times out behind the other clients of its TLS library.
        """
        cost = BUSY_CPU_SECONDS_PER_HANDSHAKE
        spent_until = max(self._light_spent_until_cpu_seconds, cpu_seconds - LIGHT_BURST_MAX * cost)
        for _ in range(min(int((cpu_seconds - spent_until) / cost), HANDSHAKES_PER_ITERATION_MAX)):
            if (group := self._find_light_group(now)) is None:
                break
            self._start_next(now, group)
            spent_until += cost
        self._light_spent_until_cpu_seconds = spent_until

    def _find_light_group(self, now: float) -> str | None:
        for group in self._queue.list_groups():
            if self._queue.count_rejectable(group) <= LIGHT_SOCKETS_MAX and not self._is_shedding((group,), now):
                return group
        return None

    def _start_next(self, now: float, group: str | None = None) -> bool:
        """Take the next socket of one group, or of any. Return False if its client has left."""
        client = self._queue.take(group)
        ticket, peer = self._waiting.pop(client)
        if not _is_connected(client):
            self._queue.record_disconnect(ticket, now)
            self._reject(client, "disconnected")
            return False
        if self._is_shedding(ticket.source, now) and now - ticket.queued_at >= WAIT_LIMIT_SECONDS_MIN:
            self._extend_shedding(ticket.source, now)
        self._start_handshake(client, peer, ticket.source[0])
        return True

    def _expire(self, now: float) -> None:
        if tickets := self._queue.expire(now):
            self._shedding_deadlines = {key: end for key, end in self._shedding_deadlines.items() if now < end}
        for ticket in tickets:
            self._extend_shedding(ticket.source, now)
            self._reject(ticket.item, "timeout")

    def _extend_shedding(self, source: tuple[str, ...], now: float) -> None:
        self._shedding_deadlines[source] = self._shedding_deadlines[source[:1]] = now + SHEDDING_SECONDS

    def _is_shedding(self, source: tuple[str, ...], now: float) -> bool:
        return now < self._shedding_deadlines.get(source, now)

    def _reject(self, client: socket.socket, reason: str) -> None:
        self._last_waste_at = self._monotonic()
        self._waiting.pop(client, None)
        client.close()
        self._record_rejection(QUEUE_NAME, reason)


def _is_connected(client: socket.socket) -> bool:
    try:
        return client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == _TCP_ESTABLISHED
    except OSError:  # a Unix socket
        return True
