"""Draw a schedule of overlapping faults and operator actions from a seed. No I/O."""

import random
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Literal

ROLES = ("leader", "standby-1", "standby-2")  # as of the start of a round
CORRUPTIONS = ("corrupt-keys", "corrupt-file")
OUTAGES = (
    "kill",
    "power-failure",
    "pause",
    "partition",
    "full-disk",
    "hung-disk",
    "failed-audit",
    *CORRUPTIONS,
    "stale-peers-json",
)
"""Faults that take a node out of the quorum, or out of service."""
IMPAIRMENTS = ("corrupt-running", "clock-ahead", "clock-behind", "standby-link")
"""Faults that leave every node its vote, but are scheduled like outages, because an action may need the node."""
UNIQUE_OUTAGES = ("corrupt-file", "stale-peers-json", "standby-link")
"""Not drawn twice for a round. For example, two of three journals may hold the only copies of a write."""
DEGRADATIONS = ("slow-link", "clock-step", "burst", "bucket-outage", "copied-nodes", "slow-dns")
"""Faults that any action must tolerate."""
SLOWDOWNS = ("slow-cpu", "slow-disk", "packet-loss")
"""Faults for which a node must leave service. Each has its own round, because the verdict needs both peers."""
SLOWDOWN_ACTIONS = ("step-down", "rotate-keys", "stop-safe-node")
RELEASE_FAULTS = ("kill", "pause", "partition", "hung-disk", "slow-link", "clock-step", "burst", "bucket-outage")
"""The faults during an upgrade, which the previous release must tolerate too."""
DATABASE_ACTIONS = ("synchronous-failover", "lagging-failover", "dump")
"""No fault starts during an action, so the node that wrote the entries that a failover loses is still running."""
QUORUM_ACTIONS = ("step-down", "rotate-keys", "rekey", "restore", "add-node", "stop-safe-node", *DATABASE_ACTIONS)
"""Actions that must succeed during the outage of one node. The others need or restart every node."""
POSTGRESQL_ACTIONS = ("returning-primary", "pooled-switchover")
"""These need a URL with both servers. A node on MySQL has one address, and makes no choice."""
ACTIONS = (
    *QUORUM_ACTIONS,
    *POSTGRESQL_ACTIONS,
    "replace-node",
    "change-addresses",
    "change-seal",
    "peers-json",
    "recover",
    "blackout",
    "restart-safe-nodes",
)
UPGRADE_ACTIONS = ("upgrade", "rollback", "complete-upgrade")
QUORUM_FAULTS = ("kill", "pause", "partition", "hung-disk")
"""Any two of these stop all writes. `long-outage` waits with two, while the operator reads the list of problems."""
DATABASE_OUTAGES = ("stopped-standby", "stopped-primary")
"""Each of these stops all writes, and has its own long outage. With a database, the faults of two nodes stop nothing."""
FAULTS = (*OUTAGES, *IMPAIRMENTS, *DEGRADATIONS, *SLOWDOWNS)
KINDS = (*FAULTS, *ACTIONS, *DATABASE_OUTAGES, "backlog", "upgrade", "long-outage")
RAFT_KINDS = tuple(
    kind for kind in KINDS if kind not in {*DATABASE_ACTIONS, *POSTGRESQL_ACTIONS, *DATABASE_OUTAGES, "slow-dns"}
)
POSTGRESQL_KINDS = tuple(kind for kind in KINDS if kind not in {"peers-json", "stale-peers-json", "long-outage"})
DATABASE_KINDS = tuple(kind for kind in POSTGRESQL_KINDS if kind not in POSTGRESQL_ACTIONS)
DISK_KINDS = frozenset({"full-disk", "power-failure", "blackout"})
"""The kinds that need a mounted disk, and therefore root."""
PREPARATIONS = {
    "restore": "save-snapshot",
    "recover": "await-archive",
    "blackout": "backlog",
    "pooled-switchover": "start-poolers",
}


@dataclass(frozen=True)
class Step:
    """One change to the cluster. `variant` seeds its details, such as the offset of a clock."""

    verb: Literal["inject", "heal", "run"]
    kind: str
    role: str
    variant: int = 0

    def __str__(self) -> str:
        return f"{self.verb} {self.kind} ({self.role})"


Round = tuple[Step, ...]


def draw_schedule(seed: int, kinds: Collection[str] = RAFT_KINDS) -> list[Round]:
    """Return one round for each action and slowdown in `kinds`. Each round starts and ends without a fault."""
    rng = random.Random(seed)
    rounds = []
    if "upgrade" in kinds:
        rounds += _draw_rounds(rng, UPGRADE_ACTIONS, [kind for kind in RELEASE_FAULTS if kind in kinds])
    actions = [kind for kind in ACTIONS if kind in kinds]
    rounds += _draw_rounds(rng, rng.sample(actions, len(actions)), kinds)
    rounds = [_select_steps(steps, kinds) for steps in rounds]
    if "long-outage" in kinds:
        rounds.append(_draw_long_outage(rng, [kind for kind in QUORUM_FAULTS if kind in kinds] or QUORUM_FAULTS))
    rounds += [_build_database_outage(kind) for kind in DATABASE_OUTAGES if kind in kinds]
    deck = _deal(rng, [kind for kind in SLOWDOWN_ACTIONS if kind in kinds] or SLOWDOWN_ACTIONS)
    return rounds + [_draw_slowdown(rng, kind, next(deck)) for kind in SLOWDOWNS if kind in kinds]


def draw_short_schedule(seed: int, kinds: Collection[str] = RAFT_KINDS) -> list[Round]:
    """Return one round that reaches the journal's syncs, both repairs and the read index. The seed selects the nodes."""
    rng = random.Random(seed)
    target, isolated, corrupt = rng.sample(ROLES, len(ROLES))
    slow = rng.choice(ROLES)
    steps = (
        ("run", "save-snapshot", target),
        ("inject", "corrupt-running", target),
        ("heal", "corrupt-running", target),
        ("inject", "slow-link", slow),
        ("inject", "partition", isolated),
        ("inject", "corrupt-keys", corrupt),
        ("heal", "corrupt-keys", corrupt),
        ("run", "restore", target),
        ("heal", "partition", isolated),
        ("heal", "slow-link", slow),
        ("run", "blackout", target),
    )
    return [_select_steps([Step(*step, rng.getrandbits(32)) for step in steps], kinds)]


def draw_short_database_schedule(seed: int, kinds: Collection[str] = DATABASE_KINDS) -> list[Round]:
    """Return one round in which a standby misses a lagging failover, and another node then reloads the database."""
    rng = random.Random(seed)
    isolated, target = rng.sample(ROLES[1:], 2)
    steps = (
        ("inject", "partition", isolated),
        ("run", "lagging-failover", target),
        ("heal", "partition", isolated),
        ("run", "replace-node", target),
    )
    return [_select_steps([Step(*step, rng.getrandbits(32)) for step in steps], kinds)]


def format_schedule(schedule: Sequence[Round]) -> str:
    return "\n".join(f"{number:2}. {', '.join(map(str, steps))}" for number, steps in enumerate(schedule, 1))


def _select_steps(steps: Sequence[Step], kinds: Collection[str]) -> Round:
    return tuple(step for step in steps if step.kind in kinds or step.kind not in KINDS)


def _deal(rng: random.Random, kinds: Sequence[str]) -> Iterator[str]:
    """Yield every kind once before any repeats, so that each seed covers all of them."""
    while kinds:
        yield from rng.sample(kinds, len(kinds))


def _draw_rounds(rng: random.Random, actions: Sequence[str], kinds: Collection[str]) -> list[Round]:
    outages = [kind for kind in (*OUTAGES, *IMPAIRMENTS) if kind in kinds]
    counts = [rng.randint(1, 2) for _ in actions]
    while sum(counts) < len(outages) and 1 in counts:
        counts[rng.choice([number for number, count in enumerate(counts) if count == 1])] = 2
    deck = _deal(rng, outages)
    degradations = _deal(rng, [kind for kind in DEGRADATIONS if kind in kinds])
    return [
        _draw_round(rng, action, list(islice(deck, count)), degradations)
        for action, count in zip(actions, counts, strict=True)
    ]


def _draw_long_outage(rng: random.Random, kinds: Sequence[str]) -> Round:
    survivor, *victims = rng.sample(ROLES, len(ROLES))
    deck = _deal(rng, kinds)
    faults = [Step("inject", kind, role, rng.getrandbits(32)) for role, kind in zip(victims, deck, strict=False)]
    return (*faults, Step("run", "long-outage", survivor), *(Step("heal", fault.kind, fault.role) for fault in faults))


def _draw_slowdown(rng: random.Random, kind: str, action: str) -> Round:
    victim, target = rng.sample(ROLES[:2], 2)
    return (Step("inject", kind, victim), Step("run", action, target), Step("heal", kind, victim))


def _build_database_outage(kind: str) -> Round:
    return (Step("inject", kind, "leader"), Step("run", "long-outage", "leader"), Step("heal", kind, "leader"))


def _draw_round(rng: random.Random, action: str, outages: Sequence[str], degradations: Iterator[str]) -> Round:
    def inject(roles: Sequence[str], deck: Iterable[str]) -> list[Step]:
        return [Step("inject", kind, role, rng.getrandbits(32)) for role, kind in zip(roles, deck, strict=False)]

    def heal(faults: Sequence[Step]) -> list[Step]:
        return [Step("heal", fault.kind, fault.role) for fault in rng.sample(faults, len(faults))]

    target, *victims = rng.sample(ROLES, len(ROLES))
    degraded = inject([rng.choice(ROLES)], degradations)
    # After another outage, `peers.json` would be a real recovery.
    down = inject(victims, sorted(outages, key=lambda kind: kind != "stale-peers-json"))
    if len(down) == 2 and down[0].kind == down[1].kind in UNIQUE_OUTAGES:
        down.pop()
    lasting = [rng.choice(down)] if down and action in QUORUM_ACTIONS else []
    preparation = [Step("run", PREPARATIONS[action], target)] if action in PREPARATIONS else []
    # A node with a wrong clock is no spare, so no other node would become safe to stop.
    blocking = [fault for fault in degraded if (fault.kind, action) == ("clock-step", "restart-safe-nodes")]
    return (
        *preparation,
        *degraded,
        *down,
        *heal([fault for fault in down + blocking if fault not in lasting]),
        Step("run", action, target),
        *heal([fault for fault in degraded + lasting if fault not in blocking]),
    )
