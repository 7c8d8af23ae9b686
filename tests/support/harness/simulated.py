"""Control the process-wide state of a simulation: the clock, logging and the hash seed."""

import logging
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import wraps
from pathlib import Path

import structlog

from strongroom_cluster.raft import clock as raft_clock

TESTS = Path(__file__).parents[2]


@contextmanager
def restoring_real_clock() -> Iterator[None]:
    """Silence pysyncobj within the block, and restore the real clock and logging afterwards."""
    logging.getLogger("pysyncobj").setLevel(logging.CRITICAL + 1)
    yield
    structlog.reset_defaults()
    raft_clock.source = time.monotonic


def fix_set_order(test):
    """Run a test in a process with the hash seed of `python -m sim`, because the order of sets changes a schedule."""

    @wraps(test)
    def run(**arguments):
        module = ".".join(Path(test.__code__.co_filename).relative_to(TESTS).with_suffix("").parts)
        program = f"from {module} import {test.__name__} as test; test.__wrapped__(**{arguments!r})"
        environment = {**os.environ, "PYTHONHASHSEED": "0", "PYTHONPATH": str(TESTS)}
        result = subprocess.run(
            [sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, result.stderr

    return run
