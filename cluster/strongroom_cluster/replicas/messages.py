"""The messages of a check, which travel over the forwarding connections. `index` is that of the check record."""

from collections.abc import Awaitable, Callable

from msgspec import Struct

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.replicas.decision import ReplicaState


class CheckFailed(ClusterError):
    """A step of a check or repair cannot be completed. No store was changed."""


class CheckRequest(Struct, frozen=True, tag="request"):
    """To the active node: run a check at an index above `after_index`."""

    after_index: int


class FileQuery(Struct, frozen=True, tag="files"):
    """From the active node, before the check record: verify and repair the files, and report the progress.

    The queries of one check have the same `after_index`.
    """

    after_index: int


class DigestQuery(Struct, frozen=True, tag="query"):
    """From the active node: hash the state at `index`, and report the progress."""

    index: int


class CheckOutcome(Struct, frozen=True, tag="outcome"):
    """From the active node: the receiver's result, and whether it is its turn to be repaired."""

    index: int
    state: ReplicaState
    agreed_digest: bytes | None
    may_repair: bool = False
    has_matching_node: bool = True


class ChunkQuery(Struct, frozen=True, tag="chunk"):
    """To the active node: send the next chunk of its state at `index`."""

    index: int


class ReplicaReport(Struct, frozen=True, kw_only=True):
    """The response to every message."""

    digest: bytes | None = None
    record_count: int = 0
    record_total: int = 0
    unreadable_count: int = 0
    is_repairable: bool = False
    is_repairing: bool = False
    repair_error: str = ""
    chunk: bytes = b""
    file_problems: str = ""
    """What the node could not repair from its own files."""
    file_repairs: str = ""
    """What it has repaired since its last check."""


CheckMessage = CheckRequest | FileQuery | DigestQuery | CheckOutcome | ChunkQuery
SendMessage = Callable[[str, CheckMessage], Awaitable[ReplicaReport]]
"""Sends a message to the node with an ID, which may be this node. Raises ClusterError."""
