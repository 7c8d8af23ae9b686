"""What the clients and the operator saw in a run, and the checks of it. No I/O.

Registers are KV secrets that are overwritten. Facts are created once and revoked at most once: a secret exists, a token
has access, a ciphertext decrypts, a login succeeds. All times are of one monotonic clock.
"""

import math
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from drills.history import History, Operation, Outcome, Violation, check_real_time

FACT_KINDS = ("secret", "token", "ciphertext")
ACKNOWLEDGED_PER_ROUND_MIN = {"write": 10, "read": 5, "revocation": 1, "observation": 5} | dict.fromkeys(FACT_KINDS, 1)

SERVICE_SECONDS_MAX = 25.0
"""The longest wait of a client while a healthy majority is connected, rounded up from this sequence:

- 5 s until a node fails its health check: the deadline of a sync, or of a read index.
- 8.2 s until HAProxy removes it: an interval of 2 s, and two checks that time out after 3 s, 0.2 s apart.
- 7 s until a request times out that has reached the node just before.
- 3 s for the next request to wait for an election, with a `performance_multiplier` of 5.
"""

DIAGNOSIS_SECONDS_MAX = 15.0
"""How long a client may fail before `operator health` must list a critical problem.

A node finds a hung disk or an unreachable peer after 5 s, and HAProxy needs 8.2 s to leave a node. The manual promises
30 s, but few outages of a run last that long.
"""

RECOVERY_SECONDS_MAX = 10.0
"""How long a client may still fail once the cluster is well: 7 s for its request to time out, and 3 s for the next."""

LONG_OUTAGE_SECONDS = 30.0 + RECOVERY_SECONDS_MAX
"""Long enough to check the lists beyond the 30 s that the manual promises."""

LONG_OUTAGE_LISTS_MIN = 3
"""The checked lists of one long outage. It has time for 15, unless the command is slow or gets no response."""

STORE_BYTES_MAX = 48 << 20
"""16 MiB for the records of a run, and 32 MiB for the pages that a replica check pins.

The clients write at most 20 entries a second, each of which adds 50 KiB during a check. A check waits 12 s for a node
that does not respond, and a node keeps its state for 20 s more if the active node then fails.
"""

DIRECTORY_BYTES_MAX = 3 * STORE_BYTES_MAX + (256 << 20)
"""The manual's rule for the size of a node's volume."""

MEMORY_BYTES_MAX = 256 << 20
"""Half of the 512 MiB in which the manual fits a node with two workers. These nodes have none."""

USAGE_BYTES_MAX = {"store": STORE_BYTES_MAX, "directory": DIRECTORY_BYTES_MAX, "memory": MEMORY_BYTES_MAX}

_DIFFERENCE = re.compile(r"replicas differ.*")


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
    keeps_credentials: bool = False

    def may_discard(self, request: Span | Operation) -> bool:
        return request.ended_at >= self.keeps_until and request.started_at < self.completed_at

    def must_discard(self, request: Span | Operation) -> bool:
        return request.started_at > self.discards_from and request.ended_at < self.completed_at


@dataclass(frozen=True)
class ProblemList:
    """What `operator health` would have printed: the severity of each code."""

    severities: Mapping[str, str]

    @property
    def is_obtained(self) -> bool:
        return "no_response" not in self.severities

    @property
    def reports_outage(self) -> bool:
        """Require a critical entry, because a run always has warnings."""
        return "critical" in self.severities.values()


@dataclass(frozen=True)
class Sample:
    """A short interval. `seconds` omits the time for which a busy machine gave a node no CPU."""

    ended_at: float
    seconds: float
    waiting_clients: Collection[str]  # not served in it, although the cluster had a healthy majority
    failing_clients: Collection[str] = ()  # not served in it, with or without a majority
    problem_lists: Sequence[ProblemList] = ()  # received in it


@dataclass(frozen=True)
class Usage:
    node_name: str
    store_bytes: int
    directory_bytes: int
    memory_bytes: int


@dataclass
class Record:
    """The append-only record of a run. Clients use new registers after each rewind, because versions then repeat."""

    operations: list[Operation] = field(default_factory=list)
    facts: list[Fact] = field(default_factory=list)
    observations: list[Observation] = field(default_factory=list)
    rewinds: list[Rewind] = field(default_factory=list)
    acknowledged_ids: list[str] = field(default_factory=list)
    commits: list[tuple[int, float]] = field(default_factory=list)  # a write's log index and start time
    samples: list[Sample] = field(default_factory=list)
    usages: list[Usage] = field(default_factory=list)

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


def has_connected_majority(
    members: Collection[str], healthy: Collection[str], are_connected: Callable[[str, str], bool]
) -> bool:
    """Return whether a healthy member could lead: with those that it reaches, it is a majority."""
    return any(2 * sum(a == b or are_connected(a, b) for b in healthy) > len(members) for a in healthy)


def check_run_so_far(record: Record) -> None:
    """Apply the rules that need no final state, and therefore hold while requests are in flight."""
    for operations in _group_by_key(record.operations).values():
        check_real_time(operations)
    check_facts(record)
    check_service(record)
    check_diagnosis(record.samples)
    check_usage(record)


def _group_by_key(operations: Sequence[Operation]) -> dict[str, list[Operation]]:
    by_key = defaultdict(list)
    for operation in operations:
        by_key[operation.key].append(operation)
    return by_key


def check_registers(record: Record, final: Mapping[str, tuple[int, int]]) -> None:
    """Check linearizability, and each register's `final` version and value."""
    for key, operations in _group_by_key(record.operations).items():
        version, value = final.get(key, (0, 0))
        rewinds = [rewind for rewind in record.rewinds if rewind.completed_at > operations[0].started_at]
        values = {version: value} if version else {}
        if rewinds:
            done = [operation for operation in operations if operation.outcome is Outcome.DONE and operation.version]
            _check_rewound_register(done, rewinds, version, value)
            written = {o.value for o in operations if o.is_write and o.outcome is not Outcome.REJECTED}
            if version and value not in written:
                raise Violation(f"{key} holds {value} after a restore or recovery, which was rejected or never written")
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
    """Check that no fact was lost or revived, except by an earlier rewind. A restore affects only secrets."""
    for observation in record.observations:
        fact = observation.fact
        span = observation.span
        rewinds = [
            rewind
            for rewind in record.rewinds
            if rewind.completed_at < span.ended_at and (fact.kind == "secret" or not rewind.keeps_credentials)
        ]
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


def check_service(record: Record) -> float:
    """Check that a healthy majority served every client in time, and return the longest wait."""
    waits: dict[str, float] = {}
    longest_seconds = 0.0
    for sample in record.samples:
        waits = {client: waits.get(client, 0) + sample.seconds for client in sample.waiting_clients}
        longest_seconds = max([longest_seconds, *waits.values()])
        if late_clients := [client for client, seconds in waits.items() if seconds > SERVICE_SECONDS_MAX]:
            raise Violation(
                f"not served for {SERVICE_SECONDS_MAX:.0f} s although a healthy majority is connected:"
                f" {', '.join(late_clients)}, at {sample.ended_at:.1f}"
            )
    return longest_seconds


def check_diagnosis(samples: Sequence[Sample]) -> int:
    """Check that every list of problems reported the outage of a failing client, and return how many were checked.

    A list counts only if the client fails for `RECOVERY_SECONDS_MAX` more. Otherwise, the outage may have been over.
    """
    waits: dict[str, float] = {}
    pending: list[tuple[Sample, dict[str, float]]] = []  # with the wait at which each client proves the outage
    checked_count = 0
    for sample in samples:
        waits = {client: waits.get(client, 0) + sample.seconds for client in sample.failing_clients}
        undecided = []
        for earlier, limits in pending:
            remaining = {client: limit for client, limit in limits.items() if client in waits}
            if any(waits[client] > limit for client, limit in remaining.items()):
                checked_count += _check_problem_lists(earlier, remaining)
            elif remaining:
                undecided.append((earlier, remaining))
        pending = undecided
        late = {client: seconds for client, seconds in waits.items() if seconds >= DIAGNOSIS_SECONDS_MAX}
        if late and sample.problem_lists:
            pending.append((sample, {client: seconds + RECOVERY_SECONDS_MAX for client, seconds in late.items()}))
    return checked_count


def _check_problem_lists(sample: Sample, clients: Collection[str]) -> int:
    obtained = [problem_list for problem_list in sample.problem_lists if problem_list.is_obtained]
    for problem_list in obtained:
        if not problem_list.reports_outage:
            raise Violation(
                f"no critical problem is listed although clients have failed for {DIAGNOSIS_SECONDS_MAX:.0f} s:"
                f" {', '.join(clients)}, at {sample.ended_at:.1f}; the list: {problem_list.severities or 'empty'}"
            )
    return len(obtained)


def measure_outage(samples: Sequence[Sample]) -> float:
    """Return the seconds for which the client with the longest current wait has been failing."""
    waits: dict[str, float] = {}
    for sample in samples:
        waits = {client: waits.get(client, 0) + sample.seconds for client in sample.failing_clients}
    return max(waits.values(), default=0)


def check_long_outage(checked_count: int) -> None:
    """Reject an outage whose lists passed only because the command got none through the load balancer."""
    if checked_count < LONG_OUTAGE_LISTS_MIN:
        raise Violation(f"only {checked_count} lists of problems were obtained during a long outage")


def check_usage(record: Record) -> dict[str, int]:
    """Check each node's disk and memory use, and return the peaks in MiB."""
    peaks = {}
    for name, limit in USAGE_BYTES_MAX.items():
        size, node_name = max(((getattr(u, f"{name}_bytes"), u.node_name) for u in record.usages), default=(0, ""))
        if size > limit:
            raise Violation(f"the {name} of {node_name} has grown to {size >> 20} MiB, above {limit >> 20} MiB")
        peaks[name] = size >> 20
    return peaks


def check_connections(peaks: Mapping[str, int], limit: int) -> None:
    """Check the highest number of database connections of each node."""
    for name, count in peaks.items():
        if not count:
            raise Violation(f"no database connection of {name} was measured")
        if count > limit:
            raise Violation(f"{name} had {count} database connections, above {limit}")


def check_audit(record: Record, audited_ids: Collection[str]) -> None:
    if missing := [request_id for request_id in record.acknowledged_ids if request_id not in audited_ids]:
        raise Violation(f"{len(missing)} acknowledged requests are not audited: {missing[:10]}")


def check_replicas(states: Mapping[str, str], members: Collection[str]) -> None:
    """Check the result of a replica check."""
    if any(states.get(name) != "match" for name in members):
        raise Violation(f"replicas differ: {states}")


def check_differences(logs: Mapping[str, str], damaged: Collection[str]) -> None:
    """Check that the replica checks in the nodes' `logs` found no difference but that of a `damaged` node."""
    for name, log in logs.items():
        for line in _DIFFERENCE.findall(log):
            corrupt = set(re.findall(r"(\w+):corrupt", line))
            disputed = set(re.findall(r"(\w+):disputed", line))
            if corrupt.difference(damaged) or (corrupt | disputed).isdisjoint(damaged):
                raise Violation(f"{name} has logged: {line}")


def check_coverage(record: Record, round_count: int) -> None:
    """Reject a run whose other checks passed only for lack of traffic or of measurements."""
    counts = record.count_acknowledged()
    for kind, minimum in ACKNOWLEDGED_PER_ROUND_MIN.items():
        if counts[kind] < minimum * round_count:
            raise Violation(f"too little was acknowledged to prove anything: {counts[kind]} of kind {kind}")
    if not check_service(record):
        raise Violation("no client's wait was measured while a healthy majority was connected")
    if not any(each.is_obtained for sample in record.samples for each in sample.problem_lists):
        raise Violation("no list of problems was measured")
    for name in USAGE_BYTES_MAX:
        if not any(getattr(usage, f"{name}_bytes") for usage in record.usages):  # a failed measurement is 0
            raise Violation(f"no node's {name} was measured")
