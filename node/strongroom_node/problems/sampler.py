"""Read the file system for a check, on a thread, because a network file system may hang."""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import Final

from strongroom_node.problems.monitor import SAMPLE_TIMEOUT_SECONDS
from strongroom_storage.daemon_pool import DaemonPool

STALL_SECONDS: Final = 5.0
"""A measurement that runs this long is stalled. A busy machine can miss one sampler's timeout."""


class ThreadSampler[Target, Result]:
    """Runs one measurement at a time. `measure` must not raise. `results` has the latest ones by name."""

    def __init__(self, measure: Callable[[Target], Result]) -> None:
        self.results: dict[str, Result] = {}
        self._measure = measure
        self._threads = DaemonPool("sampler")
        self._running: asyncio.Future[dict[str, Result]] | None = None
        self._started_at = 0.0

    @property
    def is_stalled(self) -> bool:
        """Return whether `results` are outdated, because the file system does not respond."""
        return self._running is not None and time.monotonic() - self._started_at > STALL_SECONDS

    async def sample(self, targets: Mapping[str, Target]) -> None:
        """Measure the targets, unless the previous measurement still runs, and wait for that briefly."""
        if self._running is None and not targets:
            self.results = {}
            return
        if self._running is None:
            result = self._threads.submit(lambda: {name: self._measure(target) for name, target in targets.items()})
            self._running = asyncio.wrap_future(result)
            self._running.add_done_callback(self._store_results)
            self._started_at = time.monotonic()
        await asyncio.wait([self._running], timeout=SAMPLE_TIMEOUT_SECONDS)

    def _store_results(self, finished: asyncio.Future[dict[str, Result]]) -> None:
        self._running = None
        self.results = finished.result()
