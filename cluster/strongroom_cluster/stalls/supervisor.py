"""Supervises the stall reporter process: keeps it running while the node has peers, and sends it heartbeats.

A stall is a period in which the event loop is blocked. During a stall, the reporter sends notices to the peers, so that
they wait for this node instead of starting an election.
"""

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import Collection
from contextlib import ExitStack
from typing import Final, Protocol

import structlog

from strongroom_cluster.stalls import reporter
from strongroom_cluster.stalls.heartbeat import SharedHeartbeat
from strongroom_cluster.stalls.notices import HEARTBEAT_INTERVAL_SECONDS
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_storage.aligned_timers import get_aligned_delay

_log = structlog.get_logger("strongroom.stalls")

CHECK_INTERVAL_SECONDS: Final = 0.5
"""How often the peers and the reporter are checked. Changes within one interval cause one restart."""

RESTART_DELAY_SECONDS: Final = 5.0

POSTPONED_HEARTBEAT_SECONDS: Final = 1.5 * HEARTBEAT_INTERVAL_SECONDS
"""The delay of the timer after `record_early_heartbeat`: after Raft's next heartbeat, and before notices start."""


class StallParticipant(Protocol):
    """The part of a node's replicated log that sending and receiving stall notices needs."""

    @property
    def term_for_stall_notices(self) -> int:
        """Return the term in which this node leads or follows a leader, or 0."""
        ...

    @property
    def peer_addresses(self) -> Collection[str]:
        """Return the cluster addresses of the other nodes."""
        ...

    def on_peer_stalled(self, peer: str, term: int) -> None:
        """Handle an authenticated peer's notice that its event loop is blocked."""
        ...


class ReporterSupervisor:
    """Runs the stall reporter between `start` and `close`. A change of peers or credentials restarts it."""

    def __init__(self, participant: StallParticipant, credentials: NodeCredentials) -> None:
        self.is_isolated = False
        """Whether a failover drill has isolated this node from its peers. If so, no stall notices are sent."""
        self._participant = participant
        self._credentials = credentials
        self._settings: tuple[NodeCredentials, frozenset[str]] | None = None  # of the running reporter
        self._process: subprocess.Popen[bytes] | None = None
        self._stdin_socket: socket.socket | None = None  # the reporter exits when this is closed
        self._heartbeat: SharedHeartbeat | None = None
        self._heartbeat_handle: asyncio.TimerHandle | None = None
        self._check_handle: asyncio.TimerHandle | None = None

    @property
    def pid(self) -> int | None:
        """Return the reporter's process ID, or None if there is no reporter."""
        return None if self._process is None else self._process.pid

    def start(self) -> None:
        """Start supervising."""
        self._check_reporter()

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Use a new certificate and CAs, from the next check on."""
        self._credentials = credentials

    def record_heartbeat(self) -> None:
        """Send the reporter a heartbeat. Also call this when the role changes, since a stall may follow."""
        if self._heartbeat is not None:
            self._heartbeat.record_heartbeat(0 if self.is_isolated else self._participant.term_for_stall_notices)

    def record_early_heartbeat(self) -> None:
        """Send the reporter a heartbeat while the event loop is awake anyway, so that the timer need not wake it."""
        if self._heartbeat is not None and self._heartbeat.seconds_since_heartbeat >= HEARTBEAT_INTERVAL_SECONDS / 2:
            self._record_heartbeats_periodically(POSTPONED_HEARTBEAT_SECONDS)

    def close(self) -> None:
        """Stop the reporter. Idempotent."""
        if self._check_handle is not None:
            self._check_handle.cancel()
        self._stop_reporter()

    def _check_reporter(self) -> None:
        delay = get_aligned_delay(CHECK_INTERVAL_SECONDS)
        try:
            self._update_reporter()
        except Exception as error:  # noqa: BLE001  -- a supervisor: the next check must be scheduled
            self._stop_reporter()
            delay = RESTART_DELAY_SECONDS
            _log.warning(
                "stall reporter failed; until the reporter restarts, an event loop stall can cause an election",
                reason=str(error),
            )
        self._check_handle = asyncio.get_running_loop().call_later(delay, self._check_reporter)

    def _update_reporter(self) -> None:
        if self._process is not None and self._process.poll() is not None:
            raise ChildProcessError(f"the reporter exited with status {self._process.returncode}")
        addresses = frozenset(self._participant.peer_addresses)
        if (self._credentials, addresses) != self._settings:
            self._stop_reporter()
            if addresses:
                self._start_reporter(addresses)
            self._settings = (self._credentials, addresses)

    def _start_reporter(self, addresses: frozenset[str]) -> None:
        self._heartbeat = SharedHeartbeat.create()
        with ExitStack() as stack:
            # The reporter cannot open this file itself, because the `hidepid` option of /proc hides a non-dumpable
            # process even from its children.
            stat_descriptor = os.open("/proc/self/stat", os.O_RDONLY)
            stack.callback(os.close, stat_descriptor)
            # Use a socket, because this user's other processes could open a pipe via /proc while the reporter starts.
            self._stdin_socket, child_socket = socket.socketpair()
            stack.enter_context(child_socket)
            inherited = (self._heartbeat.descriptor, stat_descriptor)
            self._process = subprocess.Popen(  # noqa: S603  -- this interpreter, a constant and numbers
                (sys.executable, "-P", "-m", reporter.__name__, *map(str, inherited)),
                stdin=child_socket.fileno(),
                pass_fds=inherited,
            )
        self._stdin_socket.sendall(reporter.encode_settings(self._credentials, addresses))  # about 2 KiB
        self._record_heartbeats_periodically()

    def _record_heartbeats_periodically(self, delay: float | None = None) -> None:
        if delay is None:
            delay = get_aligned_delay(HEARTBEAT_INTERVAL_SECONDS)
        self.record_heartbeat()
        if self._heartbeat_handle is not None:
            self._heartbeat_handle.cancel()
        self._heartbeat_handle = asyncio.get_running_loop().call_later(delay, self._record_heartbeats_periodically)

    def _stop_reporter(self) -> None:
        if self._heartbeat_handle is not None:
            self._heartbeat_handle.cancel()
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        for resource in (self._stdin_socket, self._heartbeat):
            if resource is not None:
                resource.close()
        self._settings = self._process = self._stdin_socket = self._heartbeat = None
