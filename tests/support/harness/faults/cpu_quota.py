"""Starve a process group of CPU time, as a container's quota would. Signals do that without a control group."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

# A thread would lengthen the 3 ms by its wait for the interpreter lock. The loop ends when its input is closed.
_THROTTLE = """
import os, select, signal, sys, time
group = int(sys.argv[1])
while not select.select([0], [], [], 0.003)[0]:
    os.killpg(group, signal.SIGSTOP)
    time.sleep(0.097)
    os.killpg(group, signal.SIGCONT)
"""


@contextmanager
def starve_process_group(group_id: int) -> Iterator[None]:
    """Let the processes run for 3 ms in every 100 ms."""
    try:
        with subprocess.Popen([sys.executable, "-S", "-c", _THROTTLE, str(group_id)], stdin=subprocess.PIPE):
            yield
    finally:
        with suppress(ProcessLookupError):
            os.killpg(group_id, signal.SIGCONT)
