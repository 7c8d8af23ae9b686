"""The addresses at which a joining node may find its cluster, and the certificates to trust there."""

import asyncio
import socket
import ssl
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import urlsplit

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_cluster.network.tcp_ports import parse_port
from strongroom_node.sdk.crypto.certificates import load_certificate, trust_certificates
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.secret import SecretBytes

ADDRESSES_MAX: Final = 64
API_PORT: Final = 8200


@dataclass(frozen=True, slots=True)
class JoinTarget:
    """One node to contact, or an `auto_join` query that finds several nodes. Certificates and the key are PEM."""

    api_address: str = ""
    tls_server_name: str = ""
    ca_certificate: str = ""
    client_certificate: str = ""
    client_key: SecretBytes = field(default_factory=lambda: SecretBytes(b""), repr=False)
    discovery: str = field(default="", repr=False)
    """The `auto_join` query. This field's name is part of the encoded form."""
    scheme: str = "https"
    port: int = API_PORT

    def validate(self) -> "JoinTarget":
        """Validate and return this target. Raises BadRequest."""
        if self.discovery:
            parse_auto_join(self.discovery)
            if self.scheme not in {"http", "https"}:
                raise BadRequest("auto_join_scheme must be http or https")
        else:
            _require_url(self.api_address)
        if bool(self.client_certificate) != bool(len(self.client_key)):
            raise BadRequest("leader_client_cert and leader_client_key must be set together")
        self.create_tls_context()
        return self

    def create_tls_context(self) -> ssl.SSLContext:
        """Create the TLS context for the target's API, trusting the given CA or else the system's CAs.

        Raises BadRequest for unusable certificates.
        """
        try:
            context = create_client_context(Verification.FULL, has_own_cas=bool(self.ca_certificate))
            if self.ca_certificate:
                trust_certificates(context, self.ca_certificate)
            if self.client_certificate:
                load_certificate(context, self.client_certificate, self.client_key.reveal().decode())
        except (OSError, ValueError) as error:  # ssl.SSLError is an OSError; the message holds no secret
            raise BadRequest(f"the certificates for joining cannot be used: {error}") from error
        return context

    async def resolve_addresses(self) -> list[str]:
        """Return the URLs to try, in order. Raises OSError if a name cannot be resolved."""
        if not self.discovery:
            return [self.api_address]
        name, port = parse_auto_join(self.discovery)
        loop = asyncio.get_running_loop()
        address_infos = await loop.getaddrinfo(name, port or self.port, type=socket.SOCK_STREAM)
        hosts = dict.fromkeys((str(address[0]), int(address[1])) for *_, address in address_infos)
        return [f"{self.scheme}://{_bracket_ipv6(host)}:{host_port}" for host, host_port in list(hosts)[:ADDRESSES_MAX]]


def parse_auto_join(text: str) -> tuple[str, int]:
    """Parse `provider=dns name=... [port=...]` into a name and a port (0 for the default). Raises BadRequest."""
    pairs = dict(part.partition("=")[::2] for part in text.split())
    provider, name, port = pairs.pop("provider", ""), pairs.pop("name", ""), parse_port(pairs.pop("port", "0"))
    if provider != "dns":
        raise BadRequest(f'auto_join provider "{provider[:40]}" is not supported; the only supported provider is dns')
    if not name or pairs or port is None:
        raise BadRequest("auto_join must have the form provider=dns name=NAME [port=PORT]")
    return name, port


def _require_url(address: str) -> None:
    try:
        parts = urlsplit(address)
        is_usable = parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_usable = False
    if not is_usable or not address.isprintable():
        raise BadRequest("leader_api_addr must be a URL: https://host:port")


def _bracket_ipv6(host: str) -> str:
    return f"[{host}]" if ":" in host else host
