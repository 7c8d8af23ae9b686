"""Count the instructions of one node with callgrind, under a load that is the same in every run."""

import itertools
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from benchmarks.macro import counted, generator
from benchmarks.macro.cases import ALL_WORKLOADS, Case
from benchmarks.macro.counted import Command
from benchmarks.macro.peers import OURS, TIMEOUT_SECONDS, Peer, running_peer
from benchmarks.macro.source_tree import prepare_source
from benchmarks.macro.workloads import generate_values

BURST_REQUESTS = 32
WINDOW_REQUESTS = 2 * BURST_REQUESTS
WINDOWS = 3
WARM_UP_REQUESTS = 11 * BURST_REQUESTS
"""Brings a secret to its limit of ten versions, after which the cost of a write no longer grows."""


class CountedNode:
    """The last node of a cluster, under callgrind. Prepare all workloads, call `start_counting`, then count them.

    `controls` holds the control sockets of all nodes, in their order.
    """

    def __init__(self, peer: Peer, controls: Sequence[socket.socket], folder: Path) -> None:
        self.peer = peer
        self.last_profile = Path()
        """Callgrind's output for the latest window."""
        self._controls = controls
        self._folder = folder
        self._node = list(peer.cluster)[-1]
        self._dump_numbers = itertools.count(1)

    def prepare_workload(self, name: str) -> Iterator[bytes]:
        """Create what a workload needs and warm the node up. Return the endless requests that follow."""
        workload = ALL_WORKLOADS[name]
        value_bytes = Case(name).value_bytes
        self.peer.limit_items(generate_values, value_bytes, BURST_REQUESTS)
        texts = workload.requests(self.peer, self.peer.token, value_bytes)
        requests = generator.cycle_requests([text.encode() for text in texts])
        with self._connect(BURST_REQUESTS) as callers:
            for _ in range(WARM_UP_REQUESTS // BURST_REQUESTS):
                self._send_burst(callers, requests)
        return requests

    def start_counting(self) -> None:
        """Hold the timers of all nodes, and turn the instrumentation on, which makes the node ten times slower still."""
        for control in self._controls:
            self._send_command(Command.HOLD_TIMERS, control)
        subprocess.run(["callgrind_control", "--instr=on", str(self._node.pid)], capture_output=True, check=True)

    def count_instructions(
        self,
        requests: Iterator[bytes],
        *,
        is_audited: bool,
        connections: int = BURST_REQUESTS,
        after_burst: Callable[[], None] = lambda: None,
    ) -> float:
        """Return the instructions per request: the lowest of several windows, of which the first fills the caches."""
        totals = []
        with self._connect(connections) as callers:
            for _ in range(WINDOWS):
                records_before = self._count_audit_records()
                for _ in range(WINDOW_REQUESTS // connections):
                    self._send_burst(callers, requests)
                    after_burst()
                if is_audited:
                    self._wait_for_audit_records(records_before + 2 * WINDOW_REQUESTS)
                totals.append(self._dump_counts())
        return min(totals) / WINDOW_REQUESTS

    @contextmanager
    def _connect(self, connections: int) -> Iterator[generator.Callers]:
        callers = generator.Callers()
        try:
            for _ in range(connections):
                callers.add(self._node.host, self._node.port, iter(()))
            yield callers
        finally:
            for caller in list(callers.idle):
                callers.close(caller)

    def _send_burst(self, callers: generator.Callers, requests: Iterator[bytes]) -> None:
        """Send one request on each connection while the node is paused, so that it handles them as one batch."""
        count = len(callers.idle)
        self._send_command(Command.PAUSE)
        for caller in callers.idle:
            caller.channel.send(next(requests))
        self._controls[-1].sendall(Command.PAUSE)
        tally, deadline = generator.Tally(), time.monotonic() + TIMEOUT_SECONDS
        while len(tally.latencies) < count and (seconds_left := deadline - time.monotonic()) > 0:
            for _, response in callers.poll_responses(seconds_left):
                tally.record(0.0, response)
        if tally.bad or len(tally.latencies) < count:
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

    def _send_command(self, command: Command, control: socket.socket | None = None) -> None:
        """Send a command, by default to the counted node, and wait for its acknowledgment."""
        control = control or self._controls[-1]
        control.sendall(command)
        if control.recv(1) != command:
            raise SystemExit("a node has stopped:\n" + "\n".join(node.log[-2000:] for node in self.peer.cluster))


@contextmanager
def run_counted_node(
    source: Path, folder: Path, configuration: str, *, is_standby: bool = False
) -> Iterator[CountedNode]:
    """Run the server of the source tree `source` under callgrind, with its files in `folder`.

    The leader of a standby runs without callgrind.
    """
    folder.mkdir(exist_ok=True)
    control_path = str(folder / "control")
    environment = (*prepare_source(source), "PYTHONHASHSEED=0")
    valgrind = (
        *("valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", f"--dump-before={counted.DUMP_FUNCTION}"),
        f"--callgrind-out-file={folder}/callgrind",
    )
    server = (sys.executable, "-P", counted.__file__, control_path)
    commands = [environment + server] if is_standby else []
    commands.append(environment + valgrind + server)
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(control_path, family=socket.AF_UNIX))
        configuration = f"workers = 0\n{configuration}"
        peer = stack.enter_context(running_peer(OURS, folder / "node", len(commands), configuration, commands))
        controls = [stack.enter_context(listener.accept()[0]) for _ in commands]  # the leader has started first
        for control in controls:
            control.settimeout(TIMEOUT_SECONDS)
        yield CountedNode(peer, controls, folder)
