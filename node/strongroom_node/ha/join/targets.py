"""The addresses at which a joining node may find its cluster, and the certificates to trust there."""

import asyncio
import socket
import ssl
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_node.ha.join.clouds.queries import CloudQuery
from strongroom_node.ha.join.queries import DNSQuery, Endpoint, PodQuery, parse_auto_join
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.crypto.certificates import load_certificate, trust_certificates
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.secret import SecretBytes

if TYPE_CHECKING:
    from strongroom_node.ha.join.clouds.discovery import CloudDiscovery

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

    def validate(self) -> JoinTarget:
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

    @property
    def query(self) -> DNSQuery | PodQuery | CloudQuery | None:
        """Return the parsed `auto_join` query, if there is one."""
        return parse_auto_join(self.discovery) if self.discovery else None

    async def resolve_addresses(self, *, requires_ready: bool = True) -> list[str]:
        """Return the URLs to try, in order. `requires_ready` applies to pods. Raises OSError if the discovery fails."""
        query = self.query
        if query is None:
            return [self.api_address]
        if isinstance(query, PodQuery):
            await import_in_thread("strongroom_node.ha.join.pods")
            from strongroom_node.ha.join.pods import find_running_pods  # noqa: PLC0415 -- loaded above; rarely needed

            endpoints = await find_running_pods(query, requires_ready=requires_ready)
        elif isinstance(query, CloudQuery):
            discovery = await load_cloud_discovery(query)
            endpoints = [Endpoint(address, 0) for address in await discovery.find_addresses()]
        else:
            loop = asyncio.get_running_loop()
            address_infos = await loop.getaddrinfo(query.name, query.port or self.port, type=socket.SOCK_STREAM)
            endpoints = [Endpoint(str(address[0]), int(address[1])) for *_, address in address_infos]
        return list(dict.fromkeys(map(self.build_url, endpoints)))[:ADDRESSES_MAX]

    def build_url(self, endpoint: Endpoint) -> str:
        """Return the URL of a discovered node."""
        return f"{self.scheme}://{_bracket_ipv6(endpoint.host)}:{endpoint.port or self.port}"


async def load_cloud_discovery(query: CloudQuery) -> CloudDiscovery:
    """Import the cloud clients, and return the discovery that runs a query."""
    await import_in_thread("strongroom_node.ha.join.clouds.discovery")
    from strongroom_node.ha.join.clouds.discovery import get_discovery  # noqa: PLC0415 -- loaded above

    return get_discovery(query)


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
