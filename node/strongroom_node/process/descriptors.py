"""Detect that this process is about to run out of file descriptors."""

import errno
import os
import resource
from typing import Final

import structlog

from strongroom_storage.aligned_timers import sleep_aligned

_log = structlog.get_logger("server")

FREE_DESCRIPTORS_MIN: Final = 16
"""Enough to save a vote and start a journal segment during a handover, and far below `FILES_RESERVED`."""

POLL_INTERVAL_SECONDS: Final = 1.0

RECOVERY_POLLS: Final = 10
"""A node that leaves service loses its connections, so one good poll does not show that the cause is gone."""


def are_descriptors_short() -> bool:
    """Return whether the lowest free descriptor is close to the limit. Counting them would cost far more."""
    try:
        descriptor = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    except OSError as error:
        return error.errno in {errno.EMFILE, errno.ENFILE}
    os.close(descriptor)
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return limit != resource.RLIM_INFINITY and descriptor >= limit - FREE_DESCRIPTORS_MIN


class DescriptorMonitor:
    """Keeps `is_exhausted` current while `run` is running."""

    def __init__(self) -> None:
        self._good_polls = RECOVERY_POLLS

    @property
    def is_exhausted(self) -> bool:
        """Return whether descriptors were short in one of the latest polls."""
        return self._good_polls < RECOVERY_POLLS

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            await sleep_aligned(POLL_INTERVAL_SECONDS)
            self.record_poll(is_short=are_descriptors_short())

    def record_poll(self, *, is_short: bool) -> None:
        """Record the result of a poll, and log a change."""
        was_exhausted = self.is_exhausted
        self._good_polls = 0 if is_short else self._good_polls + 1
        if self.is_exhausted and not was_exhausted:
            _log.error("file descriptors are exhausted", limit=resource.getrlimit(resource.RLIMIT_NOFILE)[0])
        elif was_exhausted and not self.is_exhausted:
            _log.info("file descriptors are available again")
