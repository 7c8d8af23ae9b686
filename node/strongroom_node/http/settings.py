"""A listener's frozen settings, built from the configuration: addresses, limits, timeouts and trusted proxies."""

from dataclasses import dataclass, field
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path

Network = IPv4Network | IPv6Network

REQUEST_BYTES_MAX = 32 << 20
"""Vault's default `max_request_size`."""

REQUEST_TIMEOUT_SECONDS = 90.0
"""Vault's default `max_request_duration`."""
HEAD_BYTES_MAX = 80 << 10
"""Limit on the request line and headers together. Go allows 1 MiB.

A request line of 64 KiB still fits, so an overlong path gets a specific error instead of a 431.
"""

HEADERS_MAX = 128
CONNECTIONS_MAX = 8192


@dataclass(frozen=True, slots=True)
class JSONLimits:
    """Limits on a JSON body. 0 disables the limit on strings, entries or memory.

    The depth matches the limit in recent Vault versions. The other limits allow a transit batch of ten thousand items,
    and keep a decoded 32 MiB body below about ten times that size in memory.
    """

    depth: int = 300
    strings: int = 250_000
    entries: int = 250_000
    memory_bytes: int = 0
    """Limit on the estimated memory of the decoded body."""


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Timeouts in seconds; 0 means no timeout.

    `head` is the timeout for the request line and headers. It starts when the connection opens, and for later requests
    at their first byte. `body` starts at the end of the headers.
    """

    head: float = 10.0
    body: float = 30.0
    idle: float = 300.0
    write: float = 60.0
    proxy_header: float = 10.0
    tls_handshake: float = 10.0
    check_interval: float = 1.0
    """Interval between deadline checks, and therefore the precision of the other timeouts."""


@dataclass(frozen=True, slots=True)
class TLSSettings:
    """A listener's TLS files and options. Versions are `tls10` to `tls13`, as in Vault."""

    certificate: Path
    key: Path
    version_min: str = "tls12"
    version_max: str = "tls13"
    cipher_suites: tuple[str, ...] = ()
    key_exchanges: tuple[str, ...] = ()
    """The allowed key exchange groups by Go's name, or empty for OpenSSL's defaults."""
    client_ca: Path | None = None
    requires_client_certificate: bool = False
    requests_client_certificate: bool = True


@dataclass(frozen=True, slots=True)
class ForwardedFor:
    """The proxies whose `X-Forwarded-For` header is trusted. Without any networks, the header is ignored."""

    authorized: tuple[Network, ...] = ()
    hop_skips: int = 0
    rejects_absent: bool = True
    rejects_unauthorized: bool = True
    certificate_header: str = ""
    """The header that replaces these proxies' own TLS client certificates."""
    certificate_decoders: tuple[str, ...] = ()
    """The steps from that header to DER. Without any, a proxy's requests have no client certificate."""
    exempts_absent: bool = False
    """Whether status and join requests are exempt from `rejects_absent`."""
    exempts_unauthorized: bool = False
    """Whether status and join requests are exempt from `rejects_unauthorized`."""


@dataclass(frozen=True, slots=True)
class ProxyProtocol:
    """PROXY protocol settings. `behavior` is `use_always`, `allow_authorized` or `deny_unauthorized`."""

    behavior: str
    authorized: tuple[Network, ...] = ()


@dataclass(frozen=True, slots=True)
class ListenerSettings:
    """One listener. It binds a Unix socket if `path` is set, otherwise `host` and `port` (0 picks a free port)."""

    host: str = "127.0.0.1"
    port: int = 8200
    path: Path | None = None
    socket_mode: int | None = None
    socket_user: str = ""
    socket_group: str = ""
    tls: TLSSettings | None = None
    proxy_protocol: ProxyProtocol | None = None
    forwarded_for: ForwardedFor = field(default_factory=ForwardedFor)
    timeouts: Timeouts = field(default_factory=Timeouts)
    json_limits: JSONLimits = field(default_factory=JSONLimits)
    request_bytes_max: int = REQUEST_BYTES_MAX
    """0 or less means no limit."""
    request_timeout_seconds: float = REQUEST_TIMEOUT_SECONDS
    head_bytes_max: int = HEAD_BYTES_MAX
    connections_max: int = CONNECTIONS_MAX
    refuses_when_unhealthy: bool = False
    """Whether the TCP port is closed while the node fails its health check."""
    requires_request_header: bool = False
    """Whether requests must have the header `X-Vault-Request: true`."""
    chroot_namespace: str = ""
    """The namespace that all requests are relative to, without leading or trailing slashes; empty for root."""
    custom_headers: dict[str, dict[str, str]] = field(default_factory=dict)
    """Header names and values, keyed by `default`, a status class such as `2xx`, or a status such as `404`."""
    cors: CORSSettings | None = None
    """Replaces `sys/config/cors` for this listener."""
    metrics_unauthenticated: bool = False
    metrics_disallowed: bool = False
    metrics_only: bool = False
    metrics_path: str = ""
    allows_unauthenticated_in_flight_access: bool = False
    """Whether `sys/in-flight-req` can be read without a token."""
    rekey_disabled: bool = False
    generate_root_disabled: bool = False
    replication_status_disabled: bool = False
    redacted_fields: tuple[str, ...] = ()
    """The fields that are emptied in the responses of the status endpoints."""
    hostname: str = ""
    """Sent as `X-Vault-Hostname` with every response, unless empty."""
    raft_node_id: str = ""
    """Sent as `X-Vault-Raft-Node-ID` with every response, unless empty."""
    ui: bool = False
    disable_ui_session_storage: bool = False

    @property
    def needs_handshake(self) -> bool:
        """Return whether a client must send a PROXY header or a TLS handshake before its connection is set up."""
        return self.tls is not None or self.proxy_protocol is not None

    @property
    def label(self) -> str:
        """Return the address for the startup banner and logs."""
        return f"unix:{self.path}" if self.path is not None else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True)
class CORSSettings:
    """The origins from which browsers may call the API."""

    allowed_origins: tuple[str, ...] = ()
    allowed_headers: tuple[str, ...] = ()
    allow_credentials: bool = False
