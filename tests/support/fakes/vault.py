"""A fake Vault server for client tests, which returns prepared responses and records its requests."""

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote

import trustme


@dataclass(frozen=True, slots=True)
class FakeRequest:
    """One request. `path` is decoded and without `/v1/`, with its query."""

    method: str
    path: str
    headers: dict[str, str]
    body: bytes
    target: str = ""
    """The target of the request line, which is a complete URL if the fake is used as a proxy."""

    @property
    def json(self) -> Any:
        return json.loads(self.body) if self.body else None


@dataclass(frozen=True, slots=True)
class FakeResponse:
    status: int = 200
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class FakeVault:
    """Holds responses by method and path. Several for one path are returned in order, and the last one repeats."""

    address: str = ""
    requests: list[FakeRequest] = field(default_factory=list)
    responses: dict[tuple[str, str], list[FakeResponse]] = field(default_factory=dict)
    faults: list[FakeResponse] = field(default_factory=list)
    """The responses to the next requests, which then have no effect."""
    keeps_alive: bool = False
    """Whether a connection stays open after a response. Set it before the first request."""
    disconnects: int = 0
    """How many of the next requests take effect, but get a closed connection instead of their response."""
    connection_count: int = 0
    closed_count: int = 0

    def add_response(self, method: str, path: str, body: Any = None, status: int = 200, **headers: str) -> None:
        content = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        self.responses.setdefault((method, path), []).append(FakeResponse(status, content, named))

    def next_response(self, method: str, path: str) -> FakeResponse:
        prepared = self.responses.get((method, path)) or self.responses.get((method, path.partition("?")[0]))
        if not prepared:
            return FakeResponse(404, b'{"errors":[]}')
        return prepared.pop(0) if len(prepared) > 1 else prepared[0]

    def respond(self, request: FakeRequest) -> FakeResponse:
        """Return the response to a request. Fakes of other services override this."""
        is_prepared_by_url = (request.method, request.target) in self.responses
        return self.next_response(request.method, request.target if is_prepared_by_url else request.path)

    def paths(self) -> list[str]:
        return [f"{request.method} {request.path}" for request in self.requests]


def _build_handler(vault: FakeVault) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def setup(self) -> None:
            vault.connection_count += 1
            if vault.keeps_alive:
                self.protocol_version = "HTTP/1.1"
                self.disable_nagle_algorithm = True  # the head and the body are separate writes
            super().setup()

        def finish(self) -> None:
            vault.closed_count += 1
            super().finish()

        def handle_one_request(self) -> None:
            self.raw_requestline = self.rfile.readline(65537)
            if not self.raw_requestline or not self.parse_request():
                self.close_connection = True
                return
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            path = unquote(self.path).removeprefix(f"http://{self.headers['Host']}").removeprefix("/v1/")
            request = FakeRequest(self.command, path, dict(self.headers.items()), body, self.path)
            vault.requests.append(request)
            response = vault.faults.pop(0) if vault.faults else vault.respond(request)
            if vault.disconnects:
                vault.disconnects -= 1
                self.close_connection = True
                return
            self.send_response(response.status)
            for name, value in response.headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(response.body)))
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(response.body)

        def log_message(self, *_: object) -> None:
            pass

    return Handler


class TLSServer(ThreadingHTTPServer):
    """Serves HTTPS with a certificate from a CA: `running_fake(TLSServer, fake, ca=ca)`."""

    request_queue_size = 128  # the default of 5 delays concurrent clients by a second

    def __init__(self, address: tuple[str, int], handler: Any, ca: trustme.CA) -> None:
        super().__init__(address, handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        ca.issue_cert("127.0.0.1").configure_cert(context)
        self.socket = context.wrap_socket(self.socket, server_side=True)


@contextmanager
def running_fake(
    server_class: type[ThreadingHTTPServer] = ThreadingHTTPServer, vault: FakeVault | None = None, **options: Any
) -> Iterator[FakeVault]:
    """Run a fake on a free loopback port, or with the given server class and its options."""
    vault = vault or FakeVault()
    server = server_class(options.pop("server_address", ("127.0.0.1", 0)), _build_handler(vault), **options)
    server.daemon_threads = True
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True)
    thread.start()
    try:
        if isinstance(server.server_address, tuple):
            scheme = "https" if isinstance(server, TLSServer) else "http"
            vault.address = f"{scheme}://127.0.0.1:{server.server_address[1]}"
        yield vault
    finally:
        server.shutdown()
        thread.join(10)
        server.server_close()
