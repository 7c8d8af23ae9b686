"""The declaration of a job, and the secrets that jobs share."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from benchmarks.jobs.workspace import Action, Request, Workspace

Rounds = Iterator[Action]
"""Prepares each round, and yields the action to measure."""
Script = Callable[[Workspace, int], Rounds]


@dataclass(frozen=True, slots=True)
class Bound:
    """What runs beside OpenBao in place of a job that it lacks: the least that any implementation must do."""

    description: str
    script: Script


@dataclass(frozen=True, slots=True)
class Job:
    """A row of the benchmark. It is compared at `size`, and its growth is measured up or down to `other_size`."""

    name: str
    title: str
    unit: str
    size: int
    other_size: int
    script: Script
    bound: Bound | None = None
    target: float = 0.0
    """The intended ratio of the other side's cost to ours, or 0."""
    round_trip_ms: int = 0
    """With a delay, the cost is the wall time instead of the CPU time."""


def list_secrets(count: int) -> list[tuple[str, dict[str, str]]]:
    """Return the names and values of secrets, in subfolders of 50."""
    return [
        (f"service{number // 50}/key{number}", {f"USER_{number}": "application", f"PASSWORD_{number}": f"{number:040}"})
        for number in range(count)
    ]


def list_writes(folder: str, count: int) -> list[Request]:
    """Return the requests that write these secrets below an API path, such as `kv/data/app`."""
    return [("POST", f"{folder}/{name}", {"data": data}) for name, data in list_secrets(count)]
