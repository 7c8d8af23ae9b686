"""What a simulated world replaces in this process is given back: other tests run in it."""

import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager

import structlog

from strongroom_cluster.raft import clock as raft_clock


@contextmanager
def real_world_after() -> Iterator[None]:
    """Have the real clock and log again behind the block. Within it pysyncobj says nothing."""
    logging.getLogger("pysyncobj").setLevel(logging.CRITICAL + 1)
    yield
    structlog.reset_defaults()
    raft_clock.source = time.monotonic
