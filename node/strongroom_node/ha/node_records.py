"""The stored record of each node: its addresses, hostname and version.

A standby periodically sends its record to the active node (an echo), which stores it if it has changed. Only the active
node knows the time of each node's last echo.
"""

import platform
import time
from collections.abc import Callable
from typing import Any, Final

from msgspec import DecodeError, Struct, field, msgpack
from msgspec.structs import replace

from strongroom_node.ha.departures import DepartureStore
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_storage.barrier.barrier import Barrier

NODES_MAX: Final = 128
TEXT_CHARACTERS_MAX: Final = 512


class NodeRecord(Struct, frozen=True, kw_only=True):
    """A node's API and cluster addresses, hostname and version. A `non_voter` is never promoted."""

    api_address: str = ""
    cluster_address: str = ""
    hostname: str = ""
    version: str = ""
    non_voter: bool = False
    trusted_ca: str = field(name="trusts", default="")
    """The fingerprint of the latest cluster CA that the node trusts."""
    issuing_ca: str = field(name="shows", default="")
    """The fingerprint of the cluster CA that signed the node's certificate."""
    is_balanced: bool = False
    """Whether the load balancer is expected to use the node; see `balancer.py`."""

    @property
    def cluster_endpoint(self) -> str:
        """Return the cluster address as host:port. An old record has the scheme as it was configured."""
        return self.cluster_address.rpartition("://")[2]


def is_valid_record(record: NodeRecord) -> bool:
    """Return whether a reported record is safe to store: its strings are short and printable."""
    return all(
        len(text) <= TEXT_CHARACTERS_MAX and text.isprintable()
        for text in (
            record.api_address,
            record.cluster_address,
            record.hostname,
            record.version,
            record.trusted_ca,
            record.issuing_ca,
        )
    )


def decode_echo(payload: bytes) -> NodeRecord:
    """Decode and validate the record in another node's echo. Raises BadRequest."""
    try:
        record = msgpack.decode(payload, type=NodeRecord)
    except DecodeError as error:
        raise BadRequest("the echo request cannot be decoded") from error
    if not is_valid_record(record):
        raise BadRequest("the echo request contains invalid values")
    return record


def format_node(record: NodeRecord, last_echo_at: float | None, *, is_active: bool) -> dict[str, Any]:
    """Format a node for `sys/ha-status`. `last_echo_at` is its last echo in Unix seconds, or None if unknown."""
    return {
        "hostname": record.hostname,
        "api_address": record.api_address,
        "cluster_address": record.cluster_address,
        "active_node": is_active,
        "last_echo": None if last_echo_at is None else format_rfc3339(last_echo_at),
        "version": record.version,
        "upgrade_version": record.version,
        "redundancy_zone": "",
    }


def format_leader(record: NodeRecord, active_since: str, *, is_self: bool) -> dict[str, Any]:
    """Format the active node for `sys/leader`. `record` is empty if the active node is unknown."""
    return {
        "ha_enabled": True,
        "is_self": is_self,
        "active_time": active_since if is_self else "0001-01-01T00:00:00Z",
        "leader_address": record.api_address,
        "leader_cluster_address": record.cluster_address,
        "performance_standby": False,
        "performance_standby_last_remote_wal": 0,
    }


def build_own_record(api_address: str, cluster_address: str, version: str) -> NodeRecord:
    """Build the record that this node reports."""
    return NodeRecord(
        api_address=api_address, cluster_address=cluster_address, hostname=platform.node(), version=version
    )


class NodeRecordStore:
    """The records of all nodes. `monotonic` returns monotonic seconds."""

    def __init__(self, barrier: Barrier, monotonic: Callable[[], float], now: Callable[[], float] = time.time) -> None:
        self.departures = DepartureStore(barrier, now)
        self._view = barrier.view("core/raft/nodes/")
        self._barrier = barrier
        self._node_ids: list[str] = []
        self._listed_epoch: int | None = None
        self._monotonic = monotonic
        self._echo_times: dict[str, float] = {}

    def find(self, node_id: str) -> NodeRecord:
        """Return a node's record, or an empty record if there is none."""
        return self._view.get_cached(node_id, _decode_record) or NodeRecord()

    def all(self) -> dict[str, NodeRecord]:
        """Return all records by node ID. Idle nodes poll this, so the IDs are cached until the store changes."""
        self._barrier.require_unsealed()
        epoch = self._barrier.backend.epoch
        if epoch != self._listed_epoch:
            self._node_ids = self._view.list_page("", limit=NODES_MAX)
            self._listed_epoch = epoch
        return {name: self.find(name) for name in self._node_ids}

    async def store_record(self, node_id: str, reported_record: NodeRecord) -> None:
        """Store the record that a node reports, if it has changed. Call on the active node.

        The stored flags are preserved, because an operator or the active node sets them.
        """
        self._echo_times[node_id] = self._monotonic()
        with self._view.transaction() as tx:
            stored = tx.get_cached(node_id, _decode_record)
            record = reported_record if stored is None else _copy_flags(stored, reported_record)
            if record == stored:
                return
            tx.put(node_id, msgpack.encode(record))
        await tx.commit()

    def confirm_record(self, node_id: str, reported_record: NodeRecord) -> bool:
        """Count an echo that needs no write, and return whether this is one. The first in each term never is."""
        stored = self.find(node_id)
        if node_id not in self._echo_times or stored != _copy_flags(stored, reported_record):
            return False
        self._echo_times[node_id] = self._monotonic()
        return True

    async def set_non_voter(self, node_id: str, *, non_voter: bool) -> None:
        """Set whether a node is a permanent non-voter."""
        with self._view.transaction() as tx:
            stored = tx.get_cached(node_id, _decode_record) or NodeRecord()
            tx.put(node_id, msgpack.encode(replace(stored, non_voter=non_voter)))
        await tx.commit()

    async def set_balanced(self, node_id: str, *, is_balanced: bool) -> None:
        """Set whether the load balancer is expected to use a node, unless the node has no record."""
        with self._view.transaction() as tx:
            if (stored := tx.get_cached(node_id, _decode_record)) is None:
                return
            tx.put(node_id, msgpack.encode(replace(stored, is_balanced=is_balanced)))
        await tx.commit()

    async def delete_record(self, node_id: str) -> None:
        """Delete the record of a removed node, and record its departure."""
        await self.departures.record([node_id])
        self._echo_times.pop(node_id, None)
        with self._view.transaction() as tx:
            tx.delete(node_id)
        await tx.commit()

    def measure_echo_age(self, node_id: str) -> float | None:
        """Return the time since a node's last echo, or None if it has sent none since this node became active."""
        last_echo_at = self._echo_times.get(node_id)
        return None if last_echo_at is None else self._monotonic() - last_echo_at

    def reset_echo_times(self) -> None:
        """Clear the echo times when this node becomes active."""
        self._echo_times.clear()


def _copy_flags(stored: NodeRecord, reported_record: NodeRecord) -> NodeRecord:
    return replace(reported_record, non_voter=stored.non_voter, is_balanced=stored.is_balanced)


def _decode_record(packed: bytes) -> NodeRecord:
    return msgpack.decode(packed, type=NodeRecord)
