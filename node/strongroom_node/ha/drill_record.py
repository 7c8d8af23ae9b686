"""The stored record of the latest failover drill, and the rules for when the next one may start. No I/O."""

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from msgspec import Struct, field, msgpack

DRILL_KEY: Final = "core/drill"

MOUNT_PATH: Final = "strongroom-drill/"
"""Path of the temporary KV mount. It is fixed, so that a policy can name it."""

WARMUP_SECONDS: Final = 2.0
"""Delay between the request and the fault, so that the caller can receive the response and start its test load."""

COOLDOWN_SECONDS: Final = 60.0
"""Minimum time between the planned end of a drill and the next one. The temporary mount is then removed."""

SILENCE_SECONDS_MIN: Final = 1
SILENCE_SECONDS_MAX: Final = 30
SILENCE_SECONDS_DEFAULT: Final = 5
"""Default duration of a `silence` drill, in which a node stops responding to the others to simulate a partition.

It exceeds the leader lease of a database storage backend (3 s), so the cluster fails over with every backend.
"""

DrillKind = Literal["step-down", "silence"]
DrillState = Literal["running", "completed", "aborted"]


class DrillRecord(Struct, frozen=True, kw_only=True):
    """One drill. Its `id` is the accessor of its temporary mount, and `start_time` is in Unix seconds."""

    id: str
    kind: DrillKind
    fault_duration_seconds: int = field(name="seconds")
    node_id: str
    start_time: float
    state: DrillState = "running"
    abort_reason: str = ""
    successor_id: str = ""

    @property
    def expire_time(self) -> float:
        """Return the time at which the cooldown ends and the temporary mount is removed."""
        return self.start_time + WARMUP_SECONDS + self.fault_duration_seconds + COOLDOWN_SECONDS

    def is_expired(self, now: float) -> bool:
        """Return whether the cooldown is over.

        A drill that starts far in the future also counts as expired, so that a clock set back does not block drills.
        """
        return not self.start_time - COOLDOWN_SECONDS <= now < self.expire_time


@dataclass(frozen=True, slots=True)
class Standbys:
    """The nodes that could take over, as node ID to `host:port`, and how many of them a failover needs."""

    addresses: Mapping[str, str]
    required: int
    unhealthy: frozenset[str] = frozenset()


def decode_drill_record(packed: bytes) -> DrillRecord:
    """Decode the record at `DRILL_KEY`."""
    return msgpack.decode(packed, type=DrillRecord)


def find_cooldown_blocker(latest: DrillRecord | None, now: float) -> str:
    """Return why the latest drill blocks a new one, or an empty string."""
    if latest is None or latest.is_expired(now):
        return ""
    cause = "another drill is running" if latest.state == "running" else "the last drill was less than a minute ago"
    return f"{cause}; retry in {math.ceil(latest.expire_time - now)} s"


def format_nodes(node_ids: Collection[str], addresses: Mapping[str, str]) -> str:
    """Name nodes with their cluster addresses, because a generated ID means nothing to an operator."""
    return ", ".join(f"{node_id} at {addresses[node_id]}" for node_id in node_ids)


def find_failure_tolerance_blocker(standbys: Standbys, available: Collection[str]) -> str:
    """Return why the cluster would not survive the loss of its active node, or an empty string."""
    if len(available) >= standbys.required:
        return ""
    missing = sorted(set(standbys.addresses) - set(available))
    detail = f" (down, sealed or unhealthy: {format_nodes(missing, standbys.addresses)})" if missing else ""
    return (
        f"the cluster has no failure tolerance: a failover needs {standbys.required} healthy"
        f" standby{'' if standbys.required == 1 else 's'}, and it has {len(available)}{detail}"
    )
