"""Read index queues: one heartbeat round confirms leadership for all reads that arrived before it. No I/O.

A read at index i is linearizable if i was the leader's commit index when the request arrived, a majority responded to a
round sent later, and the reader has applied i (Raft dissertation §6.4).
"""

import itertools
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

# Called once with the read index, or with None if none is available.
ReadCallback = Callable[[int | None], None]


@dataclass(slots=True)
class _PendingRead:
    callback: ReadCallback
    deadline: float
    index: int = 0
    round: int = 0  # 0: not sent yet


@dataclass(slots=True)
class LeaderReads:
    """The reads pending on the leader, in order of arrival."""

    _queue: deque[_PendingRead] = field(default_factory=deque)
    _unsent: int = 0

    @property
    def needs_round(self) -> bool:
        """Return whether any read is waiting for a round to be sent."""
        return self._unsent > 0

    @property
    def is_round_in_flight(self) -> bool:
        """Return whether a round is in flight for some read. Reads that arrive meanwhile share the next round."""
        return len(self._queue) > self._unsent

    def add(self, callback: ReadCallback, deadline: float) -> None:
        """Queue a read."""
        self._queue.append(_PendingRead(callback, deadline))
        self._unsent += 1

    def assign_round(self, commit_index: int, number: int) -> None:
        """Assign round `number`, which is about to be sent, and `commit_index` to the reads that have no round."""
        for waiting in itertools.islice(self._queue, len(self._queue) - self._unsent, None):
            waiting.index = commit_index
            waiting.round = number
        self._unsent = 0

    def complete_ready(self, answered_round: int, applied_index: int) -> None:
        """Complete the reads whose index is applied and whose round a majority has acknowledged."""
        queue = self._queue
        while queue and 0 < queue[0].round <= answered_round and queue[0].index <= applied_index:
            waiting = queue.popleft()
            waiting.callback(waiting.index)

    def expire(self, now: float) -> None:
        """Fail the reads that are past their deadline."""
        while self._queue and self._queue[0].deadline <= now:
            waiting = self._queue.popleft()
            if waiting.round == 0:
                self._unsent -= 1
            waiting.callback(None)

    def fail_all(self) -> None:
        """Fail all reads, for example because this node lost leadership."""
        queue, self._queue = self._queue, deque()
        self._unsent = 0
        for waiting in queue:
            waiting.callback(None)


@dataclass(slots=True)
class FollowerReads:
    """The reads pending on a follower. One request to the leader at a time covers all reads queued before it.

    `_number` starts at a random value, so that a response from before a restart cannot match a new request.
    """

    _number: int
    _waiting: list[_PendingRead] = field(default_factory=list)
    _in_flight: list[_PendingRead] = field(default_factory=list)
    _confirmed: list[_PendingRead] = field(default_factory=list)
    _request_deadline: float = 0.0

    @property
    def is_idle(self) -> bool:
        """Return whether no read is pending."""
        return not (self._waiting or self._in_flight or self._confirmed)

    def add(self, callback: ReadCallback, deadline: float) -> None:
        """Queue a read."""
        self._waiting.append(_PendingRead(callback, deadline))

    def next_request_number(self, now: float, timeout_seconds: float) -> int:
        """Return the number of a request to send now, or 0 if none is due. Retry after `timeout_seconds`."""
        if self._in_flight and now >= self._request_deadline:
            self._waiting = self._in_flight + self._waiting
            self._in_flight = []
        if self._in_flight or not self._waiting:
            return 0
        self._in_flight, self._waiting = self._waiting, []
        self._number += 1
        self._request_deadline = now + timeout_seconds
        return self._number

    def schedule_retry(self) -> None:
        """Make the in-flight request due for a retry: the leader changed, and the old one may never respond."""
        self._request_deadline = 0.0

    def on_read_reply(self, number: int, index: int) -> None:
        """Record the leader's response, ignoring stale ones. An index of 0 is a failure and is retried later."""
        if number == self._number and index:
            sent_reads, self._in_flight = self._in_flight, []
            for waiting in sent_reads:
                waiting.index = index
                self._confirmed.append(waiting)

    def complete_ready(self, applied_index: int) -> None:
        """Complete the reads whose index is applied."""
        if self._confirmed:
            ready = [waiting for waiting in self._confirmed if waiting.index <= applied_index]
            self._confirmed = [waiting for waiting in self._confirmed if waiting.index > applied_index]
            for waiting in ready:
                waiting.callback(waiting.index)

    def expire(self, now: float) -> None:
        """Fail the reads that are past their deadline."""
        if self.is_idle:
            return
        late: list[_PendingRead] = []
        for queue in (self._waiting, self._in_flight, self._confirmed):
            if any(waiting.deadline <= now for waiting in queue):
                late += [waiting for waiting in queue if waiting.deadline <= now]
                queue[:] = [waiting for waiting in queue if waiting.deadline > now]
        for waiting in late:
            waiting.callback(None)

    def fail_all(self) -> None:
        """Fail all reads."""
        late = self._waiting + self._in_flight + self._confirmed
        self._waiting, self._in_flight, self._confirmed = [], [], []
        for waiting in late:
            waiting.callback(None)
