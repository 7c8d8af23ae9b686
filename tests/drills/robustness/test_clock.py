"""A moved clock does not change how long a thread waits."""

import struct
import subprocess
import sys

import pytest
from drills.preload import compile_library

pytestmark = pytest.mark.slow

WAIT = """
import threading, time
started_at = time.monotonic()
threading.Event().wait(0.1)
print(time.monotonic() - started_at)
"""


@pytest.mark.parametrize("offsets", [(-3600, 0), (3600, 0), (0, 3600)])
def test_timed_wait_ends_neither_at_once_nor_after_the_offset(tmp_path, offsets):
    clock = tmp_path / "clock"
    clock.write_bytes(struct.pack("=qq", *offsets))
    environment = {"LD_PRELOAD": str(compile_library("clock", tmp_path)), "DRILL_CLOCK": str(clock)}
    assert float(subprocess.check_output([sys.executable, "-c", WAIT], env=environment, timeout=60)) >= 0.09
