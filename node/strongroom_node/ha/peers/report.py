"""The message of the peer exchange."""

from typing import Final

from msgspec import DecodeError, Struct, msgpack

from strongroom_cluster.health.conditions import ConditionNames
from strongroom_cluster.health.slowness import Pace

EXCHANGE_KIND: Final = "clock"


class Quote(Struct, frozen=True):
    """A problem or an error of the sender, and how long before the report it last applied."""

    text: str
    age_seconds: int


class Restarts(Struct, frozen=True):
    """How often the sender has recently seen the receiver restart, and the last error of its previous run."""

    count: int
    last_error: str = ""


class PeerReport(Struct, frozen=True, omit_defaults=True):
    """A node's state, in a query and in its response. Times are Unix seconds."""

    system_time: float
    confirmed_time: float | None
    is_healthy: bool
    """Whether it is a voter without a condition that fails its health check."""
    conditions: ConditionNames = ()
    applied_index: int | None = None
    disk_latency_seconds: float | None = None
    pace: Pace | None = None
    slow_peers: frozenset[str] = frozenset()
    echo: bytes = b""
    """In a query to the active node, the details that only that node needs."""
    is_echo_accepted: bool = False
    has_suspect: bool = False
    """Whether it has itself seen a late response recently."""
    last_problem: Quote | None = None
    last_error: Quote | None = None
    is_stopping: bool = False
    run_id: str = ""
    """Random for each start of the server, and only in its first reports."""
    receiver_restarts: Restarts | None = None
    """Only if the receiver keeps restarting."""
    forwarding_error: str = ""
    """Why it cannot connect to the active node. Only with the condition `forwarding_failing`."""


_decode = msgpack.Decoder(PeerReport).decode


def decode_report(payload: bytes) -> PeerReport | None:
    """Decode a report. Return None if it is malformed."""
    try:
        return _decode(payload)
    except DecodeError:
        return None
