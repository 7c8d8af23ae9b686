"""Services that the server process provides to a core: metrics, rate limit buckets, and hooks for `sys/`."""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.ha.clock.node_clock import NodeClock
from strongroom_node.quotas.bucket import RateLimitBuckets
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.response import ChunkedBody
from strongroom_node.telemetry.last_error import LoggedError
from strongroom_node.telemetry.metrics import Metrics


async def _skip_reload(_subsystem: str) -> bool:
    return False


def _reject_follow_log(_level: str, _format: str) -> ChunkedBody:
    raise Unavailable("log streaming is not available in this process")


def _ignore_log_level(_level: str, _name: str) -> None:
    """Do nothing: this default is for a core without a server, which has no log levels to set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostServices:
    """The process services passed to a core. The defaults suit a core without a server, as in tests."""

    metrics: Metrics = field(default_factory=Metrics)
    buckets: RateLimitBuckets = field(default_factory=RateLimitBuckets)
    """Rate limit counters, shared by all processes of the node."""
    clock: NodeClock | None = None
    """The clock behind the core's `now`, which the core compares with those of the other nodes."""
    audit_restrictions: DeviceRestrictions = field(default_factory=DeviceRestrictions)
    loops_while_unsealed: Mapping[str, Callable[[], Coroutine[Any, Any, None]]] = field(default_factory=dict)
    """Loops that run while the node is unsealed."""
    list_worker_requests: Callable[[], dict[str, Any]] = dict
    """Returns the in-flight requests of the node's other processes."""
    list_certificates: Callable[[], Iterable[tuple[str, float, float]]] = tuple
    """Returns the label of each TLS listener, with the start and the end of its certificate's validity."""
    get_certificate_error: Callable[[], str] = str
    """Returns why a joining node would reject this node's certificate, or ""."""
    list_renewal_errors: Callable[[], Mapping[str, str]] = dict
    """Returns why an ACME CA has not renewed a certificate, by the label of its listener."""
    list_reload_errors: Callable[[], Iterable[str]] = tuple
    """Returns what the latest reload could not apply."""
    get_last_error: Callable[[], LoggedError | None] = lambda: None
    is_log_blocked: Callable[[], bool] = bool
    get_log_levels: Callable[[], dict[str, str]] = dict
    set_log_level: Callable[[str, str], None] = _ignore_log_level
    """Sets a log level. Takes the level ("" for the configured one) and a logger name ("" for all loggers)."""
    follow_log: Callable[[str, str], ChunkedBody] = _reject_follow_log
    """Streams the server's log. Takes the minimum level and the log format."""
    reload: Callable[[str], Awaitable[bool]] = _skip_reload
    """Reloads one part of the configuration, and returns whether that was possible."""
