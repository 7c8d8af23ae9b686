"""Supervised background loops that restart after a failure."""

from collections.abc import Callable, Coroutine
from typing import Any

from strongroom_cluster.supervision import supervise_loop
from strongroom_node.sdk.concurrency.background import BackgroundTasks


class LoopSupervisor(BackgroundTasks):
    """A supervisor of named loops. It logs and restarts a loop that fails, and cancels all loops on `stop`."""

    def start(self, name: str, loop: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run a loop until `stop`."""
        self.spawn(name, supervise_loop(name, loop))
