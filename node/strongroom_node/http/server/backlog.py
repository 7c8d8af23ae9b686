"""Decide when clients are overloading this process, and how many requests they may then have in flight.

Go's client gives each free connection to its oldest request, whose timeout then closes the connection. Its queue stays
empty only if every request gets a prompt response, so the surplus must be rejected on arrival. A long wait alone proves
nothing, because it may be a batch of patient clients. There is no I/O here, and times are monotonic seconds.
See docs/design/requests.md#rejecting-on-arrival.
"""

import math
from collections import Counter
from collections.abc import Callable, Hashable
from typing import Final, TypeVar

INTERVAL_SECONDS: Final = 1.0
LOSSES_MIN: Final = 8
LOSS_SHARE_MIN: Final = 0.1
"""An interval is overloaded with this many losses, if they are this share of the work that has started."""

RETENTION_SECONDS: Final = 2 * INTERVAL_SECONDS
"""Time without a loss after which the clients count as patient again."""

CLIENT_RETENTION_SECONDS: Final = 10.0
"""The same for one client, while others keep an overload going. It outlasts the wait for a new connection."""

CLIENTS_MAX: Final = 4096
"""Impatient clients that one detector retains, in under 1 MiB. Further ones only wait in the fair queues."""

DETECTORS_MAX: Final = 64
"""Routes or programs with a detector on one listener."""

IN_FLIGHT_INITIAL: Final = 32
"""Enough requests to keep a node busy, and fewer than the usual pool of a client."""

IN_FLIGHT_MIN: Final = 8
IN_FLIGHT_GROWTH: Final = 1.03
"""The limit halves in an interval with timeouts, and otherwise grows by this factor.

It must get below the client's pool of connections, whose size is unknown. It must also rise again, or a slow disk or a
distant active node would keep a load rejected that the node can serve.
"""

USED_SHARE_MIN: Final = 1 / 8
"""A route is idle if its callers use less of the limit on average, and lose no socket in a backlog of handshakes.

Their timeouts are then cancellations, and their surplus is a batch that the node would serve quickly.
"""

DIALING_SECONDS: Final = 0.25
DIALING_WORK_SECONDS: Final = 0.5
"""Callers that have opened a connection that recently may exceed the limit, up to this many seconds of work.

Their pool is still growing, so they queue nothing themselves. Larger batches are cheaper: at five times the capacity,
32 writes in flight got a seventh of the throughput of 256.
"""


class OverloadDetector:
    """The clients of one queue that have timed out, and whether they are overloading it."""

    def __init__(self, now: float) -> None:
        self.clients: dict[Hashable, float] = {}  # with the time of their last loss
        self.is_overloaded = False
        self._last_loss_at = now
        self._start_interval(now)

    def record_timeout(self, client: Hashable, now: float, *, is_ambiguous: bool) -> bool:
        """Record that a client has left before its response, and return whether it counts as impatient.

        An ambiguous disconnect may be a half-close, so it counts only for a client with a recent unambiguous one.
        """
        if client not in self.clients and (is_ambiguous or len(self.clients) >= CLIENTS_MAX):
            return False
        self.record_loss(now, None if is_ambiguous else client)
        self._timeout_count += 1
        return True

    def record_loss(self, now: float, client: Hashable = None) -> None:
        """Record a rejection or a wasted socket. These prolong an overload after its timeouts have stopped."""
        self._end_interval_if_due(now)
        self._loss_count += 1
        self._last_loss_at = now
        if client is not None:
            self.clients[client] = now

    def record_start(self, client: Hashable) -> None:
        """Record that a request or a handshake has started."""
        self._start_count += client in self.clients

    def is_limited(self, client: Hashable, now: float) -> bool:
        """Return whether the limit applies to a client."""
        self._end_interval_if_due(now)
        return self.is_overloaded and client in self.clients

    def is_expired(self, now: float) -> bool:
        """Return whether the detector can be deleted."""
        return now - self._last_loss_at >= RETENTION_SECONDS

    def _end_interval_if_due(self, now: float) -> None:
        if now - self._started_at >= INTERVAL_SECONDS:
            self.is_overloaded = self._judge_interval(now)
            self.clients = {client: at for client, at in self.clients.items() if now - at < CLIENT_RETENTION_SECONDS}
            self._start_interval(now)

    def _judge_interval(self, now: float) -> bool:
        is_lasting = now - self._last_loss_at < INTERVAL_SECONDS / 2  # an interrupted batch loses its requests at once
        return is_lasting and self._loss_count >= max(LOSSES_MIN, LOSS_SHARE_MIN * self._start_count)

    def _start_interval(self, now: float) -> None:
        self._started_at = now
        self._start_count = self._loss_count = self._timeout_count = 0


class Backlog(OverloadDetector):
    """The requests in flight of one route's impatient callers."""

    def __init__(self, now: float) -> None:
        super().__init__(now)
        self.addresses: set[str] = set()
        self._limit = float(IN_FLIGHT_INITIAL)
        self._had_losses = False
        self._dialing_limit = 0.0
        self._dialed_at = -math.inf
        self._in_flight_count = 0
        self._in_flight_by_caller: Counter[Hashable] = Counter()
        self._measured_at = now

    def record_address(self, address: str) -> None:
        """Record the address of an impatient caller. Addresses never expire, so their number is limited."""
        if len(self.addresses) < CLIENTS_MAX:
            self.addresses.add(address)

    def record_lost_socket(self, now: float) -> None:
        """Record a socket that a caller has wasted in a backlog of handshakes."""
        self.record_loss(now)
        self._has_lost_socket = True

    def record_dial(self, caller: Hashable, now: float) -> None:
        """Record the first request on a connection. Its caller stays impatient while it rebuilds its pool."""
        self._dialed_at = self.clients[caller] = now

    def is_surplus(self, caller: Hashable, now: float) -> bool:
        """Return whether a further request of a caller must be rejected. Each may have its share, and at least one."""
        self._measure_use(now)
        if not self.is_limited(caller, now) or self._in_flight_count < self._limit:
            return False
        if now - self._dialed_at < DIALING_SECONDS and self._in_flight_count < self._dialing_limit:
            self._limit = max(self._limit, self._in_flight_count / 2)  # the other half of the pool takes rejections
            return False
        self._has_reached_limit = True
        return self._in_flight_by_caller[caller] * len(self.clients) >= self._limit

    def record_start(self, client: Hashable) -> None:
        """Count a request as in flight."""
        super().record_start(client)
        self._in_flight_count += 1
        self._in_flight_by_caller[client] += 1

    def record_completion(self, caller: Hashable, now: float) -> None:
        """Count the response to a request that was passed to `record_start`."""
        self._measure_use(now)
        self._in_flight_count -= 1
        self._in_flight_by_caller[caller] -= 1
        if not self._in_flight_by_caller[caller]:
            del self._in_flight_by_caller[caller]
        self._completion_count += 1

    def _measure_use(self, now: float) -> None:
        self._used_seconds += (now - self._measured_at) * min(1, self._in_flight_count / self._limit)
        self._measured_at = now

    def _judge_interval(self, now: float) -> bool:
        self._measure_use(now)
        is_idle = self._used_seconds < USED_SHARE_MIN * (now - self._started_at) and not self._has_lost_socket
        has_timeouts = self._timeout_count >= LOSSES_MIN
        self._dialing_limit = 0 if has_timeouts else self._completion_count * DIALING_WORK_SECONDS / INTERVAL_SECONDS
        if not self.is_overloaded:
            self._limit = IN_FLIGHT_INITIAL
            # Without any response, the clients are waiting for a new active node, and not for each other.
            self._had_losses = self._completion_count > 0 and not is_idle and super()._judge_interval(now)
            return self._had_losses
        if not has_timeouts:
            self._limit *= IN_FLIGHT_GROWTH
        elif not self._has_reached_limit:  # the clients have fewer connections, and queue the surplus themselves
            self._limit = max(IN_FLIGHT_MIN, self._limit / 2)
        elif self._limit > IN_FLIGHT_INITIAL:
            self._limit = max(IN_FLIGHT_INITIAL, self._limit / 2)
        # One quiet interval ends nothing: it lies between a full pool's last closed socket and its first rejection.
        had_losses = self._had_losses
        has_only_batches = self._has_reached_limit and is_idle
        self._had_losses = not has_only_batches and super()._judge_interval(now)
        return self._had_losses or had_losses

    def _start_interval(self, now: float) -> None:
        super()._start_interval(now)
        self._completion_count = 0
        self._used_seconds = 0.0  # weighted by the share of the limit that was in flight
        self._has_reached_limit = self._has_lost_socket = False


D = TypeVar("D", bound=OverloadDetector)


class DetectorTable(dict[Hashable, D]):
    """Detectors by route or program. Each exists only from a timeout until the end of its burst."""

    def __init__(self, create_detector: Callable[[float], D]) -> None:
        super().__init__()
        self._create_detector = create_detector

    def record_timeout(self, key: Hashable, client: Hashable, now: float, *, is_ambiguous: bool) -> bool:
        """Record that a client has left before its response, and return whether it counts as impatient."""
        self.expire(now)
        if key not in self and not is_ambiguous and len(self) < DETECTORS_MAX:
            self[key] = self._create_detector(now)
        return key in self and self[key].record_timeout(client, now, is_ambiguous=is_ambiguous)

    def expire(self, now: float) -> None:
        """Delete the detectors whose burst has ended."""
        for key in [key for key, detector in self.items() if detector.is_expired(now)]:
            del self[key]
