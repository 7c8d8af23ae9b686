"""Draw a history from a seed, run it, and shrink it if the cluster deviates from the model.

Hypothesis' state machines are synchronous, and replay hundreds of variants, each of which needs a new cluster here.
So a step names its arguments by the steps that created them, and shrinking only removes steps.
"""

import random
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Any, NamedTuple

import pytest
from support.suites.credentials.access_review import AccessReview
from support.suites.credentials.cluster import running_model_cluster
from support.suites.credentials.model import UNDO_WINDOW_DAYS, Deviation
from support.suites.credentials.operations.mounts import write_app_policy
from support.suites.credentials.operations.registry import OPERATIONS, Operation
from support.suites.credentials.world import World

from strongroom_node.sdk.errors import RequestError

STEPS = 55
REVIEW_STEPS = 36
"""Fewer, because each step logs everyone in."""
BUILDING_STEPS = 25
"""These first steps have no restores, which would spend the time on an empty cluster. The last of them is a save."""
SHRINK_SECONDS_MAX = 100
"""Leaves time to print the history before the test's timeout."""
THEMES = (
    "userpass",
    "approle database",
    "transit",
    "pki",
    "kv namespaces",
    "userpass database",
    "approle namespaces",
)
"""The areas of consecutive seeds. A history with few areas uses each object often, and so reaches rare states."""
REVIEW_THEMES = ("userpass", "approle", "providers", "userpass namespaces", "userpass approle providers")
EXTRA_AREAS = ("", "", "namespaces", "namespaces", "exact", "exact", "kv", "transit", "pki", "database", "userpass")
WEIGHT_FACTORS = (0.3, 1, 1, 2)
"""Each history favors other operations: one that seldom deletes its mount gets further inside it."""


class Step(NamedTuple):
    number: int
    operation: str
    labels: dict[str, str]

    def __str__(self) -> str:
        return f"{self.number:>3}. {self.operation}({', '.join(self.labels.values())})"


@dataclass
class Outcome:
    """The steps that ran, and the deviations after the last one."""

    steps: list[Step] = field(default_factory=list)
    deviations: list[Deviation] = field(default_factory=list)
    cases: Counter[str] = field(default_factory=Counter)
    report: dict[str, list[str]] = field(default_factory=dict)

    def __str__(self) -> str:
        deviations = [f"  => {' '.join(filter(None, (x.kind, x.detail)))}: {x.rule}" for x in self.deviations]
        report = {section: paths for section, paths in self.report.items() if paths}
        return "\n".join([*map(str, self.steps), *deviations, f"  The latest restore reported {report}"])


@dataclass(frozen=True)
class History:
    """One seed on one kind of cluster. Only the deviations that `is_wanted` selects end the history."""

    seed: int
    node_count: int = 1
    postgres_url: str = ""
    is_wanted: Callable[[Deviation], bool] = lambda _deviation: True
    ldap_url: str = ""
    """A directory makes this a history of people and their policies, in which each step checks the access review."""

    @property
    def areas(self) -> frozenset[str]:
        if self.ldap_url:
            return frozenset(f"review {REVIEW_THEMES[self.seed % len(REVIEW_THEMES)]}".split())
        extra_area = random.Random(self.seed).choice(EXTRA_AREAS)
        return frozenset(f"{THEMES[self.seed % len(THEMES)]} {extra_area} {'failover' * (self.node_count > 1)}".split())

    async def run(self, steps: list[Step] | None = None) -> Outcome:
        """Run the seed's steps, or those given, on a new cluster until the first deviation."""
        async with running_model_cluster(UNDO_WINDOW_DAYS, self.node_count, self.postgres_url) as cluster:
            world = World(cluster, self.areas)
            outcome = Outcome(cases=world.model.cases)
            await write_app_policy(world, world.model.root)
            if self.ldap_url:
                world.review = await AccessReview.start(world, self.ldap_url)
            for number, name, arguments in self._draw(world) if steps is None else _replay(world, steps):
                outcome.steps.append(Step(number, name, _label(arguments)))
                world.step_number = number
                await _run_step(world, OPERATIONS[name], arguments)
                outcome.report = world.report
                outcome.deviations = list(filter(self.is_wanted, world.model.deviations))
                if outcome.deviations:
                    break
        return outcome

    def _draw(self, world: World) -> Iterator[tuple[int, str, dict[str, Any]]]:
        draw = random.Random(f"steps {self.seed}")
        names = sorted(name for name, each in OPERATIONS.items() if not each.areas or each.areas & world.areas)
        weights = [OPERATIONS[name].weight * draw.choice(WEIGHT_FACTORS) for name in names]
        for number in range(1, REVIEW_STEPS if self.ldap_url else STEPS):
            name, choices = "save", [{}] if number == BUILDING_STEPS else []
            while not choices:
                (name,) = draw.choices(names, weights)
                if number > BUILDING_STEPS or not OPERATIONS[name].probes_all:
                    choices = _list_arguments(world, OPERATIONS[name])
            yield number, name, draw.choice(choices)
        yield STEPS, "wait_a_day", {}  # probes everything, after all background work

    async def shrink(self, outcome: Outcome) -> Outcome:
        """Remove runs of steps, and then single steps, as long as the first deviation's rule is still broken."""
        wanted = outcome.deviations[0][:2]
        history = replace(self, is_wanted=lambda deviation: deviation[:2] == wanted)
        deadline = time.monotonic() + SHRINK_SECONDS_MAX
        length = None
        while length != len(outcome.steps):
            length = len(outcome.steps)
            for size in (16, 8, 4, 2, 1):
                end = len(outcome.steps)
                while end > 0 and size < len(outcome.steps) and time.monotonic() < deadline:
                    start = max(end - size, 0)
                    attempt = await history.run(outcome.steps[:start] + outcome.steps[end:])
                    outcome = attempt if attempt.deviations else outcome
                    end = min(start, len(outcome.steps))
        return outcome

    async def check(self) -> Counter[str]:
        """Return the cases that occurred. Raises AssertionError with the shortest history that deviates."""
        outcome = await self.run()
        if outcome.deviations:
            raise AssertionError(f"seed {self.seed} deviates from the model:\n{await self.shrink(outcome)}")
        return +outcome.cases


def _label(arguments: dict[str, Any]) -> dict[str, str]:
    return {name: getattr(value, "label", None) or str(value) for name, value in arguments.items()}


def _list_arguments(world: World, operation: Operation) -> list[dict[str, Any]]:
    values = [choices(world) if callable(choices) else choices for choices in operation.parameters.values()]
    combinations = (dict(zip(operation.parameters, each, strict=True)) for each in product(*values))
    return [arguments for arguments in combinations if operation.condition(world, **arguments)]


def _replay(world: World, steps: list[Step]) -> Iterator[tuple[int, str, dict[str, Any]]]:
    """Yield the steps that are still possible, each with the arguments that are most like its former ones."""
    for step in steps:
        if choices := _list_arguments(world, OPERATIONS[step.operation]):
            likeness = [len(_label(arguments).items() & step.labels.items()) for arguments in choices]
            yield step.number, step.operation, choices[likeness.index(max(likeness))]


async def _run_step(world: World, operation: Operation, arguments: dict[str, Any]) -> None:
    world.cluster.clock.advance(1)
    try:
        await world.remove_due_aliases()
        await operation.run(world, **arguments)
        if world.review:  # before the probes, whose logins create entities and tokens
            await world.review.check()
        await world.compare(is_complete=operation.probes_all)
    except RequestError as error:
        world.model.deviations.append(Deviation("a request failed", operation.run.__name__, repr(error)))


async def check_histories(seeds: range, required_cases=frozenset(), **options) -> Counter[str]:
    """Check the histories, and further ones while a required case is missing. Print how many had each case."""
    counts = Counter()
    seed = seeds.start
    while seed in seeds or required_cases - counts.keys():
        assert seed < seeds.start + 3 * len(seeds), f"no history has the cases {required_cases - counts.keys()}"
        counts.update((await History(seed, **options).check()).keys())
        seed += 1
    print(*(f"{count:>4} of {seed - seeds.start}: {case}" for case, count in sorted(counts.items())), sep="\n")
    return counts


def split_seeds(start: int, stop: int, size: int) -> list:
    return [pytest.param(range(first, min(first + size, stop)), id=str(first)) for first in range(start, stop, size)]
