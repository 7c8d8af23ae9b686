"""What is compared: the cases of a short and of a full run, and the ratios that are promised."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import MISSING, dataclass, fields, replace
from typing import Any

from benchmarks.macro.certificates import CERTIFICATES
from benchmarks.macro.workloads import NAMESPACE_WORKLOADS, WORKLOADS

EVERY = {**WORKLOADS, **CERTIFICATES, **NAMESPACE_WORKLOADS}
"""All workloads by their names; certificates have a plan of their own."""

CLOSED, OPEN = "closed", "open"
HEAVY = ("kv-read", "kv-write", "encrypt", "token-lookup")
"""What most requests of most installations are."""

COMMON = (*HEAVY, "kv-mixed", "kv-list", "decrypt", "sign", "token-create", "login")
"""The workloads that are also compared with Vault."""


@dataclass(frozen=True, slots=True)
class Case:
    """One workload in one situation."""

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
        """The workload and what is not as usual; `Case(**differences)` is the same case."""
        given = {field.name: getattr(self, field.name) for field in fields(self)}
        usual = {field.name: field.default for field in fields(self) if field.default is not MISSING}
        return {name: value for name, value in given.items() if name not in usual or value != usual[name]}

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
"""How long a window must be at least. A server that works on all logins at once answers them together, about once a
second: a shorter one sees the answers and only a part of the work.
"""

CPU_WANTED: Mapping[str, float] = {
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
"""How many times as much CPU a request costs the peer, at least; one node, 32 connections, 1 KiB."""

CPU_WANTED_CLUSTER: Mapping[tuple[str, str], float] = {
    ("kv-write", "leader"): 5.0,
    ("kv-write", "standby"): 5.0,
    ("kv-read", "standby"): 6.0,
}
"""The same for three nodes, by the node that is asked; CPU of all of them."""

SPEED_WANTED_CLUSTER: Mapping[tuple[str, str], float] = {("kv-write", "leader"): 4.0, ("kv-mixed", "all"): 5.0}
"""How many times as many requests of 1 KiB three nodes answer, on 32 connections or more."""

CPU_WANTED_AUDITED = 3.5
CPU_WANTED_TLS = 4.0


def cpu_wanted(case: Case) -> float:
    """The promised ratio; 0 where none is."""
    usual = Case(case.workload)
    if case == usual:
        return CPU_WANTED.get(case.workload, 0.0)
    if case == Case(case.workload, nodes=3, to=case.to):
        return CPU_WANTED_CLUSTER.get((case.workload, case.to), 0.0)
    if case.workload in CPU_WANTED and case == replace(usual, audit=True):
        return CPU_WANTED_AUDITED
    if case.workload in CPU_WANTED and case == replace(usual, tls=True):
        return CPU_WANTED_TLS
    return 0.0


def missed(case: Case, row: Mapping[str, Any]) -> str:
    """What was promised and not measured, as a line; empty if there is nothing to complain of."""
    wanted = cpu_wanted(case)
    if row["cpu_ratio"] < wanted:
        return f"{case}: CPU {row['cpu_ratio']}x, wanted {wanted}x"
    is_promised = case.nodes == 3 and case.connections >= 32 and case.value_bytes == 1024
    wanted = SPEED_WANTED_CLUSTER.get((case.workload, case.to), 0.0) if is_promised else 0.0
    if row["speed_ratio"] < wanted:
        return f"{case}: throughput {row['speed_ratio']}x, wanted {wanted}x"
    ours, theirs = row["strongroom"]["p99_us"], row["openbao"]["p99_us"]
    if case.loop == OPEN and ours >= theirs:
        return f"{case}: p99 {ours} us, the peer's {theirs} us"
    return ""


def short() -> Iterator[Case]:
    """Yield the cases that the README, the summary of the report and the sizing page need."""
    yield from map(Case, (*COMMON, "kv-read-new"))
    yield from (Case(name, loop=OPEN) for name in ("kv-read", "kv-write", "encrypt"))
    yield from (Case(name, audit=True) for name in ("kv-read", "encrypt"))
    yield from (Case(name, nodes=3, to="all") for name in ("kv-read", "kv-write", "kv-mixed"))
    yield Case("kv-write", nodes=3, connections=256)
    yield from PRODUCTION


def full() -> Iterator[Case]:
    """One thing changed at a time."""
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


def certificates() -> Iterator[Case]:
    """What is asked of an authority."""
    yield from map(Case, CERTIFICATES)


@dataclass(frozen=True, slots=True)
class Plan:
    """Which cases are compared, and how long a round of each takes."""

    cases: Callable[[], Iterator[Case]]
    seconds: float
    kind: str = "compare"
    """Of the result file."""
    rounds: int = 3


PLANS = {
    "short": Plan(short, 0.6, rounds=2),
    "full": Plan(full, 1.5),
    "certificates": Plan(certificates, 1.5, "certificates", rounds=7),  # single rounds of `sign` differ by a fifth
}
