"""The cases of a short and of a full comparison, and their target ratios."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import MISSING, dataclass, fields, replace
from typing import Any

from benchmarks.macro.certificates import CERTIFICATES
from benchmarks.macro.workloads import NAMESPACE_WORKLOADS, WORKLOADS

ALL_WORKLOADS = {**WORKLOADS, **CERTIFICATES, **NAMESPACE_WORKLOADS}
"""All workloads by name. The PKI workloads have their own plan."""

CLOSED, OPEN = "closed", "open"
HEAVY = ("kv-read", "kv-write", "encrypt", "token-lookup")
"""The most frequent requests in typical installations."""

COMMON = (*HEAVY, "kv-mixed", "kv-list", "decrypt", "sign", "token-create", "login")
"""The workloads that are also compared with Vault."""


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
    def includes_vault(self) -> bool:
        return self.is_production or (self.workload in COMMON and self == Case(self.workload))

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
        return ", ".join(words)


PRODUCTION = tuple(Case(name, nodes=3, to="all", tls=True, audit=True) for name in ("kv-read", "kv-write", "encrypt"))
"""The configuration that people run: three nodes, TLS, a file audit device, and clients on all nodes."""

PRODUCTION_ROUNDS_MIN, PRODUCTION_SECONDS_MIN = 3, 1.5
"""The README quotes these cases, so even the short plan measures them for this long."""

SECONDS_MIN: Mapping[str, float] = {"login": 5.0}
"""Minimum duration of a round.

A server that processes all logins concurrently responds in bursts, about once a second, so a shorter round counts the
responses but only part of the work.
"""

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

AUDITED_CPU_TARGET = 3.5
TLS_CPU_TARGET = 4.0


def get_cpu_target(case: Case) -> float:
    """Return the target CPU ratio of a case, or 0 if it has none."""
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


def describe_missed_target(case: Case, row: Mapping[str, Any]) -> str:
    """Return a line that describes the missed target, or an empty string."""
    target = get_cpu_target(case)
    if row["cpu_ratio"] < target:
        return f"{case}: CPU {row['cpu_ratio']}x, wanted {target}x"
    has_target = case.nodes == 3 and case.connections >= 32 and case.value_bytes == 1024
    target = CLUSTER_SPEED_TARGETS.get((case.workload, case.to), 0.0) if has_target else 0.0
    if row["speed_ratio"] < target:
        return f"{case}: throughput {row['speed_ratio']}x, wanted {target}x"
    ours, theirs = row["strongroom"]["p99_us"], row["openbao"]["p99_us"]
    if case.loop == OPEN and ours >= theirs:
        return f"{case}: p99 {ours} us, the peer's {theirs} us"
    return ""


def list_short_cases() -> Iterator[Case]:
    """Yield the cases that the README, the summary of the report and the sizing page need."""
    yield from map(Case, (*COMMON, "kv-read-new"))
    yield from (Case(name, loop=OPEN) for name in ("kv-read", "kv-write", "encrypt"))
    yield from (Case(name, audit=True) for name in ("kv-read", "encrypt"))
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
    yield from PRODUCTION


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
    "full": Plan(list_full_cases, 1.5),
    "certificates": Plan(list_pki_cases, 1.5, "certificates", rounds=7),  # single rounds of `sign` differ by a fifth
}
