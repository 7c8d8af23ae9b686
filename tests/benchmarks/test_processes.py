"""The CPU time of a database server includes that of its closed connections."""

import subprocess
import sys

import pytest

from benchmarks import processes

PARENT = """
import os, time
if not os.fork():
    while time.process_time() < 0.2:
        pass
    os._exit(0)
os.wait()
print(flush=True)
os.read(0, 1)
"""


@pytest.mark.integration
def test_cpu_time_of_an_exited_child_is_counted():
    with subprocess.Popen([sys.executable, "-c", PARENT], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        parent.stdout.readline()
        assert processes.exited_cpu_seconds(parent.pid) == pytest.approx(0.2, abs=0.1)
