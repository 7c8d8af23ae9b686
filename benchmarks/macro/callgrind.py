"""Count the instructions of one node with callgrind, under a load that is the same in every run."""

import compileall
import itertools
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.macro import counted, generator
from benchmarks.macro.cases import ALL_WORKLOADS, Case
from benchmarks.macro.counted import Command
from benchmarks.macro.peers import OURS, TIMEOUT_SECONDS, Peer, running_peer
from benchmarks.macro.workloads import UncachedReads

PACKAGE_DIRECTORIES = ("client", "cluster", "node", "storage")
BURST_REQUESTS = 32
WINDOW_REQUESTS = 4 * BURST_REQUESTS
WINDOWS = 3
WARM_UP_REQUESTS = 11 * WINDOW_REQUESTS
"""Brings a secret to its limit of ten versions, after which the cost of a write no longer grows."""


class CountedNode:
    """A node under callgrind. Prepare all workloads, call `start_counting`, then count them."""

    def __init__(self, peer: Peer, control: socket.socket, folder: Path) -> None:
        self.peer = peer
        self.last_profile = Path()
        """Callgrind's output for the latest window."""
        self._control, self._folder = control, folder
        self._address = peer.targets("leader")[0]
        self._dump_numbers = itertools.count(1)

    def prepare_workload(self, name: str) -> Iterator[bytes]:
        """Create what a workload needs and warm the node up. Return the endless requests that follow."""
        workload = ALL_WORKLOADS[name]
        texts = workload.requests(self.peer, self.peer.token, Case(name).value_bytes)
        if not isinstance(workload, UncachedReads):
            texts = texts[:WINDOW_REQUESTS]
        requests = generator.cycle_requests([text.encode() for text in texts])
        self._send_bursts(requests, WARM_UP_REQUESTS)
        return requests

    def start_counting(self) -> None:
        """Turn the instrumentation on, which makes the node ten times slower still, and hold its timers."""
        subprocess.run(["callgrind_control", "--instr=on", str(self.peer.pids[0])], capture_output=True, check=True)
        self._send_command(Command.HOLD_TIMERS)

    def count_instructions(
        self, requests: Iterator[bytes], *, is_audited: bool, after_burst: Callable[[], None] = lambda: None
    ) -> float:
        """Return the instructions per request: the lowest of several windows, of which the first fills the caches."""
        totals = []
        with self._connect() as callers:
            for _ in range(WINDOWS):
                records_before = self._count_audit_records()
                for _ in range(WINDOW_REQUESTS // BURST_REQUESTS):
                    self._send_burst(callers, requests)
                    after_burst()
                if is_audited:
                    self._wait_for_audit_records(records_before + 2 * WINDOW_REQUESTS)
                totals.append(self._dump_counts())
        return min(totals) / WINDOW_REQUESTS

    @contextmanager
    def _connect(self) -> Iterator[generator.Callers]:
        callers = generator.Callers()
        try:
            for _ in range(BURST_REQUESTS):
                callers.add(*self._address, iter(()))
            yield callers
        finally:
            for caller in list(callers.idle):
                callers.close(caller)

    def _send_bursts(self, requests: Iterator[bytes], count: int) -> None:
        with self._connect() as callers:
            for _ in range(count // BURST_REQUESTS):
                self._send_burst(callers, requests)

    def _send_burst(self, callers: generator.Callers, requests: Iterator[bytes]) -> None:
        """Send one request on each connection while the node is paused, so that it handles them as one batch."""
        self._send_command(Command.PAUSE)
        for caller in callers.idle:
            caller.channel.send(next(requests))
        self._control.sendall(Command.PAUSE)
        tally, deadline = generator.Tally(), time.monotonic() + TIMEOUT_SECONDS
        while len(tally.latencies) < BURST_REQUESTS and (seconds_left := deadline - time.monotonic()) > 0:
            for _, response in callers.poll_responses(seconds_left):
                tally.record(0.0, response)
        if tally.bad or len(tally.latencies) < BURST_REQUESTS:
            raise SystemExit(f"the node failed some requests: {tally.bad or 'timeout'}")

    def _count_audit_records(self) -> int:
        log = self.peer.audit_log
        return log.read_bytes().count(b"\n") if log.exists() else 0

    def _wait_for_audit_records(self, count: int) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        time.sleep(counted.SHORT_TIMER_SECONDS_MAX)  # lets the delivery's timer expire
        while self._count_audit_records() < count:
            if time.monotonic() > deadline:
                raise SystemExit("the audit device did not receive all records")
            self._send_command(Command.RUN_SHORT_TIMERS)
            time.sleep(counted.SHORT_TIMER_SECONDS_MAX)

    def _dump_counts(self) -> int:
        """Return the instructions of all threads since the previous dump."""
        self._send_command(Command.DUMP)
        self.last_profile = self._folder / f"callgrind.{next(self._dump_numbers)}"
        return int(self.last_profile.read_bytes().rpartition(b"\ntotals:")[2])

    def _send_command(self, command: Command) -> None:
        self._control.sendall(command)
        if self._control.recv(1) != command:
            raise SystemExit(f"the node has stopped:\n{next(iter(self.peer.cluster)).log[-2000:]}")


@contextmanager
def run_counted_node(source: Path, folder: Path, configuration: str) -> Iterator[CountedNode]:
    """Run the server of the source tree `source` under callgrind, with its files in `folder`."""
    directories = [source / name for name in PACKAGE_DIRECTORIES if (source / name).exists()]
    for directory in directories:
        compileall.compile_dir(directory, quiet=1)  # compiling under valgrind would take a minute
    control_path = str(folder / "control")
    command = (
        *("env", "PYTHONHASHSEED=0", f"PYTHONPATH={':'.join(map(str, directories))}"),
        *("valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", f"--dump-before={counted.DUMP_FUNCTION}"),
        f"--callgrind-out-file={folder}/callgrind",
        *(sys.executable, "-P", counted.__file__, control_path),
    )
    with (
        socket.create_server(control_path, family=socket.AF_UNIX) as listener,
        running_peer(OURS, folder / "node", 1, f"workers = 0\n{configuration}", command) as peer,
        listener.accept()[0] as control,
    ):
        control.settimeout(TIMEOUT_SECONDS)
        yield CountedNode(peer, control, folder)
