"""Run the server so that its instruction count depends on its requests alone. `instructions` starts this under valgrind.

Valgrind slows the server some fifty times, so timers would fire far more often per request than in production, and the
scheduler would decide which requests share a batch. A control socket therefore lets the driver hold timers back and
pause the event loop. This file also runs the servers of older commits, so it uses few of their names, and
skips the modules that they lack.
"""

import asyncio
import enum
import itertools
import os
import socket
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from dataclasses import replace
from typing import Any

import uvloop

MAP_BYTES = 1 << 30  # valgrind has no room for the store's usual memory map
DAY_SECONDS = 86_400.0
DUMP_FUNCTION = "getloadavg"
"""Callgrind writes and resets its counts when this C function is called. The server itself never calls it."""

SHORT_TIMER_SECONDS_MAX = 0.25
"""Covers the delay of an audit device's deliveries, whose work grows with the requests and must be counted."""


class Command(bytes, enum.Enum):
    """A message on the control socket. The server echoes it as an acknowledgement."""

    HOLD_TIMERS = b"h"
    RUN_SHORT_TIMERS = b"s"
    PAUSE = b"p"
    """Block the event loop until another byte arrives."""
    DUMP = b"d"


class ControlledLoop(uvloop.Loop):
    """An event loop that obeys the commands on a Unix socket."""

    def __init__(self, control_path: str) -> None:
        super().__init__()
        self._is_holding = False
        self._short_timers: list[Callable[[], None]] = []
        self._control = socket.socket(socket.AF_UNIX)
        self._control.connect(control_path)
        self.add_reader(self._control, self._handle_command)
        self._control.setblocking(True)  # adding a reader has made it non-blocking

    def call_later(
        self, delay: float, callback: Callable[..., Any], *arguments: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        """Schedule a timer. Once timers are held, a short one runs only on command, and a long one never."""
        if getattr(callback, "__qualname__", "").startswith("GroupCommit."):  # requests wait for this timer
            return super().call_later(delay, callback, *arguments, context=context)

        def fire() -> None:
            if not timer.cancelled():
                self.call_soon(callback, *arguments, context=context)

        def expire() -> None:
            if not self._is_holding:
                callback(*arguments)
            elif delay <= SHORT_TIMER_SECONDS_MAX:
                self._short_timers.append(fire)

        timer = super().call_later(delay, expire, context=context)
        return timer

    def _handle_command(self) -> None:
        command = self._control.recv(1)
        if not command:
            os._exit(0)  # the driver is done, and an orderly shutdown would take seconds
        if command == Command.HOLD_TIMERS:
            self._is_holding = True
            _stop_consensus_clock()
        elif command == Command.RUN_SHORT_TIMERS:
            self._run_short_timers()
        elif command == Command.DUMP:
            os.getloadavg()
        self._control.sendall(command)
        if command == Command.PAUSE:
            self._control.recv(1)

    def _run_short_timers(self) -> None:
        for fire in self._short_timers:
            fire()
        self._short_timers.clear()


def _stop_consensus_clock() -> None:
    """Stop Raft's clock, by which it would send heartbeats and move a sync after a pause to a thread."""
    with suppress(ImportError):
        from strongroom_cluster.raft import clock

        clock.source = itertools.repeat(clock.now()).__next__


def _disable_failure_detection() -> None:
    """Keep the nodes in their roles, however slow one of them is, and without the messages of a stall reporter."""
    with suppress(ImportError):
        from strongroom_cluster.raft.timeouts import RaftTimings

        RaftTimings.scaled = lambda timings, _multiplier: replace(
            timings,
            quorum_timeout_seconds=DAY_SECONDS,
            election_timeout_seconds_min=DAY_SECONDS,
            election_timeout_seconds_max=DAY_SECONDS + 1,
            commit_timeout_seconds=DAY_SECONDS + 1,
            read_timeout_seconds=DAY_SECONDS + 1,
        )
    with suppress(ImportError):
        from strongroom_cluster.stalls.supervisor import ReporterSupervisor

        ReporterSupervisor.start = lambda _supervisor: None
    with suppress(ImportError):
        from strongroom_node.telemetry import watchdog

        # Its thread runs on a timer too, and would take the held heartbeat for a stall.
        vars(watchdog).update(FIRST_SAMPLE_DELAY_SECONDS=DAY_SECONDS, STALL_THRESHOLD_SECONDS=DAY_SECONDS)


def run_server(control_path: str) -> int:
    """Run the command in `sys.argv` on a controlled loop."""
    uvloop.new_event_loop = lambda: ControlledLoop(control_path)
    # Every measured duration is then a few microseconds: syncs stay on the event loop, and no time slice ends.
    time.perf_counter = itertools.count(0.0, 1e-6).__next__

    from strongroom_node.cli.main import main
    from strongroom_storage.backends.lmdb import LMDBBackend

    assert LMDBBackend.__init__.__kwdefaults__ is not None
    LMDBBackend.__init__.__kwdefaults__["map_bytes_min"] = MAP_BYTES
    _disable_failure_detection()
    return main()


if __name__ == "__main__":
    _, path, *sys.argv = sys.argv
    sys.exit(run_server(path))
