"""How a small part is measured: each case declared once, where its work is written down."""

import asyncio
import inspect
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

from support.harness.node import Node

ROUNDS = 7
ROUND_SECONDS = 0.03

Work = Callable[[], object]


@dataclass(frozen=True, slots=True)
class Place:
    """What a case may use: an empty folder of its own, and a core over an LMDB store with 1,000 secrets, whose clock stands still."""

    folder: Path
    node: Node


Prepare = Callable[[Place], Work | Awaitable[Work] | AsyncIterator[Work]]


@dataclass(frozen=True, slots=True)
class Case:
    """One part. `prepare` gives what is repeated: a function, which may be asynchronous; or yields it, to clean up behind it."""

    name: str
    prepare: Prepare
    budget_us: float
    at_once: int
    is_floor: bool


CASES: list[Case] = []


def case(
    name: str, *, budget_us: float = 0.0, at_once: int = 1, is_floor: bool = False
) -> Callable[[Prepare], Prepare]:
    """Declare a case.

    `budget_us` is the CPU time promised for one call, `at_once` how many asynchronous callers there are. A floor is what a
    library takes for what cannot be left out.
    """

    def declare(prepare: Prepare) -> Prepare:
        CASES.append(Case(name, prepare, budget_us, at_once, is_floor))
        return prepare

    return declare


async def measure(one: Case, place: Place) -> float:
    """CPU microseconds of one call, all threads together: the best of some rounds, for noise only adds."""
    made = one.prepare(place)
    if isinstance(made, AsyncIterator):
        work = await anext(made)
        result = await _best(work, one.at_once)
        await anext(made, None)
        return result
    return await _best(await made if inspect.isawaitable(made) else made, one.at_once)


async def _best(work: Work, at_once: int) -> float:
    calls = 1
    while (seconds := await _seconds(work, calls, at_once)) < ROUND_SECONDS / 4:
        calls *= 4
    calls = max(1, int(calls * ROUND_SECONDS / seconds))
    return min([await _seconds(work, calls, at_once) for _ in range(ROUNDS)]) / (calls * at_once) * 1e6


async def _seconds(work: Work, calls: int, at_once: int) -> float:
    """CPU time of so many calls by each of the callers."""
    if not inspect.iscoroutinefunction(work):
        began = time.process_time()
        for _ in range(calls):
            work()
        return time.process_time() - began

    async def caller() -> None:
        for _ in range(calls):
            await work()

    began = time.process_time()
    await asyncio.gather(*(caller() for _ in range(at_once)))
    return time.process_time() - began
