"""An HTTPS API that records its requests and sends scripted bytes, and a company's HTTP proxy."""

import asyncio
import ssl
import time
from dataclasses import dataclass
from pathlib import Path

import h11
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID
from support.samples.certificates import SampleCA
from support.servers.loopback import LoopbackServer

READ_BYTES = 256 * 1024


def create_ca(directory: Path, name: str = "roots") -> tuple[SampleCA, Path]:
    """Create a CA that is valid now, and a file with its certificate."""
    flags = dict.fromkeys(("content_commitment", "key_encipherment", "data_encipherment", "key_agreement"), False)
    usage = x509.KeyUsage(
        digital_signature=False, key_cert_sign=True, crl_sign=True, encipher_only=False, decipher_only=False, **flags
    )
    ca = SampleCA(name, now=time.time(), extensions=[(usage, True)])
    path = directory / f"{name}.pem"
    path.write_text(ca.pem)
    return ca, path


def write_server_identity(ca: SampleCA, path: Path, *names: str) -> Path:
    """Write a server's certificate and its key to one file."""
    issued = ca.issue("server", names=list(map(x509.DNSName, names)), usages=[ExtendedKeyUsageOID.SERVER_AUTH])
    path.write_text(issued.pem + issued.key_pem)
    return path


def create_server_context(identity: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity)
    return context


def build_response(body: bytes = b"ok", *headers: str, status: str = "200 OK") -> bytes:
    return "\r\n".join((f"HTTP/1.1 {status}", *headers, f"Content-Length: {len(body)}", "", "")).encode() + body


def build_chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)


CHUNKED_HEAD = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


@dataclass
class APIRequest:
    method: str
    target: str
    headers: list[tuple[str, str]]
    connection_number: int
    body: bytes = b""
    trailers: tuple = ()

    def get_all(self, name: str) -> list[str]:
        return [value for header, value in self.headers if header == name]


class FakeAPI(LoopbackServer):
    """Set `response` to bytes, or to a coroutine function of the request and the writer.

    With `responds_early`, the response precedes the request's body.
    """

    def __init__(self, context: ssl.SSLContext | None) -> None:
        super().__init__(self._serve_requests, ssl=context)
        self.requests: list[APIRequest] = []
        self.response = build_response()
        self.responds_early = False
        self._connection_count = 0

    async def _serve_requests(self, reader, writer) -> None:
        self._connection_count += 1
        number, unread = self._connection_count, b""
        while not writer.is_closing():
            protocol = h11.Connection(h11.SERVER, max_incomplete_event_size=READ_BYTES)
            if unread:
                protocol.receive_data(unread)
            head = await _receive_event(protocol, reader)
            headers = [(name.decode(), value.decode()) for name, value in head.headers]
            request = APIRequest(head.method.decode(), head.target.decode(), headers, number)
            self.requests.append(request)
            if self.responds_early:
                await self._respond(request, writer)
            chunks = []
            while isinstance(event := await _receive_event(protocol, reader), h11.Data):
                chunks.append(event.data)
            request.body, request.trailers = b"".join(chunks), tuple(event.headers)
            unread = protocol.trailing_data[0]
            if not self.responds_early:
                await self._respond(request, writer)

    async def _respond(self, request, writer) -> None:
        if isinstance(self.response, bytes):
            writer.write(self.response)
        else:
            await self.response(request, writer)


async def _receive_event(protocol, reader):
    while (event := protocol.next_event()) is h11.NEED_DATA:
        if not (data := await reader.read(READ_BYTES)):
            raise EOFError
        protocol.receive_data(data)
    return event


class CompanyProxy(LoopbackServer):
    """Tunnels to the loopback ports that `routes` has for each `HOST:PORT`, and rejects other targets."""

    def __init__(self, routes: dict[str, int]) -> None:
        super().__init__(self._serve_tunnel)
        self.routes = routes
        self.heads: list[str] = []

    async def _serve_tunnel(self, reader, writer) -> None:
        self.heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
        port = self.routes.get(self.heads[-1].split()[1])
        if port is None:
            writer.write(build_response(b"", status="403 Forbidden"))
            return
        target_reader, target_writer = await asyncio.open_connection("127.0.0.1", port)
        try:
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await asyncio.gather(_copy(reader, target_writer), _copy(target_reader, writer), return_exceptions=True)
        finally:
            target_writer.transport.abort()


async def _copy(reader, writer) -> None:
    try:
        while data := await reader.read(READ_BYTES):
            writer.write(data)
            await writer.drain()
    finally:
        writer.close()
