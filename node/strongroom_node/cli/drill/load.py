"""The client load of a failover drill: sends reads and writes, and measures what clients would notice."""

import itertools
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final, NamedTuple

from strongroom_client.errors import APIError, ClientError
from strongroom_client.sync_client import SyncClient

REQUEST_INTERVAL_SECONDS: Final = 0.05
"""One read and one write start in each interval, whether or not earlier ones have returned.

Clients that waited for each response would all end up stuck on the node that has stopped responding. The drill
would then measure their timeout instead of the failover time.
"""

REQUEST_TIMEOUT_SECONDS: Final = 10.0
"""The timeout of each request: twice as long as a node holds a request while it waits for a leader."""

THREADS_MAX: Final = 2 * round(REQUEST_TIMEOUT_SECONDS / REQUEST_INTERVAL_SECONDS)
VERIFY_THREADS: Final = 8
VERIFY_TIMEOUT_SECONDS: Final = 30.0
"""The time limit for reading the writes back: half of the time that the server keeps the mount after a drill."""

NO_RESPONSE: Final = "no response"


class RequestSample(NamedTuple):
    """One finished request. `failure` is empty on success, and otherwise the HTTP status code or NO_RESPONSE."""

    end_time: float
    failure: str = ""
    duration_seconds: float = 0.0


class OperationStats(NamedTuple):
    """The result for one operation. `failures` counts failed requests by cause.

    A request is outside the longest gap if it was never in flight during it.
    """

    requests: int
    failures: dict[str, int]
    longest_gap_seconds: float
    requests_outside_gap: int
    failures_outside_gap: int


class WriteVerification(NamedTuple):
    """The keys of acknowledged writes that are missing or wrong, and those that could not be read at all."""

    lost: list[str]
    unverified: list[str]


def summarize_samples(samples: Sequence[RequestSample], start_time: float, end_time: float) -> OperationStats:
    """Count the requests, and find the longest time without a success between `start_time` and `end_time`."""
    successes = sorted(sample.end_time for sample in samples if not sample.failure and sample.end_time <= end_time)
    gap_start, gap_end = max(itertools.pairwise([start_time, *successes, end_time]), key=lambda gap: gap[1] - gap[0])
    outside = [
        each for each in samples if each.end_time <= gap_start or each.end_time - each.duration_seconds >= gap_end
    ]
    failures = Counter(sample.failure for sample in samples if sample.failure)
    return OperationStats(
        requests=len(samples),
        failures=dict(sorted(failures.items())),
        longest_gap_seconds=round(gap_end - gap_start, 3),
        requests_outside_gap=len(outside),
        failures_outside_gap=sum(bool(sample.failure) for sample in outside),
    )


class LoadGenerator:
    """A load generator that writes new keys and reads the latest acknowledged one. It uses its clients round-robin."""

    def __init__(self, clients: Sequence[SyncClient], mount: str) -> None:
        self.reads: list[RequestSample] = []
        self.writes: list[RequestSample] = []
        self.acknowledged: list[tuple[str, str]] = []
        self.stale_reads: list[str] = []
        self.start_time = self.end_time = 0.0
        self._clients = clients
        self._mount = mount

    @contextmanager
    def run(self) -> Iterator[None]:
        """Generate load during the block, then wait for the requests in flight."""
        stop_event = threading.Event()
        with ThreadPoolExecutor(THREADS_MAX + 1) as pool:
            self.start_time = time.monotonic()
            scheduler = pool.submit(self._schedule_requests, pool, stop_event)
            try:
                yield
            finally:
                self.end_time = time.monotonic()
                stop_event.set()
                scheduler.result()

    def has_recovered(self, since: float) -> bool:
        """Check whether both a read and a write have succeeded after `since`."""
        return all(
            any(not sample.failure and sample.end_time > since for sample in samples)
            for samples in (self.reads, self.writes)
        )

    def verify(self, show_progress: Callable[[int, int], None]) -> WriteVerification:
        """Read every acknowledged write back. `show_progress` receives the finished and the total count."""
        deadline = time.monotonic() + VERIFY_TIMEOUT_SECONDS
        result = WriteVerification([], [])
        with ThreadPoolExecutor(VERIFY_THREADS) as pool:
            values = pool.map(lambda write: self._read_with_retries(write[0], deadline), self.acknowledged)
            for count, ((key, expected), value) in enumerate(zip(self.acknowledged, values, strict=True), 1):
                if value != expected:
                    (result.unverified if value is None else result.lost).append(key)
                show_progress(count, len(self.acknowledged))
        return result

    def _schedule_requests(self, pool: ThreadPoolExecutor, stop_event: threading.Event) -> None:
        for number, client in enumerate(itertools.cycle(self._clients)):
            pool.submit(self._write, client, f"key-{number}")
            if self.acknowledged:
                pool.submit(self._read, client)
            if stop_event.wait(REQUEST_INTERVAL_SECONDS):
                return

    def _write(self, client: SyncClient, key: str) -> None:
        value = secrets.token_hex(8)
        with _record_sample(self.writes):
            client.call("PUT", self._mount + key, {"value": value})
            self.acknowledged.append((key, value))

    def _read(self, client: SyncClient) -> None:
        key, expected = self.acknowledged[-1]
        with _record_sample(self.reads):
            if self._read_value(client, key) != expected:
                self.stale_reads.append(key)

    def _read_value(self, client: SyncClient, key: str) -> str:
        """Read the value of a key; empty if the key does not exist. Raises ClientError."""
        try:
            return str(client.call("GET", self._mount + key).data().get("value", ""))
        except APIError as error:
            if error.status != 404 or error.errors:  # a 404 for a removed mount or from a proxy is not a lost write
                raise
            return ""

    def _read_with_retries(self, key: str, deadline: float) -> str | None:
        clients = itertools.cycle(self._clients)
        while time.monotonic() < deadline:
            try:
                return self._read_value(next(clients), key)
            except ClientError as error:
                if isinstance(error, APIError) and error.status in {403, 404}:
                    break
                time.sleep(REQUEST_INTERVAL_SECONDS)
        return None


@contextmanager
def _record_sample(samples: list[RequestSample]) -> Iterator[None]:
    failure = ""
    start_time = time.monotonic()
    try:
        yield
    except ClientError as error:
        failure = str(error.status) if isinstance(error, APIError) else NO_RESPONSE
    end_time = time.monotonic()
    samples.append(RequestSample(end_time, failure, end_time - start_time))
