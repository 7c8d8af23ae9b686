"""The message of the peer exchange."""

from typing import Final

from msgspec import DecodeError, Struct, msgpack

from strongroom_cluster.health.conditions import ConditionNames
from strongroom_cluster.health.slowness import Pace

EXCHANGE_KIND: Final = "clock"
"""The name under which 0.7.0 responds. It sends empty queries, and ignores the content of ours."""


class PeerReport(Struct, frozen=True, omit_defaults=True):
    """A node's state, in a query and in its response. Times are Unix seconds. 0.7.0 has the first four fields."""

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


_decode = msgpack.Decoder(PeerReport).decode


def decode_report(payload: bytes) -> PeerReport | None:
    """Decode a report. Return None for a query of 0.7.0, or for the error with which 0.6.0 responds."""
    try:
        return _decode(payload)
    except DecodeError:
        return None
