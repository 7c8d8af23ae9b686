"""Every target that needs no token, with its most expensive inputs, on a node that listens on loopback."""

import asyncio
import json
import re
import socket
from collections.abc import Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import count
from urllib.parse import urlencode, urljoin

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.harness.catalog import PLACEHOLDER, list_paths, mount_everything
from support.harness.edge import edge, message
from support.harness.node import running_node
from support.samples.crowds import CA_PEM

from strongroom_node.http import local, manual, ui
from strongroom_node.sdk.fields import Text
from strongroom_node.system.openapi import direct

BODY_BYTES = 500_000
"""Just below the limit of an unauthenticated body."""
HEAD_BYTES = 72_000
PATTERNS = ("A", "1", "a.", "a,", "[", "\u03a3")
"""Repeated, these are base64, a number, a JWT or DNS name, a list, nested JSON, and a name with many spellings."""
HEADERS = ("X-Vault-Token", "X-Vault-MFA", "X-Vault-Namespace", "X-Vault-Index", "Authorization", "Accept-Encoding")
METHODS = {"read": "GET", "create": "POST", "update": "POST"}

_PUBLIC_KEY = x509.load_pem_x509_certificate(CA_PEM.encode()).public_key()
SETUP = {
    f"auth/approle/role/{PLACEHOLDER}": {"role_id": PLACEHOLDER},
    f"auth/cert/certs/{PLACEHOLDER}": {"certificate": CA_PEM},
    "auth/jwt/config": {
        "jwt_validation_pubkeys": _PUBLIC_KEY.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    },
    f"auth/jwt/role/{PLACEHOLDER}": {"role_type": "jwt", "user_claim": "sub", "bound_subject": "a"},
    f"identity/oidc/provider/{PLACEHOLDER}": {},
    "pki/root/generate/internal": {"common_name": "CA", "key_type": "ec", "issuer_name": PLACEHOLDER},
    f"pki/roles/{PLACEHOLDER}": {"allow_any_name": True},
    "pki/config/cluster": {"path": "https://localhost/v1/pki"},
    "pki/config/acme": {"enabled": True},
    "ssh/config/ca": {"key_type": "ed25519"},
}
"""Whatever works without an external system is configured, so that requests get past "not configured"."""

_serials = count(100_000)


def repeat_pattern(pattern: str, size_bytes: int) -> str:
    """Return a text that no earlier request had, so that a cache with it as the key would grow."""
    return pattern * ((size_bytes - 6) // len(pattern.encode())) + str(next(_serials))


@dataclass(frozen=True)
class Target:
    method: str
    url: str
    fields: dict = field(default_factory=dict)
    content_types: tuple[str, ...] = ()
    is_alias: bool = False
    """Whether an earlier target has the same handler, so that this one needs no large inputs."""

    def __str__(self):
        return f"{self.method} {self.url}"

    def encode(self, *headers, **values) -> bytes:
        values = {name: PLACEHOLDER for name, each in self.fields.items() if isinstance(each, Text)} | values
        if self.method == "POST":
            return message(self.method, self.url, *headers, body=json.dumps(values, ensure_ascii=False).encode())
        return message(self.method, f"{self.url}?{urlencode(values)}".removesuffix("?"), *headers)

    def iter_requests(self, patterns=PATTERNS, headers=HEADERS) -> Iterator[bytes]:
        """Yield a plain request, and one for each large value in each place."""
        yield self.encode()
        if self.is_alias:
            return
        for header in headers:
            yield self.encode(f"{header}: {repeat_pattern('a:1,', HEAD_BYTES)}")
        if PLACEHOLDER in self.url:
            yield message(self.method, self.url.replace(PLACEHOLDER, repeat_pattern("A", 3000), 1))
        for content_type in self.content_types:
            yield message(self.method, self.url, f"Content-Type: {content_type}", body=b"0\x80" * (BODY_BYTES // 2))
        for name, declaration in (self.fields or {"unknown": Text()}).items():
            size_bytes = min(declaration.max_length, BODY_BYTES if self.method == "POST" else HEAD_BYTES // 3)
            for pattern in patterns:
                yield self.encode(**{name: repeat_pattern(pattern, size_bytes)})
            if self.method == "POST" and not isinstance(declaration, Text):
                items = [str(number) for number in range(min(declaration.max_items, 8000))]
                yield self.encode(**{name: items})
                yield self.encode(**{name: dict.fromkeys(items, "a")})


class Stranger:
    """A client without a token."""

    def __init__(self, node, listener):
        self.node = node
        self.listener = listener

    async def send(self, request: bytes):
        """Send a request on a new connection, and return the response."""
        client = await self.listener.connect()
        try:
            return await client.request(request, is_head=request.startswith(b"HEAD"))
        finally:
            self.listener.clients.remove(client)
            client.writer.close()

    async def list_routes(self) -> list[Target]:
        await mount_everything(self.node)
        for path, body in SETUP.items():
            await self.node.request("update", path, "root", body)
        targets = {}
        seen = set()
        for url, path in list_paths(self.node):
            fields = {name: each for name, each in path.fields.items() if name not in path.captures}
            for operation, handler in path.handlers.items() if path.unauthenticated else ():
                method = METHODS.get(operation.value, operation.value.upper())
                key = (method, getattr(handler, "__code__", getattr(handler, "func", handler)), *fields)
                target = Target(method, f"/v1/{url}", fields, tuple(path.raw_content_types), key in seen)
                targets.setdefault(str(target), target)
                seen.add(key)
        return list(targets.values())

    async def list_local_endpoints(self) -> list[Target]:
        """Return what the listener serves itself, and a path that rejects the missing token."""
        fields = {f"sys/{path.pattern}": dict(path.fields) for path in direct.PATHS}
        paths = {*local.STATUS_HANDLERS, *local.CEREMONY_PATHS, "sys/metrics", "sys/in-flight-req", "secret/data/a"}
        return [
            Target(method, f"/v1/{path}", fields.get(path, {})) for path in sorted(paths) for method in ("GET", "POST")
        ]

    async def list_ui_files(self) -> list[Target]:
        modules = sorted(ui.ROOT + path.relative_to(ui.DIRECTORY).as_posix() for path in ui.DIRECTORY.rglob("*.js"))
        pages = ["/", ui.ROOT, f"{ui.ROOT}vault/{PLACEHOLDER}"]
        return [Target("GET", url, is_alias=url not in pages) for url in (*pages, *modules)]

    async def list_manual_files(self) -> list[Target]:
        """Follow the links from the first page and the search index, which a script loads."""
        urls = [manual.ROOT, f"{manual.ROOT}assets/index.js"]
        for url in urls:
            response = await self.send(message("GET", url))
            assert response.status == 200, url
            links = (
                re.findall(r'(?:href|src)="([^"#:]+)["#]', response.body.decode())
                if "html" in response["Content-Type"]
                else ()
            )
            linked_urls = {urljoin(url, link) for link in set(links)}.difference(urls)
            urls.extend(sorted(each for each in linked_urls if each.startswith(manual.ROOT)))
        return [Target("GET", url, is_alias=url != manual.ROOT) for url in urls]


TARGETS = {
    "routes": Stranger.list_routes,
    "local": Stranger.list_local_endpoints,
    "ui": Stranger.list_ui_files,
    "manual": Stranger.list_manual_files,
}


@asynccontextmanager
async def run_public_node():
    """Yield a `Stranger`. Only its listener can be reached, so no auth method contacts a default endpoint."""
    assert isinstance(asyncio.get_running_loop(), asyncio.BaseEventLoop)  # another loop would not use `socket`
    connect = socket.socket.connect

    def reject(*_arguments, **_options):
        raise ConnectionRefusedError

    def connect_to_listener(sock, address):
        return connect(sock, address) if address == ("127.0.0.1", listener.listener.port) else reject()

    settings = {"ui": True, "metrics_unauthenticated": True, "allows_unauthenticated_in_flight_access": True}
    async with running_node() as node, edge(node.core, **settings) as listener:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(socket.socket, "connect", connect_to_listener)
            patch.setattr(socket.socket, "sendto", reject)
            patch.setattr(socket, "getaddrinfo", reject)
            yield Stranger(node, listener)
