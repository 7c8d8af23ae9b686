"""Declare an operation, and select the items that it can act on."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from support.suites.credentials.model import Item
from support.suites.credentials.world import World

LONG_TTL_DAYS = 30
"""Below the default maximum of 32 days."""
TTL_DAYS = (LONG_TTL_DAYS, LONG_TTL_DAYS, 1)

type Choices = Callable[..., Sequence[Any]] | Sequence[Any]


class Operation(NamedTuple):
    run: Callable[..., Awaitable[None]]
    areas: frozenset[str]
    weight: float
    parameters: dict[str, Choices]
    condition: Callable[..., object]
    probes_all: bool


OPERATIONS: dict[str, Operation] = {}


def operation(areas: str, weight: float, *, when=lambda *_, **__: True, probes_all=False, **parameters: Choices):
    """Register a step for the histories that have one of the `areas`, or for all if that is empty.

    Each parameter has its possible values, or a function of the world that lists them. `when` gets the world and the
    arguments, and excludes some. After the step, only the items that should have changed are probed, or all.
    """

    def register(run):
        OPERATIONS[run.__name__] = Operation(run, frozenset(areas.split()), weight, parameters, when, probes_all)
        return run

    return register


def select(*kinds: str, where: Callable[[Item], object] = lambda item: item.works) -> Choices:
    return lambda world: [x for x in world.model.items if x.kind in kinds and where(x) and x not in world.unpredictable]


def is_free(world: World, parent: Item, name: str) -> bool:
    return not any(x.parent is parent and x.name == name and x.exists and x.kind != "alias" for x in world.model.items)


NAMESPACES = select("namespace")
