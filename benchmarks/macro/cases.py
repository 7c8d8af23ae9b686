"""The cases of a short and of a full comparison, and their target ratios."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import MISSING, dataclass, fields, replace
from typing import Any

from benchmarks.macro.certificates import CERTIFICATES
from benchmarks.macro.workloads import NAMESPACE_WORKLOADS, TOKEN_WORKLOADS, WORKLOADS

ALL_WORKLOADS = {**WORKLOADS, **CERTIFICATES, **NAMESPACE_WORKLOADS, **TOKEN_WORKLOADS}
"""All workloads by name. The PKI workloads have their own plan."""

CLOSED, OPEN = "closed", "open"
HEAVY = ("kv-read", "kv-write", "encrypt", "token-lookup")
"""The most frequent requests in typical installations."""

COMMON = (*HEAVY, "kv-list", "sign", "login")
"""The workloads that are also compared with Vault: the most frequent ones, and those in which our lead is smallest."""


@dataclass(frozen=True, slots=True)
class Case:
    """A workload with its cluster and client configuration."""

    workload: str
    nodes: int = 1
    to: str = "leader"
    connections: int = 32
    value_bytes: int = 1024
    tls: bool = False
    audit: bool = False
    """Whether every server has a file audit device."""
    loop: str = CLOSED
    rate: int = 0
    """Requests per second, the same for every server; 0 leaves the rate to `loop`."""
    reconnects: bool = False
    """Whether each request has a new connection."""
    curve: str = ""
    """The client's only key exchange group, by OpenSSL's name. The default depends on the machine's `openssl.cnf`."""

    @property
    def differences(self) -> dict[str, Any]:
        """The workload and the non-default fields; `Case(**differences)` is the same case."""
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        defaults = {field.name: field.default for field in fields(self) if field.default is not MISSING}
        return {name: value for name, value in values.items() if name not in defaults or value != defaults[name]}

    @property
    def is_production(self) -> bool:
        return self in PRODUCTION

    @property
    def is_published(self) -> bool:
        """Whether the results compare this case with both peers, in longer rounds."""
        return self in AUDITED or self in PRODUCTION

    @property
    def includes_vault(self) -> bool:
        return self.is_published or (self.workload in COMMON and self == Case(self.workload))

    def __str__(self) -> str:
        if self.is_production:
            return f"{self.workload}, production"
        words = [self.workload]
        words += [f"{self.nodes} nodes, {self.to}"] if self.nodes > 1 else []
        words += (
            [f"{self.connections} connection{'s' if self.connections > 1 else ''}"] if self.connections != 32 else []
        )
        words += [f"{self.value_bytes} bytes"] if self.value_bytes != 1024 else []
        words += [name for name in ("tls", "audit") if getattr(self, name)]
        words += ["open loop"] if self.loop == OPEN else []
        words += [f"{self.rate} per second"] if self.rate else []
        words += ["new connections"] if self.reconnects else []
        words += [self.curve] if self.curve else []
        return ", ".join(words)


PUBLISHED_WORKLOADS = ("kv-read", "kv-write", "encrypt")

AUDITED = tuple(Case(name, connections=count, audit=True) for count in (1, 4, 32) for name in PUBLISHED_WORKLOADS)
"""One node with a file audit device, from a single client, whose requests share no sync, to a saturated node."""

PRODUCTION = tuple(Case(name, nodes=3, to="all", tls=True, audit=True) for name in PUBLISHED_WORKLOADS)
"""The configuration that people run: three nodes, TLS, a file audit device, and clients on all nodes."""

PUBLISHED_ROUNDS_MIN, PUBLISHED_SECONDS_MIN = 3, 1.0
"""The documents quote these cases, so even the short plan measures them for this long."""

SECONDS_MIN: Mapping[str, float] = {"login": 5.0}
"""Minimum duration of a round.

A server that processes all logins concurrently responds in bursts, about once a second, so a shorter round counts the
responses but only part of the work.
"""

KUBERNETES_LOGIN = "kubernetes-login"
WARM_REQUESTS_MIN: Mapping[str, int] = {KUBERNETES_LOGIN: 96}
"""Unmeasured requests before each round, during which a server reopens its connections to an external system."""

CPU_TARGETS: Mapping[str, float] = {
    "kv-read": 7.0,
    "kv-read-new": 7.0,
    "kv-write": 5.0,
    "encrypt": 6.0,
    "decrypt": 6.0,
    "encrypt-batch": 4.0,
    "sign": 5.0,
    "token-lookup": 7.0,
    "pki-issue": 4.0,
    "pki-sign": 3.5,
    "pki-issue-plain": 2.5,
    "pki-issue-rsa": 1.1,
    "pki-ocsp": 8.0,
    "pki-ocsp-nonce": 4.0,
    "pki-ca": 6.0,
    "pki-revoke": 8.0,
    "pki-revoke-full": 50.0,
}
"""Target ratio of the peer's CPU time per request to ours, on one node with 32 connections and 1 KiB values."""

CLUSTER_CPU_TARGETS: Mapping[tuple[str, str], float] = {
    ("kv-write", "leader"): 5.0,
    ("kv-write", "standby"): 5.0,
    ("kv-read", "standby"): 6.0,
}
"""Target CPU ratio on three nodes, by the node that receives the request. The CPU time of all nodes counts."""

CLUSTER_SPEED_TARGETS: Mapping[tuple[str, str], float] = {("kv-write", "leader"): 4.0, ("kv-mixed", "all"): 5.0}
"""Target throughput ratio on three nodes, with 1 KiB values and at least 32 connections."""

PUBLISHED_CPU_TARGETS: Mapping[Case, float] = {
    Case("kv-read", connections=1, audit=True): 6.0,
    Case("kv-write", connections=1, audit=True): 4.0,
    Case("encrypt", connections=1, audit=True): 6.0,
    Case("kv-write", audit=True): 10.0,
    Case("encrypt", audit=True): 8.0,
    **dict.fromkeys(PRODUCTION, 7.0),
}

LONE_LATENCY_SHARE_MAX = 0.5
"""The target for the median latency of one audited connection, as a share of each peer's."""

PEERS = ("openbao", "vault")
AUDITED_CPU_TARGET = 3.5
TLS_CPU_TARGET = 4.0


def get_cpu_target(case: Case) -> float:
    """Return the target CPU ratio of a case, or 0 if it has none."""
    if case in PUBLISHED_CPU_TARGETS:
        return PUBLISHED_CPU_TARGETS[case]
    default_case = Case(case.workload)
    if case == default_case:
        return CPU_TARGETS.get(case.workload, 0.0)
    if case == Case(case.workload, nodes=3, to=case.to):
        return CLUSTER_CPU_TARGETS.get((case.workload, case.to), 0.0)
    if case.workload in CPU_TARGETS and case == replace(default_case, audit=True):
        return AUDITED_CPU_TARGET
    if case.workload in CPU_TARGETS and case == replace(default_case, tls=True):
        return TLS_CPU_TARGET
    return 0.0


def compute_lead(row: Mapping[str, Any]) -> float:
    """Return the CPU ratio to the peer that comes closest."""
    return min(row["cpu_ratio"], row.get("vault", row)["cpu_ratio"])


def describe_missed_target(case: Case, row: Mapping[str, Any]) -> str:
    """Return a line that describes the missed target, or an empty string."""
    target = get_cpu_target(case)
    if (lead := compute_lead(row)) < target:
        return f"{case}: CPU {lead}x, wanted {target}x"
    if case in AUDITED and case.connections == 1:
        ours, theirs = row["strongroom"]["p50_us"], min(row[peer]["p50_us"] for peer in PEERS if peer in row)
        if ours > theirs * LONE_LATENCY_SHARE_MAX:
            return f"{case}: p50 {ours} us, the closest peer's {theirs} us"
    has_target = case.nodes == 3 and case.connections >= 32 and case.value_bytes == 1024
    target = CLUSTER_SPEED_TARGETS.get((case.workload, case.to), 0.0) if has_target else 0.0
    if row["speed_ratio"] < target:
        return f"{case}: throughput {row['speed_ratio']}x, wanted {target}x"
    ours, theirs = row["strongroom"]["p99_us"], row["openbao"]["p99_us"]
    if case.loop == OPEN and ours >= theirs:
        return f"{case}: p99 {ours} us, the peer's {theirs} us"
    return ""


def list_short_cases() -> Iterator[Case]:
    """Yield the cases that the results and the sizing page need."""
    yield from map(Case, COMMON)
    yield from AUDITED
    yield from (Case(name, nodes=3, to="all") for name in ("kv-read", "kv-write", "kv-mixed"))
    yield Case("kv-write", nodes=3, connections=256)
    yield from PRODUCTION


def list_full_cases() -> Iterator[Case]:
    """Yield cases that vary one parameter at a time."""
    for name in WORKLOADS:
        yield Case(name)
        yield Case(name, loop=OPEN)
        yield Case(name, tls=True)
        yield Case(name, audit=True)
        yield from (Case(name, nodes=3, to=to) for to in ("leader", "standby", "all"))
    for name in HEAVY:
        yield from (Case(name, connections=count) for count in (1, 8, 128, 512))
        yield Case(name, nodes=3, to="all", loop=OPEN)
    for name in ("kv-read", "kv-write", "encrypt"):
        yield from (Case(name, value_bytes=size) for size in (256, 4096, 16384, 65536))
    for name, to in (("kv-read", "standby"), ("kv-write", "leader")):
        yield from (Case(name, nodes=3, to=to, connections=count) for count in (1, 256))
    yield from (case for case in AUDITED if case != Case(case.workload, audit=True))
    yield from PRODUCTION


def list_published_cases() -> Iterator[Case]:
    yield from (*AUDITED, *PRODUCTION)


def list_pki_cases() -> Iterator[Case]:
    yield from map(Case, CERTIFICATES)


@dataclass(frozen=True, slots=True)
class Plan:
    """The cases to compare, and the duration of each round."""

    cases: Callable[[], Iterator[Case]]
    seconds: float
    kind: str = "compare"
    """The kind of the result file."""
    rounds: int = 3


PLANS = {
    "short": Plan(list_short_cases, 0.6, rounds=2),
    "audited": Plan(list_published_cases, PUBLISHED_SECONDS_MIN, "audited"),
    "full": Plan(list_full_cases, 1.5),
    "certificates": Plan(list_pki_cases, 1.5, "certificates", rounds=7),  # single rounds of `sign` differ by a fifth
}
