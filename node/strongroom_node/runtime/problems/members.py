"""The problems of a cluster's members, as the active node knows them from their echoes."""

import asyncio
import math
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from itertools import compress
from typing import Any, Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.tls.dial import DIAL_TIMEOUT, dial_peer
from strongroom_node.ha.failure_tolerance import compute_failure_tolerance, find_connected_group
from strongroom_node.ha.join.client import JoinUnavailable
from strongroom_node.ha.node_status import ECHO_INTERVAL_SECONDS, NodeStatus
from strongroom_node.problems.declared import database, nodes
from strongroom_node.problems.declared.security import AUDIT_DEVICE_FAILING
from strongroom_node.problems.listing import decode_problems
from strongroom_node.problems.monitor import CHECK_INTERVAL_SECONDS, SAMPLE_TIMEOUT_SECONDS
from strongroom_node.problems.problem import Problem, format_time
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.problems.node import find_write_rejection, report_conditions, report_restarts
from strongroom_node.runtime.problems.seal_status import explain_closed_port, explain_seal, fetch_seal_status
from strongroom_node.runtime.problems.silence import add_restarts, explain_silence
from strongroom_storage.errors import StorageError

SILENCE_SECONDS: Final = 3 * ECHO_INTERVAL_SECONDS
"""A member that has sent no echo for this long is unreachable."""

_PROBE_INTERVAL_SECONDS: Final = CHECK_INTERVAL_SECONDS - 1
_REFUSED_INTERVAL_SECONDS: Final = 1.0
_OPEN: Final = "accepts connections"
_CLOSED: Final = "refuses connections"
_SILENT: Final = "does not respond"


@dataclass(frozen=True, slots=True)
class _ProbeResult:
    """The states of a silent member's ports, and its seal status or why that is missing. Empty if none is known."""

    api_state: str = ""
    cluster_state: str = ""
    seal_status: dict[str, Any] | None = None
    seal_status_error: str = ""


def _find_statuses(member: ClusterMember) -> dict[str, NodeStatus | None]:
    """Return the recent status of every other member. A lost Raft connection counts at once."""
    connected = member.coordination.list_connected_voters()
    disconnected = () if connected is None else set(member.coordination.list_voters()) - set(connected)
    return {
        node_id: None if node_id in disconnected else member.statuses.find_recent_status(node_id, SILENCE_SECONDS)
        for node_id in member.coordination.list_addresses()
        if node_id != member.node_id
    }


def find_standby_statuses(core: Core) -> dict[str, NodeStatus]:
    """Return the status of each standby that has recently sent one."""
    statuses = _find_statuses(core.cluster) if isinstance(core.cluster, ClusterMember) else {}
    return {node_id: status for node_id, status in statuses.items() if status is not None}


def list_standby_problems(member: ClusterMember, active_since: float) -> list[Problem]:
    """Return the problems that the standbys have reported. The conditions stand in for an unreadable list.

    This node adds a standby's restarts, because a standby that keeps being killed may never live to report them.
    """
    problems = []
    for node_id, status in _find_statuses(member).items():
        if status is None:
            continue
        reported = None if status.problems is None else decode_problems(node_id, status.problems)
        if reported is None:
            unknown = nodes.NOT_CHECKED.report("it runs another version", node=node_id, subject="this node")
            reported = [
                replace(problem, since=active_since)
                for problem in (*report_conditions(status.get_conditions(), {}, node_id), unknown)
            ]
        problems += [problem for problem in reported if problem.code != nodes.NODE_SLOW.code]  # see `MemberChecks`
        if all(problem.code != nodes.NODE_RESTARTING.code for problem in reported):
            restarts = member.participant.find_peer_restarts(node_id)
            problems += [replace(problem, node=node_id) for problem in report_restarts(restarts)]
    return problems


def may_have_audit_backlog(member: ClusterMember, device_name: str) -> bool:
    """Return whether a standby reports that an audit device is failing, or does not report at all."""
    return None in _find_statuses(member).values() or any(
        (problem.code, problem.subject) == (AUDIT_DEVICE_FAILING.code, device_name)
        for problem in list_standby_problems(member, 0.0)
    )


class MemberChecks:
    """Finds slow, silent, lagging, disconnected and corrupt members, and the loss of the failure tolerance."""

    def __init__(
        self, member: ClusterMember, measure_active_seconds: Callable[[], float], now: Callable[[], float]
    ) -> None:
        self._member = member
        self._measure_active_seconds = measure_active_seconds
        self._now = now
        self._probes: dict[str, _ProbeResult] = {}
        self._probed_at = -math.inf
        self._stall_times: dict[str, tuple[float, float]] = {}
        """The first and last of the consecutive probes at which a member's process ran, but completed no handshake."""
        self._on_other_server: set[str] = set()
        """The silent members that use another database server."""

    async def sample(self) -> None:
        """Connect to the ports of silent members. A sealed node sends no echo, and has closed only its cluster port."""
        try:
            silent = [node_id for node_id, status in _find_statuses(self._member).items() if status is None]
            if not silent:
                self._probes = {}
                self._stall_times = {}
                self._on_other_server = set()
            elif self._probes.keys() != set(silent) or self._is_probe_due():
                probed_at = self._probed_at = time.monotonic()
                probes, are_running, are_elsewhere = await asyncio.gather(
                    asyncio.gather(*map(self._probe, silent)),
                    asyncio.gather(*map(self._is_running, silent)),
                    asyncio.gather(*map(self._member.coordination.is_on_other_server, silent)),
                )
                self._probes = dict(zip(silent, probes, strict=True))
                self._stall_times = {
                    node_id: (self._stall_times.get(node_id, (probed_at,))[0], probed_at)
                    for node_id in compress(silent, are_running)
                    if self._member.store.peer_connections.find_dial_error(node_id) == DIAL_TIMEOUT
                }
                self._on_other_server = set(compress(silent, are_elsewhere))
        except StorageError:  # the check reports it
            return

    def _is_probe_due(self) -> bool:
        """Repeat a refused connection sooner: it takes no time, and a restart outdates it within seconds."""
        is_refused = all(probe.api_state == _CLOSED for probe in self._probes.values())
        return time.monotonic() > self._probed_at + (
            _REFUSED_INTERVAL_SECONDS if is_refused else _PROBE_INTERVAL_SECONDS
        )

    async def _is_running(self, node_id: str) -> bool:
        """Half-close a connection. Only a running process then closes its end, and that needs no large packet."""
        address = self._member.coordination.list_addresses().get(node_id, "")
        try:
            async with asyncio.timeout(SAMPLE_TIMEOUT_SECONDS):
                reader, writer = await dial_peer(address, asyncio.open_connection)
                with closing(writer):
                    writer.write_eof()
                    await reader.read(1)
        except OSError, ValueError:
            return False
        return True

    async def _probe(self, node_id: str) -> _ProbeResult:
        records = self._member.node_records.all()
        address = self._member.node_records.find(node_id).api_address
        if sum(record.api_address == address for record in records.values()) != 1:  # that of a load balancer
            return _ProbeResult()
        cluster_address = self._member.coordination.list_addresses().get(node_id, "")
        api_state, cluster_state = await asyncio.gather(_probe_port(address), _probe_port(f"//{cluster_address}"))
        if api_state != _OPEN:
            return _ProbeResult(api_state, cluster_state)
        locator = self._member.member_locator
        try:
            seal_status = await fetch_seal_status(address, () if locator is None else locator.targets)
        except JoinUnavailable as error:
            return _ProbeResult(api_state, cluster_state, seal_status_error=str(error))
        return _ProbeResult(api_state, cluster_state, seal_status)

    def check(self) -> Iterator[Problem]:
        """Report the members' problems that only the active node can see."""
        member = self._member
        statuses = _find_statuses(member)
        voters = member.coordination.list_voters()
        responsive = member.coordination.list_responsive_voters()
        reporting = {node_id for node_id, status in statuses.items() if status is not None}
        # The leader's lease then expires, so healthy standbys know no node to send their echoes to.
        are_writes_failing = (
            bool(find_write_rejection(member)) or Incident.DISK_FULL in member.coordination.list_incidents()
        )
        for node_id, status in statuses.items():
            if status is None and are_writes_failing and not self._is_down(node_id):
                continue
            if Condition.SLOW in member.statuses.find_peer_conditions(node_id):  # its echoes may be late
                slow = nodes.NODE_SLOW.report(member.participant.describe_slowness(node_id), node=node_id)
                yield slow if status else add_restarts(slow, member.participant.find_peer_restarts(node_id))
                continue
            if status is None:
                yield self._explain_silence(node_id)
                continue
            if node_id in voters and node_id not in responsive and not status.get_conditions():
                yield nodes.NODE_LAGGING.report(node=node_id)
            if node_id in voters and status.connected_voters is not None:
                for other in sorted(reporting.intersection(voters) - {node_id, *status.connected_voters}):
                    yield nodes.NODES_DISCONNECTED.report(node=node_id, subject=other)
        yield from self._check_replicas(statuses | {member.node_id: member.statuses.read_status()})
        healthy = member.health.list_healthy_nodes(responsive)
        if statuses and not are_writes_failing and compute_failure_tolerance(healthy, member.coordination.quorum) <= 0:
            yield self._report_no_tolerance(len(find_connected_group(healthy)), len(voters))

    def _check_replicas(self, statuses: dict[str, NodeStatus | None]) -> Iterator[Problem]:
        for node_id, status in statuses.items():
            state = self._member.replica_checks.describe_node(node_id)["replica_state"]
            if state in {"corrupt", "disputed"} and not (status and Condition.QUARANTINED in status.get_conditions()):
                yield nodes.STORE_CORRUPT.report("it differs from that of another node", node=node_id)

    def _is_down(self, node_id: str) -> bool:
        """Return whether a member's ports show that it is stopped, sealed or unreachable."""
        probe = self._probes.get(node_id, _ProbeResult())
        return not {probe.api_state, probe.cluster_state} <= {_OPEN, ""}

    def _report_no_tolerance(self, healthy_count: int, voter_count: int) -> Problem:
        """Name the latest removal if the remaining voters are healthy, and so too few."""
        detail = f"{healthy_count} of {voter_count} voters healthy and connected"
        addresses = self._member.coordination.list_addresses()
        departures = self._member.node_records.departures.all()
        removed = max(
            (node_id for node_id in departures if node_id not in addresses), key=departures.__getitem__, default=""
        )
        if not removed or healthy_count < voter_count:
            return nodes.NO_FAILURE_TOLERANCE.report(detail)
        detail += f'. The node "{removed}" was removed at {format_time(departures[removed])}'
        return replace(nodes.NO_FAILURE_TOLERANCE.report(detail), remedy=nodes.REJOIN_REMEDY)

    def _explain_silence(self, node_id: str) -> Problem:
        if node_id in self._on_other_server:
            return database.DATABASE_SPLIT.report(node=node_id)
        problem = self._report_silence(node_id)
        restarts = self._member.participant.find_peer_restarts(node_id)
        if problem.code not in {nodes.NODE_UNREACHABLE.code, nodes.NODE_SEALED.code}:
            return add_restarts(problem, restarts)
        dial_error = self._member.store.peer_connections.find_dial_error(node_id)
        first_at, last_at = self._stall_times.get(node_id, (0.0, 0.0))
        # A node that is busy with its start also lets a handshake time out, but not at two probes in a row.
        is_stalling = last_at - first_at >= _PROBE_INTERVAL_SECONDS and dial_error == DIAL_TIMEOUT
        report = self._member.participant.find_last_report(node_id)
        return explain_silence(problem, report, dial_error, is_stalling=is_stalling, restarts=restarts)

    def _report_silence(self, node_id: str) -> Problem:
        echo_age_seconds = self._member.node_records.measure_echo_age(node_id)
        silent_seconds = self._measure_active_seconds() if echo_age_seconds is None else echo_age_seconds
        since = self._now() - silent_seconds
        conditions = self._member.statuses.find_peer_conditions(node_id)
        if Condition.DATABASE_DIVERGED in conditions:  # it knows no leader
            return database.DATABASE_DIVERGED.report(node=node_id, since=since)
        if Condition.FORWARDING_FAILING in conditions:
            reason = self._member.participant.describe_forwarding_error(node_id)
            return nodes.FORWARDING_FAILING.report(reason, node=node_id, since=since)
        probe = self._probes.get(node_id, _ProbeResult())
        if probe.seal_status is not None and probe.seal_status["sealed"]:
            return explain_seal(probe.seal_status, node=node_id, since=since)
        if probe.seal_status_error and probe.cluster_state == _CLOSED:
            return explain_closed_port(probe.seal_status_error, node=node_id, since=since)
        if echo_age_seconds is None and silent_seconds < SILENCE_SECONDS and probe.api_state != _CLOSED:
            return nodes.NOT_CHECKED.report("it has not reported since the election", node=node_id, subject="this node")
        return nodes.NODE_UNREACHABLE.report(_describe_ports(probe), node=node_id, since=since)


def _describe_ports(probe: _ProbeResult) -> str:
    if probe.api_state == probe.cluster_state == _OPEN:
        return "its ports are open, but it sends no echo"
    if probe.seal_status is not None:
        return f"it is unsealed, but its cluster port {probe.cluster_state}"
    return f"its API port {probe.api_state}, and its cluster port {probe.cluster_state}" if probe.api_state else ""


async def _probe_port(url: str) -> str:
    """Open a TCP connection, and close it without sending anything."""
    try:
        parts = urlsplit(url)
        async with asyncio.timeout(SAMPLE_TIMEOUT_SECONDS):
            port = parts.port or (80 if parts.scheme == "http" else 443)
            connect = partial(asyncio.get_running_loop().create_connection, asyncio.Protocol)
            transport, _ = await dial_peer(f"{parts.hostname or ''}:{port}", connect)
    except ConnectionRefusedError:
        return _CLOSED
    except OSError, ValueError:
        return _SILENT
    transport.close()
    return _OPEN
