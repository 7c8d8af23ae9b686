"""Decide the next step of a rolling restart. This module does no I/O; times are monotonic seconds.

See docs/design/audit-and-tools.md#rolling-restarts.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from strongroom_node.cli.roll.members import EchoCounter, Member, Members, RollFailed

EXIT_CONNECTION_LOST: Final = 255
"""The exit code of ssh if a reboot closes its connection, but also if it cannot connect or log in."""

SHUTDOWN_SECONDS_MAX: Final = 30.0
"""How long a node may keep running after that exit code. A reboot stops sessions and services together."""

LAG_SECONDS_MAX: Final = 2.0
"""One echo interval, which is the resolution of the lag."""

STEP_DOWNS_MAX: Final = 5
"""An election can return the leadership by chance, but not this often."""

UPTIME_ERROR_SECONDS: Final = 1.0
"""An uptime is the difference of two times that are rounded down to seconds."""


class Action(Enum):
    """What the command does next."""

    WAIT = auto()
    STEP_DOWN = auto()
    RESTART = auto()
    REPORT_RESTARTED = auto()


class Step(NamedTuple):
    """An action on a node. `reason` completes the words "Waiting for"."""

    action: Action
    node_id: str = ""
    reason: str = ""


@dataclass(slots=True)
class Restart:
    """The restart in progress. `before` is the cluster when the program was started, at `started_at`."""

    node_id: str
    before: Members
    started_at: float
    is_proven: bool = False
    connection_lost_at: float | None = None
    failing_address: str = ""
    """An address at which the node responded before, and its new process has not yet."""

    def needs_uptime(self, member: Member) -> bool:
        """Return whether only the uptime can prove the restart, because the node was down before."""
        return member.is_reachable and not self.is_proven and not self.before[self.node_id].instance_id

    def is_new_process(self, member: Member) -> bool:
        """Return whether a status comes from another process than before."""
        old = self.before[self.node_id]
        return member.is_reachable and (
            (member.node_id, member.version) != (old.node_id, old.version)
            or bool(old.instance_id and member.instance_id != old.instance_id)
        )


def order_members(members: Iterable[Member]) -> list[Member]:
    """Put the active node last, and failed nodes first: no other node may be safe to stop until they are repaired."""
    return sorted(members, key=lambda each: (each.is_active, each.is_reachable, not each.conditions, each.node_id))


class Roll:
    """The state of a rolling restart of `node_ids`. Its methods raise RollFailed if it must stop."""

    def __init__(self, node_ids: Collection[str], timeout_seconds: float, now: float) -> None:
        self.pending = set(node_ids)
        self.completed: list[str] = []
        self.restart: Restart | None = None
        self._timeout_seconds = timeout_seconds
        self._step_downs = 0
        self._new_instance_ids: dict[str, str] = {}
        self._start_wait(now)

    def decide(self, members: Members, now: float) -> Step:
        """Return the next step for a status that has just been read. Call this while nodes are `pending`."""
        self._echoes.observe(members, now)
        for node_id in members.keys() & self.completed:
            self._check_for_crash(members[node_id])
        if self.restart is not None:
            return self._check_restart(self.restart, members, now)
        return self._choose_node(members, now)

    def wait(self, reason: str, now: float) -> Step:
        """Return a step that waits, unless the timeout has passed."""
        if now > self._deadline:
            raise RollFailed(f"Timed out waiting for {reason}.")
        return Step(Action.WAIT, reason=reason)

    def extend_deadline(self, now: float) -> None:
        """Start the timeout again."""
        self._deadline = now + self._timeout_seconds

    def record_exit(self, restart: Restart, exit_code: int, now: float) -> None:
        """Record the end of the program."""
        # A node that was down may return on its own, although ssh never reached it.
        if exit_code == EXIT_CONNECTION_LOST and restart.before[restart.node_id].is_reachable:
            restart.connection_lost_at = now
        elif exit_code:
            cause = f"exit code {exit_code}" if exit_code > 0 else f"signal {-exit_code}"
            raise RollFailed(f"The program failed for {restart.node_id}, with {cause}.")
        self._start_wait(now)

    def record_uptime(self, restart: Restart, uptime_seconds: float, requested_at: float) -> None:
        """Accept a process that is younger than the program. The former one is older by at least two echoes."""
        if -UPTIME_ERROR_SECONDS < uptime_seconds < requested_at - restart.started_at + UPTIME_ERROR_SECONDS:
            self._accept_proof(restart)

    def _start_wait(self, now: float) -> None:
        self._echoes = EchoCounter()
        self.extend_deadline(now)

    def _accept_proof(self, restart: Restart) -> None:
        restart.is_proven = True
        self._echoes = EchoCounter()  # only the echoes of the new process count

    def _check_for_crash(self, member: Member) -> None:
        """Stop if a restarted node's process changes. With auto-unseal, it can return before its status expires."""
        if not member.is_reachable:
            return
        if self._new_instance_ids.setdefault(member.node_id, member.instance_id) != member.instance_id:
            raise RollFailed(f"{member.node_id} restarted a second time, and may be crashing. See its log.")

    def _choose_node(self, members: Members, now: float) -> Step:
        if removed := sorted(self.pending - members.keys()):
            raise RollFailed(f"{removed[0]} is no longer a member of the cluster.")
        if stale := [name for name, member in members.items() if not self._echoes.is_current(member, now)]:
            return self.wait(f"a current status of {', '.join(stale)}", now)
        if failed := [name for name in self.completed if name in members and not members[name].is_reachable]:
            if members[failed[0]].last_echo is None:  # it may only be slow after an election
                return self.wait(f"{failed[0]} to report to the new active node", now)
            raise RollFailed(f"{failed[0]} went down again after its restart.")
        member = order_members(members[name] for name in self.pending)[0]
        # Nodes share their KMS and their configuration, so this one may only not have noticed the fault yet.
        is_blocked = member.is_reachable and any(members[name].restart_blockers for name in self.pending)
        if is_blocked or not member.is_safe_to_stop:
            return self.wait(f"{member.node_id} to be safe to stop ({_explain_risk(members)})", now)
        if not member.is_active:
            self.restart = Restart(member.node_id, members, now)
            return Step(Action.RESTART, member.node_id)
        if self._step_downs == STEP_DOWNS_MAX:
            raise RollFailed(f"{member.node_id} is still active after {STEP_DOWNS_MAX} requests to step down.")
        self._step_downs += 1
        self._start_wait(now)
        return Step(Action.STEP_DOWN, member.node_id)

    def _check_restart(self, restart: Restart, members: Members, now: float) -> Step:
        member = find_restarted_member(restart, members)
        if not restart.is_proven and restart.is_new_process(member):
            self._accept_proof(restart)
            self._echoes.observe(members, now)
        if not member.is_reachable or not self._echoes.is_current(member, now):
            if restart.connection_lost_at is not None:
                restart.connection_lost_at = now
            return self.wait(f"{member.node_id} to start, unseal and rejoin", now)
        if not restart.is_proven:
            if restart.connection_lost_at is not None and now - restart.connection_lost_at > SHUTDOWN_SECONDS_MAX:
                raise RollFailed(f"The program failed for {member.node_id}, with exit code 255 and no restart.")
            cause = "sys/metrics shows no new process" if restart.needs_uptime(member) else "its old process still runs"
            return self.wait(f"{member.node_id} to restart ({cause})", now)
        self._check_for_crash(member)
        if reason := _explain_incomplete_recovery(restart, member, members):
            return self.wait(reason, now)
        self.pending.remove(restart.node_id)
        self.completed.append(member.node_id)
        self.restart = None
        self.extend_deadline(now)
        return Step(Action.REPORT_RESTARTED, member.node_id)


def find_restarted_member(restart: Restart, members: Members) -> Member:
    """Find the node by its ID, or else its successor: a pod with a database storage can return under a new ID."""
    member = members.get(restart.node_id)
    if member is None or not member.is_reachable:
        hostname = restart.before[restart.node_id].hostname
        new_members = (each for name, each in members.items() if name not in restart.before and each.is_reachable)
        member = next((each for each in new_members if each.hostname == hostname), member)
    if member is None:
        raise RollFailed(f"{restart.node_id} is no longer a member of the cluster.")
    return member


def _explain_incomplete_recovery(restart: Restart, member: Member, members: Members) -> str:
    """Return what the node or the cluster lacks, compared with the time before the restart, or ""."""
    if conditions := member.conditions - restart.before[restart.node_id].conditions:
        return f"{member.node_id} to become healthy ({', '.join(sorted(conditions))})"
    if member.lag_seconds > LAG_SECONDS_MAX:
        return f"{member.node_id} to catch up"
    were_safe = {name for name, old in restart.before.items() if old.is_safe_to_stop}
    if any(not members[name].is_safe_to_stop for name in were_safe & members.keys()):
        return f"the failure tolerance to return ({_explain_risk(members)})"
    if restart.failing_address:
        return f"{member.node_id} to respond at {restart.failing_address}, as it did before its restart"
    return ""


def _explain_risk(members: Members) -> str:
    faults = [
        f"{name}: {each.state}"
        for name, each in members.items()
        if each.conditions or each.restart_blockers or not each.is_reachable
    ]
    return "; ".join(faults) or "too few voters are healthy and connected"
