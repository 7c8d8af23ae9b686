"""Messages between the core process and its workers: forwarded requests, and one-letter channel messages."""

from dataclasses import replace
from ipaddress import ip_network
from struct import Struct
from typing import Any, Final, get_type_hints

import msgspec

from strongroom_node.core.config import CoreConfig
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.http.server.handshakes import ClientAddress
from strongroom_node.http.settings import ForwardedFor, ListenerSettings
from strongroom_node.problems.recurring import QuotedError
from strongroom_node.workers.scaling import ProcessLoad

# The headers of forwarded requests. `KIND_FIELD` holds the wire identifier of the request type.
STARTUP_REQUEST: Final = {KIND_FIELD: "orders"}
"""A worker's first request; the response is its `StartupSettings`."""

SETTINGS_REQUEST: Final = {KIND_FIELD: "settings"}
"""An empty request for the current `WorkerSettings`, sent after `SETTINGS_CHANGED`."""

NEXT_ROOT_KEY_REQUEST: Final = {KIND_FIELD: "root-key"}
"""An empty request for the next root key after a rotation. The key is encrypted as it is for another node."""

REPORT: Final = {KIND_FIELD: "report"}
"""A `WorkerReport`; the response is empty."""

REPORT_INTERVAL_SECONDS: Final = 1.0
"""Interval between a worker's reports."""

AUDIT_RECORDS: Final = {KIND_FIELD: "records"}
"""Audit records with their device IDs. The response is sent once the records are stored.

If they could not be stored, the response has `RECORDS_LOST_FIELD`.
"""

AUDIT_SPOOL_END: Final = {KIND_FIELD: "spool-end"}
"""The position up to which the worker's spool is synced. The response is that of `AUDIT_RECORDS` for those records."""

RECORDS_TIMED_OUT_FIELD: Final = "timed-out"
"""The response header field that reports that the disk did not store the audit records in time."""

RECORDS_LOST_FIELD: Final = "lost"

LOCAL_ENDPOINT_REQUEST: Final = {KIND_FIELD: "tell"}
"""A request for node status or a key ceremony: listener index, method, headers, path, query and body."""

READY: Final = b"r"
"""From a worker: it accepts connections, so the core process starts assigning them."""

READ_INDEX_REQUEST_TAG: Final = b"q"
READ_INDEX_REQUEST: Final = Struct(">cQ")
"""From a worker: the tag and the number of a read index request. The response is `READ_INDEX_RESPONSE`."""

READ_INDEX_RESPONSE_TAG: Final = b"a"
READ_INDEX_RESPONSE: Final = Struct(">cQqHd")
"""To a worker: the tag, the request's number, the store generation, and the fields of the log's `InFlightLimit`.

The store generation counts the store's replacements. It is -1 if the read index was not confirmed.
"""

DISK_HUNG_GENERATION: Final = -2
"""Takes the place of -1 in `READ_INDEX_RESPONSE` if the reason is a hung disk, so that clients are told at once."""

QUARANTINED_GENERATION: Final = -3
"""Takes the place of -1 if the node is quarantined, so that the worker forwards its requests."""

CONNECTION: Final = Struct(">cBH")
"""In both directions: `c`, the listener index, and the client's port and address. The socket is attached."""

SETTINGS_CHANGED: Final = b"n"
"""To a worker: the `WorkerSettings` have changed."""

STORE_MISMATCH: Final = b"x"
"""From a worker: it has read a corrupt page of the store."""

LOG_MESSAGE: Final = b"g"
"""From a worker: a log message follows, as `WorkerLogMessage` in msgpack."""

SHUTDOWN_TAG: Final = b"l"
SHUTDOWN: Final = Struct(">cdd")
"""To a worker: the tag and the drain timeouts for in-flight requests and idle connections. The worker then exits."""

RELEASE_CONNECTIONS_TAG: Final = b"m"
RELEASE_CONNECTIONS: Final = Struct(">ci")
"""To a worker: the tag and the argument of `ProcessLoadMeter.release_connections`."""

SEAL: Final = b"s"
"""To a worker: discard the keys, drain and exit. The worker echoes the message once the keys are gone."""


class WorkerSettings(msgspec.Struct, frozen=True):
    """The settings that may change while a worker runs. `verbosity` is the lowest level of any logger."""

    listeners: list[dict[str, Any]]
    verbosity: int


class StartupSettings(msgspec.Struct, frozen=True):
    """A worker's startup settings. `store_directory` holds the live store, `spool_directory` its own audit spool."""

    root_key: bytes
    store_directory: str = msgspec.field(name="store")
    core: CoreConfig
    settings: WorkerSettings
    locks_memory: bool
    spool_directory: str = ""

    def __repr__(self) -> str:
        """Omit the root key."""
        return f"<StartupSettings for {self.store_directory}>"


class WorkerLogMessage(msgspec.Struct, array_like=True):
    """A log message."""

    level: str
    name: str
    event: str
    fields: dict[str, Any]


class WorkerAuditReport(msgspec.Struct, array_like=True, frozen=True):
    """A worker's audit failures and syncs since its last report, and the state of its spool."""

    request_failures: int = 0
    response_failures: int = 0
    write_seconds: list[float] = []
    spool_bytes: int = 0
    is_disk_hung: bool = False


class WorkerReport(msgspec.Struct, array_like=True):
    """A worker's requests since its last report, and those in flight (in the format of `Traffic.in_flight`).

    `request_durations` are in seconds, and are grouped by mount, operation and whether the request was a login.
    """

    request_durations: list[tuple[str, str, bool, list[float]]] = msgspec.field(name="handled")
    in_flight: dict[str, dict[str, Any]]
    usage: list[tuple[str, bytes]] = []
    """Encoded usage counters, with their namespace IDs."""
    stalls: list[float] = []
    """The duration, in milliseconds, of each period in which the worker's event loop was blocked."""
    cache_bytes: int = 0
    """The estimated memory of the worker's caches."""
    load: ProcessLoad = ProcessLoad()
    connection_count: int = 0
    audit: WorkerAuditReport = WorkerAuditReport()
    rejections: list[tuple[str, str, int]] = []
    """The number of requests rejected because of overload, by queue and reason."""
    unreadable_keys: list[bytes] = []
    """The storage keys of the records that the worker cannot decrypt."""
    durations: dict[str, list[float]] = {}
    """The observations of other timers in seconds, by metric."""
    responses: dict[int, int] = {}
    """The number of responses, by status."""
    quota_violations: dict[str, int] = {}
    """The number of rejected requests, by quota."""
    errors: list[tuple[QuotedError, int]] = []
    """The errors of failed requests, with their numbers."""
    failed_login_mounts: list[str] = []
    """The auth mounts whose external systems may be failing."""


def build_worker_config(config: CoreConfig) -> CoreConfig:
    """Return the part of the configuration that a worker needs, without secrets or join settings."""
    return replace(config, sanitized={}, dev_root_token="", retry_join=(), declared_plugins=(), data_directory=None)


def serialize_listener(settings: ListenerSettings) -> dict[str, Any]:
    """Serialize a listener's settings. The PROXY protocol is omitted, because the core process handles it."""
    encoded: dict[str, Any] = msgspec.to_builtins(replace(settings, proxy_protocol=None), enc_hook=str)
    return encoded


_LISTENER_FIELD_TYPES: Final = get_type_hints(ListenerSettings)


def deserialize_listener(encoded: dict[str, Any]) -> ListenerSettings:
    """Restore listener settings from the result of `serialize_listener`."""
    forwarded = encoded.pop("forwarded_for")
    networks = tuple(ip_network(network) for network in forwarded.pop("authorized"))
    forwarded["certificate_decoders"] = tuple(forwarded["certificate_decoders"])
    fields = {
        name: msgspec.convert(value, _LISTENER_FIELD_TYPES[name], dec_hook=lambda kind, text: kind(text))
        for name, value in encoded.items()
        if value is not None
    }
    return ListenerSettings(**fields, forwarded_for=ForwardedFor(networks, **forwarded))


def encode_connection(listener: int, peer: ClientAddress) -> bytes:
    """Encode the message that hands over a connection."""
    return CONNECTION.pack(b"c", listener, peer[1]) + peer[0].encode()


def decode_connection(message: bytes) -> tuple[int, ClientAddress]:
    """Decode a connection message into the listener index and the client's address."""
    _, listener, port = CONNECTION.unpack_from(message)
    return listener, (message[CONNECTION.size :].decode(), port)
