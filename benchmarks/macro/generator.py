"""A cheap HTTP/1.1 load generator: keep-alive connections on one epoll, prebuilt requests, and unparsed responses.

It runs in its own process, so that its CPU time is not counted for the server. It reads one JSON job from standard
input, prints "measuring" when the window starts, and prints one JSON result when it ends.

In a closed loop, a connection sends its next request as soon as it has a response. In an open loop (the job has a
`rate`), requests are scheduled at a constant rate. Latency counts from the scheduled time, which avoids coordinated
omission.
"""

import gc
import itertools
import json
import select
import socket
import ssl
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

HEADER_END = b"\r\n\r\n"
LAST_CHUNK = b"\r\n0\r\n\r\n"
READ_BYTES = 1 << 16  # the buffer is allocated for each read, so a large one costs more than most responses
DRAIN_SECONDS_MAX = 30.0
PAUSE_SECONDS = 0.01
PASS_PLACEHOLDER = "<the pass>"
"""A placeholder for the number of passes that a connection has completed, used as the check-and-set version."""


@dataclass(slots=True)
class Tally:
    """The latencies of all connections, from the scheduled time to the response, and the counts of non-2xx responses."""

    latencies: list[float] = field(default_factory=list)
    bad: dict[str, int] = field(default_factory=dict)

    def record(self, seconds: float, response: bytes) -> None:
        self.latencies.append(seconds)
        if response[9:10] != b"2":
            status = response[9:12].decode("latin-1") or "closed"
            self.bad[status] = self.bad.get(status, 0) + 1

    def summarize(self, seconds: float) -> dict:
        """Return the result of a measurement that took `seconds`."""
        latency_us = compute_percentiles(self.latencies)
        return {"requests": len(self.latencies), "seconds": seconds, "bad": self.bad, "latency_us": latency_us}


class PlainChannel:
    """A connection without TLS."""

    def __init__(self, connection: socket.socket) -> None:
        self.send = connection.sendall
        self._connection = connection

    def receive(self) -> bytes | None:
        """Return the received bytes, or empty bytes at EOF."""
        return self._connection.recv(READ_BYTES)


class TLSChannel:
    """TLS over a socket that is read only when it is readable, so that no call blocks."""

    def __init__(self, connection: socket.socket, context: ssl.SSLContext) -> None:
        self._connection = connection
        self._in, self._out = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._in, self._out)
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                connection.sendall(self._out.read())
                self._in.write(connection.recv(READ_BYTES))
            else:
                connection.sendall(self._out.read())
                return

    def send(self, data: bytes) -> None:
        self._tls.write(data)
        self._connection.sendall(self._out.read())

    def receive(self) -> bytes | None:
        """Return the received bytes, None for an incomplete TLS record, or empty bytes at EOF."""
        data = self._connection.recv(READ_BYTES)
        if not data:
            return data
        self._in.write(data)
        chunks = []
        try:
            while chunk := self._tls.read(READ_BYTES):
                chunks.append(chunk)
        except ssl.SSLWantReadError:
            pass
        return b"".join(chunks) or None


@dataclass(slots=True, eq=False)
class Caller:
    """A connection and its remaining requests."""

    connection: socket.socket
    channel: PlainChannel | TLSChannel
    requests: Iterator[bytes]
    address: tuple[str, int]
    buffer: bytes = b""
    since: float = 0.0


class Callers:
    """All connections, on one epoll. With `reconnects`, each connection carries one request and is then replaced."""

    def __init__(self, context: ssl.SSLContext | None = None, *, reconnects: bool = False) -> None:
        self._reconnects = reconnects
        self.idle: list[Caller] = []
        self._context = context
        self._epoll = select.epoll()
        self._by_descriptor: dict[int, Caller] = {}

    def __bool__(self) -> bool:
        return bool(self._by_descriptor)

    def add(self, host: str, port: int, requests: Iterator[bytes]) -> None:
        connection = socket.create_connection((host, port), DRAIN_SECONDS_MAX)
        connection.settimeout(None)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        channel = TLSChannel(connection, self._context) if self._context else PlainChannel(connection)
        caller = self._by_descriptor[connection.fileno()] = Caller(connection, channel, requests, (host, port))
        self._epoll.register(connection, select.EPOLLIN)
        self.idle.append(caller)

    def send_next(self, caller: Caller, since: float) -> None:
        """Send the connection's next request, which was scheduled at `since`. Close the connection if it has none."""
        request = next(caller.requests, None)
        if request is None:
            self.close(caller)
            return
        if self._reconnects and caller.since:
            self.close(caller)
            self.add(*caller.address, caller.requests)
            caller = self.idle.pop()
        caller.since = since
        caller.channel.send(request)

    def poll_responses(self, seconds: float, *, exactly: bool = False) -> Iterator[tuple[Caller, bytes]]:
        """Yield the connections with a complete response, waiting up to `seconds`. An empty response means EOF."""
        if exactly:  # epoll's timeout has millisecond resolution, far more than a response takes
            select.select([self._epoll], [], [], max(seconds, 0.0))
            seconds = 0.0
        for number, _ in self._epoll.poll(max(seconds, 0.0)):
            caller = self._by_descriptor[number]
            try:
                data = caller.channel.receive()
            except ConnectionError, ssl.SSLError:
                data = b""
            if data is None:
                continue
            if not data:
                self.close(caller)
                yield caller, b""
                continue
            response = caller.buffer + data if caller.buffer else data
            if is_complete_response(response):
                caller.buffer = b""
                yield caller, response
            else:
                caller.buffer = response

    def close(self, caller: Caller) -> None:
        self._by_descriptor.pop(caller.connection.fileno(), None)
        if caller in self.idle:
            self.idle.remove(caller)
        caller.connection.close()

    def stop(self) -> None:
        """Send no more requests, so that each connection closes after its current response."""
        for caller in self._by_descriptor.values():
            caller.requests = iter(())


def is_complete_response(response: bytes) -> bool:
    """Return whether the buffer holds a complete response. There is no pipelining, so it holds at most one."""
    end = response.find(HEADER_END)
    if end < 0:
        return False
    head = response[:end].lower()
    at = head.find(b"content-length: ")
    if at >= 0:
        return len(response) - end - 4 >= int(head[at + 16 :].split(b"\r\n", 1)[0])
    if b"transfer-encoding: chunked" in head:
        return response.endswith(LAST_CHUNK)
    return response[9:12] in {b"204", b"304"}


# --- loops -------------------------------------------------------------------------------------------


def run_closed(callers: Callers, seconds: float, tally: Tally) -> None:
    """Run a closed loop for `seconds`, and at least until the first response."""
    clock = time.perf_counter
    until = clock() + seconds
    while callers.idle:
        callers.send_next(callers.idle.pop(), clock())
    while callers and ((left := until - clock()) > 0 or (not tally.latencies and left > -DRAIN_SECONDS_MAX)):
        for caller, response in callers.poll_responses(max(left, PAUSE_SECONDS)):
            now = clock()
            tally.record(now - caller.since, response)
            if response:
                callers.send_next(caller, now)


def run_open(callers: Callers, rate: float, count: int, tally: Tally) -> None:
    """Send `count` requests at a constant rate on any idle connection, and return after the last response.

    The wait for an idle connection counts as latency. Requests without a response are counted as "late".
    """
    clock = time.perf_counter
    start, sent, done = clock(), 0, 0
    end = start + count / rate + DRAIN_SECONDS_MAX
    while done < count and callers and clock() < end:
        while callers.idle and sent < count and (due := start + sent / rate) <= clock():
            # round robin, because servers close connections that never send a request
            callers.send_next(callers.idle.pop(0), due)
            sent += 1
        next_moment = start + sent / rate if callers.idle and sent < count else end
        for caller, response in callers.poll_responses(next_moment - clock(), exactly=True):
            tally.record(clock() - caller.since, response)
            done += 1
            if response:
                callers.idle.append(caller)
    if done < count:
        tally.bad["late"] = count - done


def send_all(
    host: str, port: int, requests: Iterator[bytes], connections: int, context: ssl.SSLContext | None = None
) -> Tally:
    """Send every request once over `connections` connections, and return the tally."""
    callers, tally = Callers(context), Tally()
    for _ in range(connections):
        callers.add(host, port, requests)
    while callers:
        run_closed(callers, DRAIN_SECONDS_MAX, tally)
    return tally


# --- a job -------------------------------------------------------------------------------------------


def select_requests(requests: Sequence[bytes], number: int, connections: int) -> Sequence[bytes]:
    """Return one connection's share of the requests. Shares overlap only if there are too few requests."""
    start, end = (len(requests) * position // connections for position in (number, number + 1))
    return requests[start:end] or [requests[start]]


def cycle_requests(requests: Sequence[bytes]) -> Iterator[bytes]:
    """Repeat the requests endlessly, replacing the placeholder with the number of the pass."""
    placeholder = json.dumps(PASS_PLACEHOLDER).encode()
    has_placeholder = any(placeholder in request for request in requests)
    for pass_number in itertools.count():
        if has_placeholder:
            yield from (request.replace(placeholder, b"%*d" % (len(placeholder), pass_number)) for request in requests)
        else:
            yield from requests


def compute_percentiles(seconds: list[float]) -> dict[str, float]:
    """Return the p50, p99 and p99.9 in microseconds."""
    times = sorted(seconds) or [0.0]
    last = len(times) - 1
    shares = {"p50": 0.5, "p99": 0.99, "p999": 0.999}
    return {name: round(times[min(last, int(share * len(times)))] * 1e6) for name, share in shares.items()}


def create_tls_context(curve: str = "") -> ssl.SSLContext:
    """Create a client context that verifies nothing. With `curve`, it offers only that key exchange group."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if curve:
        context.set_ecdh_curve(curve)
    return context


def run(job: dict, report: Callable[[str], None]) -> None:
    """Run a job with the fields that `rounds.measure` sends."""
    context = create_tls_context(job["curve"]) if job["tls"] else None
    callers, tally = Callers(context, reconnects=job["reconnects"]), Tally()
    requests = [request.encode() for request in job["requests"]]
    for number in range(job["connections"]):
        host, port = job["targets"][number % len(job["targets"])]
        callers.add(host, port, cycle_requests(select_requests(requests, number, job["connections"])))
    gc.disable()
    rate, seconds, warm_seconds = job["rate"], job["seconds"], job["warm_seconds"]
    if rate:
        run_open(callers, rate, max(1, int(rate * warm_seconds)), Tally())
    else:
        warm_tally = Tally()
        run_closed(callers, warm_seconds, warm_tally)
        while callers and 0 < len(warm_tally.latencies) < job["warm_requests"]:
            run_closed(callers, warm_seconds, warm_tally)
    report("measuring")
    start, cpu_start = time.perf_counter(), time.process_time()
    if rate:
        run_open(callers, rate, max(1, int(rate * seconds)), tally)
    else:
        run_closed(callers, seconds, tally)
    result = tally.summarize(time.perf_counter() - start) | {"own_cpu_seconds": time.process_time() - cpu_start}
    report(json.dumps(result))
    callers.stop()
    run_closed(callers, DRAIN_SECONDS_MAX, Tally())


if __name__ == "__main__":
    run(json.load(sys.stdin), lambda text: print(text, flush=True))
