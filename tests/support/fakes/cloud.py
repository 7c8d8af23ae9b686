"""The base of the fake clouds: an HTTPS proxy on loopback that has its own CA and forwards nothing.

    with CloudProxy(FakeAzure(clock), FakeGCP(clock)) as proxy:
        proxy.install(monkeypatch)          # this process; `proxy.environment` is for child processes

Clients use the real host names. The proxy runs in threads, so it also serves blocking clients and other processes.
"""

import gzip
import json
import re
import socket
import socketserver
import ssl
import tempfile
import threading
import time
import traceback
from abc import ABC, abstractmethod
from contextlib import suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cache
from http.client import parse_headers
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import parse_qsl, unquote, urlsplit

from cryptography import x509
from support.harness.clocks import InstantClock
from support.samples.certificates import SERVER, SampleCA
from support.servers.loopback import HOST

from strongroom_node.sdk.cloud import rest


class CloudClock(InstantClock):
    """The time of a fake cloud and its clients. A sleep advances it at once. It also serves as `FakeClock`."""

    def __init__(self, start=1_700_000_000.0):
        self._source = SimpleNamespace(time=start)
        self.jitter, self.sleeps = 0.0, []

    @property
    def now(self):
        return self._source.time

    @now.setter
    def now(self, seconds):
        self._source.time = seconds

    def attach(self, node):
        """Share the time of a `support.harness.node.Node`."""
        self._source = node

    def time(self):
        return self.now

    __call__ = time

    def advance(self, seconds):
        self.now += seconds


@dataclass
class CloudRequest:
    method: str
    host: str
    target: str
    headers: dict[str, str] = field(repr=False)
    """Names are in lower case."""
    body: bytes = field(repr=False)

    @property
    def path(self):
        return unquote(self.target.partition("?")[0])

    @property
    def query(self):
        return dict(parse_qsl(self.target.partition("?")[2], keep_blank_values=True))

    @property
    def json(self):
        return json.loads(self.body or b"{}")

    @property
    def form(self):
        return dict(parse_qsl(self.body.decode(), keep_blank_values=True))

    @property
    def bearer(self):
        return self.headers.get("authorization", "").removeprefix("Bearer ")

    def __str__(self):
        return f"{self.method} {self.host}{self.path}"


@dataclass
class CloudResponse(Exception):
    """A response, which a handler returns or raises. `body` is bytes, None or a JSON value.

    A header whose value is a list is sent once for each item.
    """

    status: int = 200
    body: object = None
    headers: dict[str, str] = field(default_factory=dict)

    def encode(self):
        is_json = self.body is not None and not isinstance(self.body, bytes)
        content = json.dumps(self.body).encode() if is_json else self.body or b""
        headers = {"Content-Type": "application/json"} if is_json else {}
        headers |= {**self.headers, "Content-Length": len(content)}
        values = {name: value if isinstance(value, list) else [value] for name, value in headers.items()}
        lines = "".join(f"{name}: {value}\r\n" for name in values for value in values[name])
        return f"HTTP/1.1 {self.status} X\r\n{lines}\r\n".encode() + content


@dataclass
class Fault:
    pattern: str
    skip: int
    times: float
    response: CloudResponse | None
    is_after: bool
    hits: int = 0


class FakeCloud(ABC):
    """One cloud's state and faults. A subclass sets `hosts` and implements `handle`, which runs under a lock."""

    hosts: tuple[str, ...] = ()
    """Glob patterns of the host names that this cloud serves."""
    local_paths: tuple[str, ...] = ()
    """Path prefixes that it serves without TLS at `url`, such as those of the metadata service."""

    def __init__(self, clock=None):
        self.clock = clock or CloudClock()
        self.url = ""
        self.requests: list[CloudRequest] = []
        self.lag_seconds = 0.0
        """The time until a new object is visible; see `is_visible`."""
        self.throttle_every = 0
        """Every nth request gets a 429."""
        self.page_size = 100
        self.is_down = False
        """Connections are closed without a response."""
        self.faults: list[Fault] = []
        self.lock = threading.RLock()

    @abstractmethod
    def handle(self, request: CloudRequest) -> CloudResponse:
        """Return or raise the response to a request."""

    def build_error(self, status: int, message: str) -> CloudResponse:
        """Return an injected error. A subclass overrides this with its cloud's format."""
        return CloudResponse(status, {"error": {"code": str(status), "message": message}})

    def build_environment(self) -> dict[str, str]:
        """Return the variables that point the cloud's libraries at `url` instead of the metadata address."""
        return {}

    def is_visible(self, created_at):
        return self.clock.time() >= created_at + self.lag_seconds

    def inject(self, pattern="", *, status=None, headers=None, response=None, is_after=False, skip=0, times=1):
        """Fail the requests whose "METHOD host/path" contains a regular expression, after `skip` of them.

        Without a status or a response, the connection is closed. With `is_after`, the request takes effect first.
        Otherwise, `response` may be a function of the request.
        """
        response = response if status is None else self.build_error(status, "injected fault")
        if headers:
            response.headers.update(headers)
        self.faults.append(Fault(pattern, skip, times, response, is_after))
        return self.faults[-1]

    def find_requests(self, pattern):
        return [request for request in self.requests if re.search(pattern, str(request))]

    def respond(self, request):
        """Return the response to a request, or None to close the connection."""
        with self.lock:
            if self.is_down:
                return None
            self.requests.append(request)
            if self.throttle_every and len(self.requests) % self.throttle_every == 0:
                throttled = self.build_error(429, "too many requests")
                throttled.headers["Retry-After"] = "1"
                return throttled
            fault = self._take_fault(request)
            if fault is not None and not fault.is_after:
                return fault.response(request) if callable(fault.response) else fault.response
            try:
                response = self.handle(request)
            except CloudResponse as raised:
                response = raised
            return response if fault is None else fault.response

    def _take_fault(self, request):
        for fault in self.faults:
            if fault.hits < fault.times and re.search(fault.pattern, str(request)):
                if not fault.skip:
                    fault.hits += 1
                    return fault
                fault.skip -= 1
        return None


@cache
def _create_ca():
    signs = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
    return SampleCA("Fake cloud CA", now=time.time(), extensions=[(signs, True)])


@cache
def _create_tls_context(host):
    leaf = _create_ca().issue(host[:64], names=[x509.DNSName(host)], usages=(SERVER,))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(leaf.pem + leaf.key_pem)
        file.flush()
        context.load_cert_chain(file.name)
    return context


def _read_request(stream, host):
    line = stream.readline().decode("latin-1").split()
    if len(line) != 3:
        return None
    headers = {name.lower(): value for name, value in parse_headers(stream).items()}
    body = stream.read(length := int(headers.get("content-length", 0)))
    if len(body) < length:
        return None
    while headers.get("transfer-encoding") == "chunked":
        size = int(stream.readline() or b"0", 16)
        body += stream.read(size + 2)[:size]
        if not size:
            break
    if headers.get("content-encoding") == "gzip":  # Graph's SDK for Go
        body = gzip.decompress(body)
    return CloudRequest(line[0], host, line[1], headers, body)


class CloudProxy:
    """Serves fake clouds. Leaving the block fails the test if a handler crashed."""

    def __init__(self, *clouds: FakeCloud):
        self.clouds = clouds
        self.rejected_hosts: list[str] = []
        self._crashes: list[str] = []
        self._connections: set[socket.socket] = set()
        self._server = socketserver.ThreadingTCPServer((HOST, 0), self._serve, bind_and_activate=False)
        self._server.request_queue_size = 256
        self._is_closed = False
        self._thread = threading.Thread(target=self._accept, daemon=True)

    def __enter__(self):
        self._directory = tempfile.TemporaryDirectory()
        self.ca_file = Path(self._directory.name, "ca.pem")
        self.ca_file.write_text(_create_ca().pem)
        self._server.server_bind()
        self._server.server_activate()
        self.url = f"http://{HOST}:{self._server.server_address[1]}"
        for cloud in self.clouds:
            cloud.url = self.url
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._is_closed = True
        socket.create_connection(self._server.server_address).close()  # wakes the accepting thread
        self._thread.join()
        for connection in list(self._connections):
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self._server.server_close()
        self._directory.cleanup()
        assert not self._crashes, self._crashes[0]

    @property
    def environment(self):
        """The variables that send all traffic beyond loopback to this proxy."""
        proxies = {"https_proxy": self.url, "http_proxy": self.url, "no_proxy": f"{HOST},localhost"}
        variables = proxies | {name.upper(): value for name, value in proxies.items()}
        variables |= dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "HTTPLIB2_CA_CERTS"), str(self.ca_file))
        for cloud in self.clouds:
            variables |= cloud.build_environment()
        return variables

    def install(self, monkeypatch):
        """Point this process at the proxy, and give its cloud clients the first cloud's clock."""
        for name, value in self.environment.items():
            monkeypatch.setenv(name, value)
        monkeypatch.setattr(rest, "default_clock", self.clouds[0].clock)

    def _accept(self):
        while not self._is_closed:
            self._server.handle_request()

    def _serve(self, connection, *_):
        with connection.dup() as handle:  # TLS detaches the original socket
            self._connections.add(handle)
            try:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if not self._is_closed:
                    self._serve_requests(connection, "")
            except OSError:
                pass
            except Exception:
                self._crashes.append(traceback.format_exc())
            finally:
                self._connections.discard(handle)

    def _serve_requests(self, connection, host):
        with connection.makefile("rb") as stream:
            while (request := _read_request(stream, host)) is not None:
                cloud = self._find_cloud(request)
                if cloud is None:
                    connection.sendall(CloudResponse(403, b"this proxy forwards nothing").encode())
                    return
                if request.method == "CONNECT":
                    connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                    with _create_tls_context(request.host).wrap_socket(connection, server_side=True) as tunnel:
                        self._serve_requests(tunnel, request.host)
                    return
                if (response := cloud.respond(request)) is None:
                    return
                connection.sendall(response.encode())

    def _find_cloud(self, request):
        if request.method == "CONNECT":
            request.host = request.target.rpartition(":")[0].lower()
        for cloud in self.clouds:
            if any(fnmatchcase(request.host, pattern) for pattern in cloud.hosts):
                return cloud
            if not request.host and request.target.startswith(cloud.local_paths):
                return cloud
        self.rejected_hosts.append(request.host or urlsplit(request.target).netloc)
        return None
