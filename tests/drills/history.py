"""Record the clients' operations, and check that the history is linearizable.

Every write has a unique value and KV v2 numbers the versions of a key, so the order of writes is known. The check,
which is NP-hard in general, therefore reduces to a sort.
"""

from dataclasses import dataclass, field
from enum import Enum


class Outcome(Enum):
    """The result of a request, as its client saw it."""

    DONE = "done"
    REJECTED = "refused"  # it certainly had no effect
    UNKNOWN = "unknown"  # it may have happened


class Violation(AssertionError):
    """An invariant was violated."""


@dataclass(slots=True)
class Operation:
    """A request, timed on one monotonic clock. A read holds the value and version that it saw, or 0 for none."""

    key: str
    is_write: bool
    node_name: str
    started_at: float
    ended_at: float = float("inf")
    outcome: Outcome = Outcome.UNKNOWN
    value: int = 0
    version: int = 0

    def __str__(self) -> str:
        kind = "write" if self.is_write else "read"
        return (
            f"{kind} of {self.key} = {self.value} (version {self.version}) at {self.node_name},"
            f" {self.started_at:.4f} to {self.ended_at:.4f}, {self.outcome.value}"
        )


@dataclass
class History:
    """All operations of a run, append-only."""

    operations: list[Operation] = field(default_factory=list)

    def count(self, outcome: Outcome, *, is_write: bool) -> int:
        return sum(o.outcome is outcome and o.is_write is is_write for o in self.operations)

    def check(self, final: dict[str, dict[int, int]]) -> None:
        """Raise Violation unless the history is linearizable.

        `final` holds each key's retained values by version after the run, including the latest.
        """
        by_key: dict[str, list[Operation]] = {}
        for operation in self.operations:
            by_key.setdefault(operation.key, []).append(operation)
        for key, operations in by_key.items():
            _check_versions(key, operations, final.get(key, {}))
            check_real_time(operations)


def _check_versions(key: str, operations: list[Operation], final: dict[int, int]) -> None:
    """Check that each version has one value, written once by a request that was not rejected."""
    writes = {o.value: o for o in operations if o.is_write}
    values = dict(final)
    last = max(final, default=0)
    seen = [o for o in operations if o.outcome is Outcome.DONE and o.version]
    for operation in seen:
        if values.setdefault(operation.version, operation.value) != operation.value:
            raise Violation(f"version {operation.version} of {key} has two values: {operation}")
        if operation.version > last:
            raise Violation(f"{operation}, but {key} ends at version {last}: it was lost")
    for value in values.values():
        if value not in writes:
            raise Violation(f"{key} holds {value}, which nobody wrote")
        if writes[value].outcome is Outcome.REJECTED:
            raise Violation(f"refused, and yet it happened: {writes[value]}")
    happened = {o.value for o in operations if o.is_write and o.outcome is Outcome.DONE}
    if len(set(values.values())) != len(values):
        raise Violation(f"a write of {key} happened twice")
    if last > len(happened) + sum(o.is_write and o.outcome is Outcome.UNKNOWN for o in operations):
        raise Violation(f"{key} has {last} versions, more than were written")
    if last < len(happened):
        raise Violation(f"{key} has {last} versions, but {len(happened)} writes were acknowledged")


def check_real_time(operations: list[Operation]) -> None:
    """Check that no operation sees an older version than one that completed before it started."""
    done = [o for o in operations if o.outcome is Outcome.DONE]
    by_end = sorted(done, key=lambda o: o.ended_at)
    newest: Operation | None = None
    at = 0
    for operation in sorted(done, key=lambda o: o.started_at):
        while at < len(by_end) and by_end[at].ended_at < operation.started_at:
            if newest is None or by_end[at].version > newest.version:
                newest = by_end[at]
            at += 1
        if newest is None:
            continue
        if operation.version < newest.version or (operation.is_write and operation.version == newest.version):
            raise Violation(f"not linearizable: {operation} began after this had ended: {newest}")
