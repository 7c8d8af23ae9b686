"""Report a client's disconnect to whatever its request is waiting for.

The request is not canceled, because it may be between two writes. A queue may drop its work if it has had no effect,
and a forwarding link passes the notice on to the next process.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final

HALF_CLOSE_SECONDS: Final = 0.5
"""A disconnect this early in a wait is treated as a half-close, whose client still expects the response.

TCP reports both alike. But a client half-closes right after its request, and rarely has a timeout below one second.
"""

ABANDON_CALLBACKS: Final[dict[asyncio.Task[Any] | None, Callable[[], None]]] = {}
"""The callback of each waiting task. A task adds its own entry, and removes it when the wait is over."""


def abandon_task(task: asyncio.Task[Any]) -> None:
    """Report that the client of a request's task has disconnected. A repeated report has no effect."""
    if (callback := ABANDON_CALLBACKS.pop(task, None)) is not None:
        callback()
