"""Starve a process group of CPU time, as a container's quota would. Signals do that without a control group."""

import os
import signal
import subprocess
import sys
import time
import timeit
from collections.abc import Iterator
from contextlib import contextmanager, suppress

_RUN_SECONDS_MIN = 0.0003  # a coarse timer may measure 0, which would freeze the node
_RUN_SECONDS_MAX = 0.003
_CALIBRATION_ADDITIONS = 170_000  # these take half of the run time in which a node still keeps up with its load

# A thread would lengthen the run time by its wait for the interpreter lock. The loop ends when its input is closed.
_THROTTLE = """
import os, select, signal, sys, time
group = int(sys.argv[1])
run_seconds = float(sys.argv[2])
while not select.select([0], [], [], run_seconds)[0]:
    os.killpg(group, signal.SIGSTOP)
    time.sleep(0.1 - run_seconds)
    os.killpg(group, signal.SIGCONT)
"""


def _measure_run_seconds() -> float:
    timings = timeit.repeat(lambda: sum(range(_CALIBRATION_ADDITIONS)), timer=time.thread_time, number=1)
    return max(_RUN_SECONDS_MIN, min(*timings, _RUN_SECONDS_MAX))


@contextmanager
def starve_process_group(group_id: int) -> Iterator[None]:
    """Let the processes run for 3 ms in every 100 ms, or for less on a fast CPU."""
    command = [sys.executable, "-S", "-c", _THROTTLE, str(group_id), str(_measure_run_seconds())]
    try:
        with subprocess.Popen(command, stdin=subprocess.PIPE):
            yield
    finally:
        with suppress(ProcessLookupError):
            os.killpg(group_id, signal.SIGCONT)
