"""What the clients and the operator saw in a run, and the checks of it. No I/O.

Registers are KV secrets that are overwritten. Facts are created once and revoked at most once: a secret exists, a token
has access, a ciphertext decrypts. All times are of one monotonic clock.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from drills.history import History, Operation, Outcome, Violation

FACT_KINDS = ("secret", "token", "ciphertext")
ACKNOWLEDGED_PER_ROUND_MIN = {"write": 10, "read": 5, "revocation": 1, "observation": 5} | dict.fromkeys(FACT_KINDS, 1)


@dataclass(frozen=True)
class Span:
    """The duration of a request. One that was not acknowledged may take effect at any later time."""

    started_at: float
    ended_at: float = math.inf


@dataclass
class Fact:
    kind: str
    name: str
    creation: Span
    revocation: Span | None = None


@dataclass(frozen=True)
class Observation:
    fact: Fact
    holds: bool
    node_name: str
    span: Span


@dataclass(frozen=True)
class Rewind:
    """A restore or recovery, with the loss that it may cause. No request is in flight at `completed_at`."""

    keeps_until: float
    completed_at: float
    discards_from: float = math.inf

    def may_discard(self, request: Span | Operation) -> bool:
        return request.ended_at >= self.keeps_until and request.started_at < self.completed_at

    def must_discard(self, request: Span | Operation) -> bool:
        return request.started_at > self.discards_from and request.ended_at < self.completed_at


@dataclass
class Record:
    """The append-only record of a run. Clients use new registers after each rewind, because versions then repeat."""

    operations: list[Operation] = field(default_factory=list)
    facts: list[Fact] = field(default_factory=list)
    observations: list[Observation] = field(default_factory=list)
    rewinds: list[Rewind] = field(default_factory=list)
    acknowledged_ids: list[str] = field(default_factory=list)
    commits: list[tuple[int, float]] = field(default_factory=list)  # a write's log index and start time

    def count_acknowledged(self) -> Counter[str]:
        counts = Counter("write" if o.is_write else "read" for o in self.operations if o.outcome is Outcome.DONE)
        counts.update(fact.kind for fact in self.facts)
        counts["revocation"] = sum(bool(f.revocation and f.revocation.ended_at < math.inf) for f in self.facts)
        counts["observation"] = len(self.observations)
        return counts

    def find_time_covered_by(self, index: int) -> float:
        """Return a time such that the current log, up to `index`, has every write that was acknowledged before it."""
        rewound_at = self.rewinds[-1].completed_at if self.rewinds else 0.0
        return max([rewound_at, *(started_at for commit, started_at in self.commits if commit <= index)])


def check_registers(record: Record, final: Mapping[str, tuple[int, int]]) -> None:
    """Check linearizability, and each register's `final` version and value."""
    by_key = defaultdict(list)
    for operation in record.operations:
        by_key[operation.key].append(operation)
    for key, operations in by_key.items():
        version, value = final.get(key, (0, 0))
        rewinds = [rewind for rewind in record.rewinds if rewind.completed_at > operations[0].started_at]
        values = {version: value} if version else {}
        if rewinds:
            done = [operation for operation in operations if operation.outcome is Outcome.DONE and operation.version]
            _check_rewound_register(done, rewinds, version, value)
            values = {operation.version: operation.value for operation in done}
        History(operations).check({key: values})


def _check_rewound_register(done: Sequence[Operation], rewinds: Sequence[Rewind], version: int, value: int) -> None:
    for operation in done:
        is_missing = operation.version > version or (operation.version == version and operation.value != value)
        if is_missing and not any(rewind.may_discard(operation) for rewind in rewinds):
            raise Violation(f"lost beyond what the restore or recovery reported: {operation}")
        if operation.is_write and operation.value == value and any(each.must_discard(operation) for each in rewinds):
            raise Violation(f"survived the restore of an earlier snapshot: {operation}")


def check_facts(record: Record) -> None:
    """Check that no fact was lost or revived, except by an earlier rewind."""
    for observation in record.observations:
        fact = observation.fact
        span = observation.span
        rewinds = [rewind for rewind in record.rewinds if rewind.completed_at < span.ended_at]
        if not observation.holds:
            may_be_revoked = fact.revocation and fact.revocation.started_at < span.ended_at
            if _is_in_effect(fact.creation, span, rewinds) and not may_be_revoked:
                raise Violation(f"{fact.kind} lost: {observation}")
        elif fact.revocation and _is_in_effect(fact.revocation, span, rewinds):
            raise Violation(f"{fact.kind} revived: {observation}")
        elif fact.kind != "ciphertext" and any(rewind.must_discard(fact.creation) for rewind in rewinds):
            raise Violation(f"{fact.kind} survived the restore of an earlier snapshot: {observation}")


def _is_in_effect(write: Span, read: Span, rewinds: Sequence[Rewind]) -> bool:
    return write.ended_at < read.started_at and not any(rewind.may_discard(write) for rewind in rewinds)


def check_audit(record: Record, audited_ids: Collection[str]) -> None:
    if missing := [request_id for request_id in record.acknowledged_ids if request_id not in audited_ids]:
        raise Violation(f"{len(missing)} acknowledged requests are not audited: {missing[:10]}")


def check_replicas(states: Mapping[str, str], logs: Mapping[str, str]) -> None:
    """Check the result of a replica check, and that no earlier one has repaired a difference. Both are by member."""
    for name, log in logs.items():
        if states.get(name) != "match" or "replicas differ" in log:
            raise Violation(f"replicas differ or have differed, see the log of {name}: {states}")


def check_coverage(record: Record, round_count: int) -> None:
    """Reject a run whose other checks passed only for lack of traffic."""
    counts = record.count_acknowledged()
    for kind, minimum in ACKNOWLEDGED_PER_ROUND_MIN.items():
        if counts[kind] < minimum * round_count:
            raise Violation(f"too little was acknowledged to prove anything: {counts[kind]} of kind {kind}")
