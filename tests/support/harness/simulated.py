"""Restore the process-wide state that a simulation replaces, because other tests share the process."""

import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager

import structlog

from strongroom_cluster.raft import clock as raft_clock


@contextmanager
def restoring_real_clock() -> Iterator[None]:
    """Silence pysyncobj within the block, and restore the real clock and logging afterwards."""
    logging.getLogger("pysyncobj").setLevel(logging.CRITICAL + 1)
    yield
    structlog.reset_defaults()
    raft_clock.source = time.monotonic
