"""Declare and measure microbenchmarks."""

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
class CaseContext:
    """The resources of a case: an empty directory, and a node with 1,000 secrets in LMDB and a stopped clock."""

    folder: Path
    node: Node


Prepare = Callable[[CaseContext], Work | Awaitable[Work] | AsyncIterator[Work]]


@dataclass(frozen=True, slots=True)
class Case:
    """One microbenchmark. `prepare` returns the sync or async function to repeat, or yields it and then cleans up."""

    name: str
    prepare: Prepare
    budget_us: float
    concurrency: int
    is_floor: bool


CASES: list[Case] = []


def case(
    name: str, *, budget_us: float = 0.0, concurrency: int = 1, is_floor: bool = False
) -> Callable[[Prepare], Prepare]:
    """Declare a case.

    `budget_us` is the target CPU time of one call, and `concurrency` the number of asynchronous callers. A floor is the
    cost of an unavoidable library call.
    """

    def declare(prepare: Prepare) -> Prepare:
        CASES.append(Case(name, prepare, budget_us, concurrency, is_floor))
        return prepare

    return declare


async def measure(benchmark: Case, context: CaseContext) -> float:
    """Return the CPU microseconds per call, over all threads. The best round counts, because noise only adds time."""
    prepared = benchmark.prepare(context)
    if isinstance(prepared, AsyncIterator):
        work = await anext(prepared)
        result = await _measure_best_round(work, benchmark.concurrency)
        await anext(prepared, None)
        return result
    return await _measure_best_round(
        await prepared if inspect.isawaitable(prepared) else prepared, benchmark.concurrency
    )


async def _measure_best_round(work: Work, concurrency: int) -> float:
    calls = 1
    while (seconds := await _time_calls(work, calls, concurrency)) < ROUND_SECONDS / 4:
        calls *= 4
    calls = max(1, int(calls * ROUND_SECONDS / seconds))
    return min([await _time_calls(work, calls, concurrency) for _ in range(ROUNDS)]) / (calls * concurrency) * 1e6


async def _time_calls(work: Work, calls: int, concurrency: int) -> float:
    """Return the CPU time of `calls` calls by each concurrent caller."""
    if not inspect.iscoroutinefunction(work):
        began = time.process_time()
        for _ in range(calls):
            work()
        return time.process_time() - began

    async def call_repeatedly() -> None:
        for _ in range(calls):
            await work()

    began = time.process_time()
    await asyncio.gather(*(call_repeatedly() for _ in range(concurrency)))
    return time.process_time() - began
