"""Build and run `main.go`, the open-loop load generator. It connects only to 127.0.0.1."""

import json
import os
import shutil
import statistics
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest

CAPACITY_SECONDS = 5
BUSY_PROGRAMS = 2
PROGRAMS_PER_CPU_MAX = 7
"""With eight, a probe's login takes half of its timeout even before a burst, and its handshake up to a second."""

_CPUS = sorted(os.sched_getaffinity(0))
# The servers get one CPU and the clients the others, so that a busy generator does not lower the capacity.
SERVER_PREFIX = ("taskset", "-c", str(_CPUS[0]))
CLIENT_PREFIX = ("taskset", "-c", ",".join(map(str, _CPUS[1:] or _CPUS)))


def build_generator(directory: Path) -> Path:
    if shutil.which("go") is None:
        pytest.skip("the load generator needs Go 1.25 or later")
    program = directory / "open-loop"
    subprocess.run(["go", "build", "-o", program, Path(__file__).with_name("main.go")], check=True, cwd=directory)
    return program


@contextmanager
def slow_down_servers(process_count: int = 1) -> Iterator[None]:
    """Run up to two busy programs on the CPU of `process_count` server processes.

    A dial costs Go's client about as much as a read costs a node. Against a whole CPU, the generator would saturate.
    """
    command = [*SERVER_PREFIX, sys.executable, "-c", f"import os\nwhile os.getppid() == {os.getpid()}: pass"]
    with ExitStack() as stack:
        for _ in range(min(BUSY_PROGRAMS, PROGRAMS_PER_CPU_MAX - process_count)):
            stack.callback(stack.enter_context(subprocess.Popen(command, start_new_session=True)).kill)
        yield


@dataclass
class OpenLoop:
    """One kind of request over TLS. `{}` in the path stands for one of 1,000 numbers."""

    program: Path
    port: int
    token: str
    path: str
    method: str = "GET"
    body: str = ""
    addresses: int = 1
    timeout: float = 2.0
    connections_max: int = 0
    retries: int = 0

    def run(self, *phases: tuple[int, float]) -> list[Counter[str]]:
        """Send each phase's (seconds, requests per second), and return the outcomes of each second."""
        job = asdict(self) | {"phases": [{"seconds": seconds, "rate": rate} for seconds, rate in phases]}
        duration = sum(seconds for seconds, _ in phases)
        output = subprocess.check_output(
            [*CLIENT_PREFIX, self.program], input=json.dumps(job, default=str).encode(), timeout=duration + 60
        )
        return [Counter(second) for second in json.loads(output)[:duration]]

    def measure_capacity(self) -> float:
        """Return the requests per second that 32 clients complete in a closed loop."""
        return statistics.median(second["served"] for second in self.run((CAPACITY_SECONDS, 0))[1:])
