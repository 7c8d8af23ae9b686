"""Read index queues: one heartbeat round confirms leadership for all reads that arrived before it. No I/O.

A read at index i is linearizable if i was the leader's commit index when the request arrived, a majority responded to a
round sent later, and the reader has applied i (Raft dissertation §6.4).
"""

import itertools
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from strongroom_cluster.network.pipelining import RoundTripMeter

# Called once with the read index, or with None if none is available.
ReadCallback = Callable[[int | None], None]


@dataclass(slots=True)
class _PendingRead:
    callback: ReadCallback
    deadline: float
    index: int = 0
    round: int = 0  # on a follower, the number of its first request; 0: not sent yet


@dataclass(slots=True)
class LeaderReads:
    """The reads pending on the leader, in order of arrival."""

    _queue: deque[_PendingRead] = field(default_factory=deque)
    _unsent: int = 0  # number of reads at the end of the queue that have no round yet

    @property
    def is_idle(self) -> bool:
        """Return whether no read is pending."""
        return not self._queue

    @property
    def needs_round(self) -> bool:
        """Return whether any read is waiting for a round to be sent."""
        return self._unsent > 0

    @property
    def oldest_round(self) -> int:
        """Return the earliest round that is in flight for some read, or 0 if there is none."""
        return self._queue[0].round if self._queue else 0

    def add(self, callback: ReadCallback, deadline: float) -> None:
        """Queue a read."""
        self._queue.append(_PendingRead(callback, deadline))
        self._unsent += 1

    def assign_round(self, commit_index: int, number: int) -> None:
        """Assign round `number`, which is about to be sent, and `commit_index` to the reads that have no round."""
        for read in itertools.islice(self._queue, len(self._queue) - self._unsent, None):
            read.index = commit_index
            read.round = number
        self._unsent = 0

    def complete_ready_reads(self, acked_round: int, applied_index: int) -> None:
        """Complete the reads whose index is applied and whose round a majority has acknowledged."""
        queue = self._queue
        while queue and 0 < queue[0].round <= acked_round and queue[0].index <= applied_index:
            read = queue.popleft()
            read.callback(read.index)

    def expire(self, now: float) -> None:
        """Fail the reads that are past their deadline."""
        while self._queue and self._queue[0].deadline <= now:
            read = self._queue.popleft()
            if read.round == 0:
                self._unsent -= 1
            read.callback(None)

    def fail_all(self) -> None:
        """Fail all reads, for example because this node lost leadership."""
        if not self._queue:
            return
        queue, self._queue = self._queue, deque()
        self._unsent = 0
        for read in queue:
            read.callback(None)


@dataclass(slots=True)
class FollowerReads:
    """The reads pending on a follower. A request to the leader covers all reads queued before it.

    `_request_number` starts at a random value, so that a response from before a restart matches no new request.
    """

    _request_number: int
    meter: RoundTripMeter
    _unsent: list[_PendingRead] = field(default_factory=list)
    _in_flight: list[_PendingRead] = field(default_factory=list)
    _confirmed: list[_PendingRead] = field(default_factory=list)
    _requested_at: float = 0.0
    _request_deadline: float = 0.0

    @property
    def is_idle(self) -> bool:
        """Return whether no read is pending."""
        return not (self._unsent or self._in_flight or self._confirmed)

    def add(self, callback: ReadCallback, deadline: float) -> None:
        """Queue a read."""
        self._unsent.append(_PendingRead(callback, deadline))

    def start_request_if_due(self, now: float, timeout_seconds: float) -> int:
        """Start a request, to be retried after `timeout_seconds`, and return its number. Return 0 if none is due."""
        if not (self._is_another_request_due(now) if self._in_flight else self._unsent):
            return 0
        self._request_number += 1
        for read in self._unsent:
            read.round = self._request_number
        self._in_flight += self._unsent
        self._unsent = []
        self._requested_at = now
        self._request_deadline = now + timeout_seconds
        if now >= self.meter.next_sample_at:
            self.meter.start_sample(self._request_number, now)
        return self._request_number

    def _is_another_request_due(self, now: float) -> bool:
        if now >= self._request_deadline:
            return True
        in_flight_count = self._request_number - self._in_flight[0].round + 1
        return bool(self._unsent) and self.meter.limit.allows_another(in_flight_count, now - self._requested_at)

    def schedule_retry(self) -> None:
        """Make the in-flight request due for a retry: the leader changed, and the old one may never respond."""
        self._request_deadline = 0.0

    def on_read_reply(self, number: int, index: int) -> None:
        """Record the leader's response. An index of 0 is a failure and is retried later.

        A response covers exactly the reads that arrived before its request, however many requests have followed.
        """
        if number <= self._request_number and index:
            sent_reads = [read for read in self._in_flight if read.round <= number]
            self._in_flight = [read for read in self._in_flight if read.round > number]
            for read in sent_reads:
                read.index = index
                self._confirmed.append(read)

    def complete_ready_reads(self, applied_index: int) -> None:
        """Complete the reads whose index is applied."""
        if self._confirmed:
            ready = [read for read in self._confirmed if read.index <= applied_index]
            self._confirmed = [read for read in self._confirmed if read.index > applied_index]
            for read in ready:
                read.callback(read.index)

    def expire(self, now: float) -> None:
        """Fail the reads that are past their deadline."""
        if self.is_idle:
            return
        failed_reads: list[_PendingRead] = []
        for queue in (self._unsent, self._in_flight, self._confirmed):
            if any(read.deadline <= now for read in queue):
                failed_reads += [read for read in queue if read.deadline <= now]
                queue[:] = [read for read in queue if read.deadline > now]
        for read in failed_reads:
            read.callback(None)

    def fail_all(self) -> None:
        """Fail all reads."""
        if self.is_idle:
            return
        failed_reads = self._unsent + self._in_flight + self._confirmed
        self._unsent, self._in_flight, self._confirmed = [], [], []
        for read in failed_reads:
            read.callback(None)
