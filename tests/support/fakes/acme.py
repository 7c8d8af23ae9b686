"""A test ACME client, with a web server and a DNS server on loopback for its challenges."""

import asyncio
import hashlib
import json
import ssl
from base64 import urlsafe_b64encode
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import dns.flags
import dns.message
import dns.rrset
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from joserfc.jwk import ECKey, OctKey
from joserfc.jws import JWSRegistry
from support.servers.loopback import LoopbackServer


def b64(raw: bytes) -> str:
    return urlsafe_b64encode(raw).rstrip(b"=").decode()


def jws(header: dict[str, Any], payload: bytes, key: Any) -> dict[str, str]:
    """Build a signed request."""
    protected, text = b64(json.dumps(header).encode()), b64(payload)
    algorithm = JWSRegistry(algorithms=[header["alg"]]).get_alg(header["alg"])
    signature = algorithm.sign(f"{protected}.{text}".encode(), key)
    return {"protected": protected, "payload": text, "signature": b64(signature)}


def make_csr(names: list[str], key: Any = None, common: str = "") -> str:
    """Build a CSR in ACME's encoding."""
    builder = x509.CertificateSigningRequestBuilder(
        x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common)] if common else [])
    ).add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), critical=False)
    return b64(builder.sign(key or ec.generate_private_key(ec.SECP256R1()), SHA256()).public_bytes(Encoding.DER))


class Client:
    """One account at one directory of a mount."""

    def __init__(self, mounted, base: str, directory: str = "acme") -> None:
        self.mounted, self.base, self.directory = mounted, base, directory
        self.key, self.kid, self.nonce = ECKey.generate_key("P-256"), "", ""

    async def post(self, url: str, payload: Any = None, **header: Any) -> tuple[int, Any, dict[str, str]]:
        """Send a signed request to a URL or a directory path, and return the response's status, body and headers."""
        url = url if "://" in url else f"{self.base}/{self.directory}/{url}"
        if not self.nonce:
            nonce_response = await self.mounted.request("header", f"{self.directory}/new-nonce")
            self.nonce = nonce_response.headers["Replay-Nonce"]
        who = {"kid": self.kid} if self.kid else {"jwk": self.key.as_dict(private=False)}
        sent = {"alg": "ES256", "nonce": self.nonce, "url": url, **who, **header}
        sent = {name: value for name, value in sent.items() if value is not None}
        body = jws(sent, b"" if payload is None else json.dumps(payload).encode(), self.key)
        return await self.send(url, body)

    async def send(self, url: str, body: dict[str, str]) -> tuple[int, Any, dict[str, str]]:
        response = await self.mounted.request("update", url.removeprefix(f"{self.base}/"), body)
        self.nonce = response.headers["Replay-Nonce"]
        is_json = response.raw.content_type.endswith("json")
        return response.raw.status, json.loads(response.raw.body) if is_json else response.raw.body, response.headers

    async def register(self, **fields: Any) -> tuple[int, Any]:
        self.kid = ""
        status, account, headers = await self.post("new-account", {"termsOfServiceAgreed": True, **fields})
        self.kid = headers.get("Location", "")
        return status, account

    def bind(self, binding: dict[str, str]) -> dict[str, str]:
        """Build an external account binding."""
        header = {"alg": "HS256", "kid": binding["id"], "url": f"{self.base}/{self.directory}/new-account"}
        secret = OctKey.import_key({"kty": "oct", "k": binding["key"]})
        return jws(header, json.dumps(self.key.as_dict(private=False)).encode(), secret)

    async def order(self, *names: str) -> tuple[int, Any, str]:
        identifiers = [{"type": "dns", "value": name} for name in names]
        status, order, headers = await self.post("new-order", {"identifiers": identifiers})
        return status, order, headers.get("Location", "")

    def key_authorization(self, token: str) -> str:
        return f"{token}.{self.key.thumbprint()}"


def alpn_context(folder: Path, name: str, proof: str, *more: x509.GeneralName) -> ssl.SSLContext:
    """Build the certificate for a TLS-ALPN-01 challenge (RFC 8737)."""
    key, subject = ec.generate_private_key(ec.SECP256R1()), x509.Name([])
    digest = b"\x04\x20" + hashlib.sha256(proof.encode()).digest()
    now = datetime.now(UTC)
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), 1, now - timedelta(1), now + timedelta(1))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name), *more]), critical=True)
        .add_extension(x509.UnrecognizedExtension(x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31"), digest), critical=True)
        .sign(key, SHA256())
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (folder / "alpn.pem").write_bytes(certificate.public_bytes(Encoding.PEM) + private)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "alpn.pem")
    context.set_alpn_protocols(["acme-tls/1"])
    return context


class FakeWebServer:
    """A web server that counts connections. `files` maps paths to bodies; `redirect` redirects every request."""

    def __init__(self) -> None:
        self.files: dict[str, str] = {}
        self.redirect, self.connections, self.port = "", 0, 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
        if self.redirect:
            writer.write(f"HTTP/1.1 302 Found\r\nLocation: {self.redirect}\r\nContent-Length: 0\r\n\r\n".encode())
        else:
            body = self.files.get(path, "")
            status = "200 OK" if body else "404 Not Found"
            writer.write(f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


@asynccontextmanager
async def running_web(**options: Any):
    """Run a web server on a free port of 127.0.0.1."""
    web = FakeWebServer()
    async with LoopbackServer(web.serve, **options) as server:
        web.port = server.port
        yield web


class FakeDNSServer(asyncio.DatagramProtocol):
    """A DNS server. Names resolve to 127.0.0.1 unless they are in `addresses`; `texts` holds the TXT records."""

    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        self.texts: dict[str, str] = {}

    def connection_made(self, transport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, sender) -> None:
        question = dns.message.from_wire(data)
        response = dns.message.make_response(question)
        response.flags |= dns.flags.RA
        record = question.question[0]
        name, kind = record.name.to_text(omit_final_dot=True), dns.rdatatype.to_text(record.rdtype)
        value = {"A": self.addresses.get(name, "127.0.0.1"), "TXT": f'"{self.texts.get(name, "nothing")}"'}.get(kind)
        if value:
            response.answer.append(dns.rrset.from_text(record.name, 60, "IN", kind, value))
        self.transport.sendto(response.to_wire(), sender)


@asynccontextmanager
async def running_dns():
    """Run the DNS server on a free port, and yield it with its address."""
    transport, names = await asyncio.get_running_loop().create_datagram_endpoint(
        FakeDNSServer, local_addr=("127.0.0.1", 0)
    )
    try:
        yield names, "127.0.0.1:{}".format(transport.get_extra_info("sockname")[1])
    finally:
        transport.close()
