"""A cheap HTTP/1.1 load generator: keep-alive connections over one epoll, requests built beforehand, answers only framed and counted.

Run as a process of its own, so that its CPU time is not the server's. Reads one JSON job from standard input, prints "measuring" when
the window begins and one JSON result when it ends.

Closed loop: a connection asks again as soon as it is answered. Open loop (the job has a `rate`): requests fall due at a constant rate
whatever the server does, and a latency counts from that moment, so that what callers would have waited is not left out.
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
READ_BYTES = 1 << 16  # a large buffer costs more than most answers, for it is allocated each time
END_SECONDS_MAX = 30.0
PAUSE_SECONDS = 0.01
TURN = "<the turn>"
"""This JSON string stands in a request for how often its connection has been through its requests, as a number: the version to check and set."""


@dataclass(slots=True)
class Tally:
    """What all connections counted together: seconds from when a request was due to its answer, and answers that were not 2xx."""

    latencies: list[float] = field(default_factory=list)
    bad: dict[str, int] = field(default_factory=dict)

    def note(self, seconds: float, answer: bytes) -> None:
        self.latencies.append(seconds)
        if answer[9:10] != b"2":
            status = answer[9:12].decode("latin-1") or "closed"
            self.bad[status] = self.bad.get(status, 0) + 1


class Plain:
    """Bytes as they are."""

    def __init__(self, connection: socket.socket) -> None:
        self.send = connection.sendall
        self._connection = connection

    def receive(self) -> bytes | None:
        """What has come; empty at the end."""
        return self._connection.recv(READ_BYTES)


class Encrypted:
    """TLS over a socket that is read only when something has come, so that neither side of it ever waits."""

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
        """What has come, None if that was no whole record yet; empty at the end."""
        data = self._connection.recv(READ_BYTES)
        if not data:
            return data
        self._in.write(data)
        parts = []
        try:
            while part := self._tls.read(READ_BYTES):
                parts.append(part)
        except ssl.SSLWantReadError:
            pass
        return b"".join(parts) or None


@dataclass(slots=True, eq=False)
class Caller:
    """One connection, and the requests it has still to send."""

    connection: socket.socket
    channel: Plain | Encrypted
    requests: Iterator[bytes]
    buffer: bytes = b""
    since: float = 0.0


class Callers:
    """All connections, on one epoll."""

    def __init__(self, context: ssl.SSLContext | None = None) -> None:
        self.idle: list[Caller] = []
        self._context = context
        self._epoll = select.epoll()
        self._of: dict[int, Caller] = {}

    def __bool__(self) -> bool:
        return bool(self._of)

    def add(self, host: str, port: int, requests: Iterator[bytes]) -> None:
        connection = socket.create_connection((host, port), END_SECONDS_MAX)
        connection.settimeout(None)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        channel = Encrypted(connection, self._context) if self._context else Plain(connection)
        caller = self._of[connection.fileno()] = Caller(connection, channel, requests)
        self._epoll.register(connection, select.EPOLLIN)
        self.idle.append(caller)

    def request(self, caller: Caller, since: float) -> None:
        """Send the connection's next request, which fell due at that moment. Without another one it is closed."""
        request = next(caller.requests, None)
        if request is None:
            self.close(caller)
            return
        caller.since = since
        caller.channel.send(request)

    def answered(self, seconds: float, *, exactly: bool = False) -> Iterator[tuple[Caller, bytes]]:
        """Connections whose answer is complete, waiting at most so long for one; the answer is empty if the server hung up."""
        if exactly:  # epoll's own timeout has milliseconds only, far more than an answer takes
            select.select([self._epoll], [], [], max(seconds, 0.0))
            seconds = 0.0
        for number, _ in self._epoll.poll(max(seconds, 0.0)):
            caller = self._of[number]
            try:
                data = caller.channel.receive()
            except (ConnectionError, ssl.SSLError):
                data = b""
            if data is None:
                continue
            if not data:
                self.close(caller)
                yield caller, b""
                continue
            answer = caller.buffer + data if caller.buffer else data
            if is_whole(answer):
                caller.buffer = b""
                yield caller, answer
            else:
                caller.buffer = answer

    def close(self, caller: Caller) -> None:
        self._of.pop(caller.connection.fileno(), None)
        if caller in self.idle:
            self.idle.remove(caller)
        caller.connection.close()

    def stop(self) -> None:
        """Send nothing more: a connection that is answered is closed."""
        for caller in self._of.values():
            caller.requests = iter(())


def is_whole(answer: bytes) -> bool:
    """Whether the buffer holds one complete answer (the only one: there is no pipelining)."""
    end = answer.find(HEADER_END)
    if end < 0:
        return False
    head = answer[:end].lower()
    at = head.find(b"content-length: ")
    if at >= 0:
        return len(answer) - end - 4 >= int(head[at + 16 :].split(b"\r\n", 1)[0])
    if b"transfer-encoding: chunked" in head:
        return answer.endswith(LAST_CHUNK)
    return answer[9:12] in {b"204", b"304"}


# --- loops -------------------------------------------------------------------------------------------


def run_closed(callers: Callers, seconds: float, tally: Tally) -> None:
    """Every connection asks again as soon as it is answered, for so long, and until there was an answer at all."""
    clock = time.perf_counter
    until = clock() + seconds
    while callers.idle:
        callers.request(callers.idle.pop(), clock())
    while callers and ((left := until - clock()) > 0 or (not tally.latencies and left > -END_SECONDS_MAX)):
        for caller, answer in callers.answered(max(left, PAUSE_SECONDS)):
            now = clock()
            tally.note(now - caller.since, answer)
            if answer:
                callers.request(caller, now)


def run_open(callers: Callers, rate: float, count: int, tally: Tally) -> None:
    """So many requests, due at a constant rate, each on any connection that is free. Returns when the last is answered.

    One that finds no connection free waits for it, and that counts. The tally has as "late" what was never answered.
    """
    clock = time.perf_counter
    start, sent, done = clock(), 0, 0
    end = start + count / rate + END_SECONDS_MAX
    while done < count and callers and clock() < end:
        while callers.idle and sent < count and (due := start + sent / rate) <= clock():
            callers.request(callers.idle.pop(0), due)  # each in turn: servers hang up on who is silent from the start
            sent += 1
        next_moment = start + sent / rate if callers.idle and sent < count else end
        for caller, answer in callers.answered(next_moment - clock(), exactly=True):
            tally.note(clock() - caller.since, answer)
            done += 1
            if answer:
                callers.idle.append(caller)
    if done < count:
        tally.bad["late"] = count - done


def send_all(host: str, port: int, requests: Iterator[bytes], connections: int) -> Tally:
    """Send every request once, over so many connections; the tally of what was answered."""
    callers, tally = Callers(), Tally()
    for _ in range(connections):
        callers.add(host, port, requests)
    while callers:
        run_closed(callers, END_SECONDS_MAX, tally)
    return tally


# --- a job -------------------------------------------------------------------------------------------


def share_of(requests: Sequence[bytes], number: int, connections: int) -> Sequence[bytes]:
    """The requests of one connection of several. No two have the same one, unless there are too few."""
    start, end = (len(requests) * place // connections for place in (number, number + 1))
    return requests[start:end] or [requests[start]]


def turns(requests: Sequence[bytes]) -> Iterator[bytes]:
    """The same requests again and again, with the number of the turn where one has a place for it."""
    mark = json.dumps(TURN).encode()
    has_mark = any(mark in request for request in requests)
    for turn in itertools.count():
        if has_mark:
            yield from (request.replace(mark, b"%*d" % (len(mark), turn)) for request in requests)
        else:
            yield from requests


def percentiles(seconds: list[float]) -> dict[str, float]:
    """Microseconds below which so many of a hundred are."""
    times = sorted(seconds) or [0.0]
    last = len(times) - 1
    shares = {"p50": 0.5, "p99": 0.99, "p999": 0.999}
    return {name: round(times[min(last, int(share * len(times)))] * 1e6) for name, share in shares.items()}


def run(job: dict, say: Callable[[str], None]) -> None:
    """Play a job; its fields are those that `rounds.measure` sends."""
    context = None
    if job["tls"]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    callers, tally = Callers(context), Tally()
    requests = [request.encode() for request in job["requests"]]
    for number in range(job["connections"]):
        host, port = job["targets"][number % len(job["targets"])]
        callers.add(host, port, turns(share_of(requests, number, job["connections"])))
    gc.disable()
    rate, seconds, warm_seconds = job["rate"], job["seconds"], job["warm_seconds"]
    if rate:
        run_open(callers, rate, max(1, int(rate * warm_seconds)), Tally())
    else:
        run_closed(callers, warm_seconds, Tally())
    say("measuring")
    start, own = time.perf_counter(), time.process_time()
    if rate:
        run_open(callers, rate, max(1, int(rate * seconds)), tally)
    else:
        run_closed(callers, seconds, tally)
    result = {
        "requests": len(tally.latencies),
        "seconds": time.perf_counter() - start,
        "own_cpu_seconds": time.process_time() - own,
        "bad": tally.bad,
        "latency_us": percentiles(tally.latencies),
    }
    say(json.dumps(result))
    callers.stop()
    run_closed(callers, END_SECONDS_MAX, Tally())


if __name__ == "__main__":
    run(json.load(sys.stdin), lambda text: print(text, flush=True))
