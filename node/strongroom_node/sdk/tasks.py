"""Tasks that an engine schedules for a specific time, such as a password rotation.

    TASK = TaskType("rotate", rotate)       # listed in the `tasks` of the engine's type

    with engine.view.transaction() as tx:   # the same transaction that writes the record, such as a role
        engine.system.schedule(tx, TASK.name, name, at)

    async def rotate(engine: DatabaseEngine, name: str) -> float | None:
        ...                                 # do the work; return the time of the next run, or None to stop

A task runs on the active node, also after a failover, within a fraction of a second of its due time. Its kind and name
identify it: scheduling it again changes its time, and a time of 0 cancels it. The node may stop at any instant, so a
task must be resumable: store each step before performing it.

Call `await engine.system.require_active()` immediately before changing an external system, and make the change finish
within 10 seconds: the external system must enforce an idle session timeout and a statement timeout of 5 seconds each.
The next active node starts its tasks only after those 10 seconds, so that a stalled former active node cannot overwrite
the changes that those tasks make.

A task that raises is retried with exponential backoff: after 10, 20, 40 seconds and so on, up to an hour.
`SystemUnreachable` does not count as an attempt. No task runs between a takeover (the conversion of a Vault or OpenBao
backup) and the activation of the cluster.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import msgspec


class Task(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state of a task. `at` is its due time in Unix seconds; `attempts` counts its consecutive failures.

    `system` identifies the external system that the task changes. Concurrent tasks are limited per mount and system.
    """

    at: float
    system: str = ""
    attempts: int = 0
    error: str = ""


@dataclass(frozen=True, slots=True)
class TaskType:
    """A type of task. `run` receives the engine and the task's name, and returns the time of the next run or None."""

    name: str
    run: Callable[[Any, str], Awaitable[float | None]]
