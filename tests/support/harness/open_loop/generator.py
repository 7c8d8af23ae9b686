"""Build and run `main.go`, the open-loop load generator. It connects only to 127.0.0.1."""

import json
import math
import os
import resource
import shutil
import statistics
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest
from support.harness.clusters.balancers import HAProxy, running_haproxy

CAPACITY_SECONDS = 5
BALANCER_FILES_PER_PROCESS = 2 * 10_000  # see docs/operations/load-balancers.md
BUSY_PROGRAMS = 2
PROGRAMS_PER_CPU_MAX = 7
"""With eight, a probe's login takes half of its timeout even before a burst, and its handshake up to a second."""

_CPUS = sorted(os.sched_getaffinity(0))
# The servers get one CPU and the clients the others, so that a busy generator does not lower the capacity.
SERVER_PREFIX = ("taskset", "-c", str(_CPUS[0]))
CLIENT_PREFIX = ("taskset", "-c", ",".join(map(str, _CPUS[1:] or _CPUS)))


def build_generator(directory: Path) -> Path:
    if shutil.which("go") is None:
        pytest.skip("the load generator needs Go 1.27 or later")
    program = directory / "open-loop"
    subprocess.run(["go", "build", "-o", program, Path(__file__).with_name("main.go")], check=True, cwd=directory)
    return program


def slow_down_servers(process_count: int = 1) -> AbstractContextManager[None]:
    """Run up to two busy programs on the CPU of `process_count` server processes.

    A dial costs Go's client about as much as a read costs a node. Against a whole CPU, the generator would saturate.
    """
    return running_busy_programs(min(BUSY_PROGRAMS, PROGRAMS_PER_CPU_MAX - process_count))


@contextmanager
def running_busy_programs(count: int) -> Iterator[None]:
    """Run programs that compete for the servers' CPU."""
    command = [*SERVER_PREFIX, sys.executable, "-c", f"import os\nwhile os.getppid() == {os.getpid()}: pass"]
    with ExitStack() as stack:
        for _ in range(count):
            stack.callback(stack.enter_context(subprocess.Popen(command, start_new_session=True)).kill)
        yield


def running_balancer(directory: Path, endpoints: Sequence[str], process_count: int) -> AbstractContextManager[HAProxy]:
    """Run HAProxy on the clients' CPUs. Where one instance may open too few files, several share the port."""
    instances = math.ceil(process_count * BALANCER_FILES_PER_PROCESS / resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    return running_haproxy(directory, endpoints, instances=instances, prefix=CLIENT_PREFIX)


@dataclass
class OpenLoop:
    """One kind of request over TLS. `{}` in the path stands for one of 1,000 numbers."""

    program: Path
    ports: Sequence[int]
    """The requests go to each in turn."""
    token: str
    path: str
    method: str = "GET"
    body: str = ""
    addresses: int = 1
    """Each has its own client. One is 127.0.0.1, and several are 127.1.x.y."""
    timeout: float = 2.0
    """Seconds for each attempt."""
    deadline: float = 60.0
    """Seconds for a request with its retries."""
    retries: int = 0
    connections_max: int = 0
    """Of each address to each port; 0 means no limit."""
    idle_connections_max: int = 1024
    closed_loop_clients: int = 32
    counts_completions: bool = False
    """Whether an outcome counts in the second of its response, and not in that in which its request was due.

    Each request then also counts as `sent` when it starts, and one that is in flight at the end has no outcome.
    """

    def run(self, *phases: tuple[int, float]) -> list[Counter[str]]:
        """Send each phase's (seconds, requests per second), and return the outcomes of each second.

        A rate of 0 selects a closed loop.
        """
        job = asdict(self) | {"phases": [{"seconds": seconds, "rate": rate} for seconds, rate in phases]}
        duration = sum(seconds for seconds, _ in phases)
        output = subprocess.check_output(
            [*CLIENT_PREFIX, self.program], input=json.dumps(job, default=str).encode(), timeout=duration + 60
        )
        return [Counter(second) for second in json.loads(output)[:duration]]

    def measure_capacity(self) -> float:
        """Return the requests per second that are completed in a closed loop."""
        return statistics.median(second["served"] for second in self.run((CAPACITY_SECONDS, 0))[1:])
