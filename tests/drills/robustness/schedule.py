"""Draw a schedule of overlapping faults and operator actions from a seed. No I/O."""

import random
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal

ROLES = ("leader", "standby-1", "standby-2")  # as of the start of a round
CORRUPTIONS = ("corrupt-keys", "corrupt-file")
OUTAGES = ("kill", "pause", "partition", "full-disk", "hung-disk", *CORRUPTIONS)
"""Faults that take a node out of the quorum."""
DEGRADATIONS = ("slow-link", "clock-step", "burst", "bucket-outage")
QUORUM_ACTIONS = ("step-down", "rotate-keys", "rekey", "restore", "add-node")
"""Actions that must succeed during the outage of one node. The others need or restart every node."""
ACTIONS = (*QUORUM_ACTIONS, "replace-node", "change-seal", "peers-json", "recover")
UPGRADE_ACTIONS = ("upgrade", "rollback", "complete-upgrade")
KINDS = (*OUTAGES, *DEGRADATIONS, *ACTIONS, "upgrade")
SHORT_KINDS = ("kill", "partition", "corrupt-keys", "slow-link", "restore")
PREPARATIONS = {"restore": "save-snapshot", "recover": "await-archive"}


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


def draw_schedule(seed: int, kinds: Collection[str] = KINDS) -> list[Round]:
    """Return one round for each action in `kinds`. Each round starts and ends without a fault."""
    rng = random.Random(seed)
    outages = [kind for kind in OUTAGES if kind in kinds]
    degradations = _deal(rng, [kind for kind in DEGRADATIONS if kind in kinds])
    rounds = []
    if "upgrade" in kinds:
        # The previous release does not repair corruption.
        deck = _deal(rng, [kind for kind in outages if kind not in CORRUPTIONS])
        rounds += [_draw_round(rng, action, deck, degradations) for action in UPGRADE_ACTIONS]
    actions = [kind for kind in ACTIONS if kind in kinds]
    rng.shuffle(actions)
    deck = _deal(rng, outages)
    return rounds + [_draw_round(rng, action, deck, degradations) for action in actions]


def format_schedule(schedule: Sequence[Round]) -> str:
    return "\n".join(f"{number:2}. {', '.join(map(str, steps))}" for number, steps in enumerate(schedule, 1))


def _deal(rng: random.Random, kinds: Sequence[str]) -> Iterator[str]:
    """Yield every kind once before any repeats, so that each seed covers all of them."""
    while kinds:
        yield from rng.sample(kinds, len(kinds))


def _draw_round(rng: random.Random, action: str, outages: Iterator[str], degradations: Iterator[str]) -> Round:
    def inject(roles: Sequence[str], deck: Iterator[str]) -> list[Step]:
        return [Step("inject", kind, role, rng.getrandbits(32)) for role, kind in zip(roles, deck, strict=False)]

    def heal(faults: Sequence[Step]) -> list[Step]:
        return [Step("heal", fault.kind, fault.role) for fault in rng.sample(faults, len(faults))]

    target, *victims = rng.sample(ROLES, len(ROLES))
    degraded = inject([rng.choice(ROLES)], degradations)
    down = inject(victims[: rng.randint(1, 2)], outages)
    if [fault.kind for fault in down] == ["corrupt-file"] * 2:
        down.pop()  # two of three journals may hold the only copies of a write
    lasting = [rng.choice(down)] if down and action in QUORUM_ACTIONS else []
    preparation = [Step("run", PREPARATIONS[action], target)] if action in PREPARATIONS else []
    return (
        *preparation,
        *degraded,
        *down,
        *heal([fault for fault in down if fault not in lasting]),
        Step("run", action, target),
        *heal(degraded + lasting),
    )
