"""Carry out the steps of a rolling restart, and show its progress."""

import shlex
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from strongroom_client.errors import APIError, ClientError
from strongroom_node.cli.context import Context
from strongroom_node.cli.progress import ProgressLine, format_seconds
from strongroom_node.cli.roll.cluster import LOCK_PATH, ClusterClient
from strongroom_node.cli.roll.decision import EXIT_CONNECTION_LOST, Action, Restart, Roll, Step, find_restarted_member
from strongroom_node.cli.roll.members import Member, Members, RollFailed, explain_blockers
from strongroom_node.cli.roll.plan import find_own_address

POLL_INTERVAL_SECONDS: Final = 1.0
"""Half the echo interval, so that every echo is counted."""

TERMINATION_SECONDS_MAX: Final = 5.0
"""How long an interrupted program may take to clean up, such as to restore the terminal."""


class RollRunner:
    """Runs `commands`, which are command lines by node ID."""

    def __init__(
        self,
        context: Context,
        cluster: ClusterClient,
        commands: Mapping[str, Sequence[str]],
        timeout_seconds: float,
        *,
        is_shamir: bool,
    ) -> None:
        self.roll = Roll(commands, timeout_seconds, time.monotonic())
        self._context = context
        self._cluster = cluster
        self._commands = commands
        self._timeout_seconds = timeout_seconds
        self._is_shamir = is_shamir
        self._members: Members = {}
        self._sealed_nodes: set[str] = set()
        self._blocker_advice = ""
        self._progress = ProgressLine(context.streams.stderr)

    def run(self) -> None:
        """Restart all nodes. Raises RollFailed."""
        try:
            with self._progress:
                while self.roll.pending:
                    self._progress.start_step(len(self.roll.completed) + 1, len(self._commands))
                    self._take_step(self._poll())
        finally:
            if not self._cluster.release_lock():
                command = f"{self._context.program} delete {LOCK_PATH}"
                self._context.streams.print_stderr(f'The cluster may still be locked. "{command}" unlocks it.')

    def _poll(self) -> Step:
        try:
            self._members = self._cluster.read_members()
            if self.roll.restart is None:  # the next step may stop a node
                if failure := self._check_address():
                    return self.roll.wait(f"{self._cluster.address} to respond ({failure})", time.monotonic())
                if failure := self._lock_cluster():
                    return self.roll.wait(f"the lock, which -lock=false omits ({failure})", time.monotonic())
                self._members = self._cluster.read_members()  # the write may have taken seconds
        except ClientError as error:
            return self.roll.wait(f"the active node ({_summarize_error(error)})", time.monotonic())
        return self.roll.decide(self._members, time.monotonic())

    def _check_address(self) -> str:
        """Return why the configured address fails, or "". After a step-down, it may lead to a restarted node."""
        try:
            self._cluster.check_address()
        except ClientError as error:
            return _summarize_error(error)
        return ""

    def _lock_cluster(self) -> str:
        """Acquire or renew the lock. Return why the request must be retried, or ""."""
        if not self._context.flags.get_bool("lock"):
            return ""
        try:
            self._cluster.acquire_lock(2 * self._timeout_seconds)  # for the program, and the wait for its node
        except ClientError as error:
            return _summarize_error(error)
        return ""

    def _take_step(self, step: Step) -> None:
        restart = self.roll.restart
        if step.action is Action.RESTART and restart:
            self._print(f"Restarting {step.node_id}: {shlex.join(self._commands[step.node_id])}")
            restart.failing_address = self._cluster.address  # until a probe of the new process succeeds
            exit_code = run_program(self._context, self._commands[step.node_id], self._timeout_seconds)
            self.roll.record_exit(restart, exit_code, time.monotonic())
            if exit_code == EXIT_CONNECTION_LOST:
                self._print(f"The exit code {exit_code} may be due to a reboot. Checking whether the node restarts.")
        elif step.action is Action.STEP_DOWN:
            self._print(f"{step.node_id} is active, and steps down.")
            try:
                self._cluster.step_down()
            except ClientError as error:  # the next status shows whether it happened
                self._print(f"The step-down was not confirmed: {_summarize_error(error)}")
        elif step.action is Action.REPORT_RESTARTED:
            member = self._members[step.node_id]
            self._print(f"{step.node_id} has restarted: {member.state}, version {member.version}")
        else:
            self._print_blocker_advice()
            self._progress.show_elapsed_time(f"Waiting for {step.reason}")
            if restart:
                self._probe_node(restart)
            time.sleep(POLL_INTERVAL_SECONDS)

    def _print_blocker_advice(self) -> None:
        advice = explain_blockers(member for name, member in self._members.items() if name in self.roll.pending)
        if advice and advice != self._blocker_advice:
            self._blocker_advice = advice
            self._print(advice)

    def _probe_node(self, restart: Restart) -> None:
        """Collect what `sys/ha-status` does not show: whether the node is sealed, its uptime, and its addresses."""
        if restart.is_proven:
            restarted = find_restarted_member(restart, self._members)
            restart.failing_address = self._cluster.find_failing_address(restart.node_id, restarted, self._members)
            return
        member = self._members.get(restart.node_id)
        if member is None:
            return
        if self._is_shamir and self._cluster.is_sealed(member.node_id):
            self.roll.extend_deadline(time.monotonic())  # key holders take as long as they need
            self._lock_cluster()
            if member.node_id not in self._sealed_nodes:
                self._sealed_nodes.add(member.node_id)
                address = shlex.quote(find_own_address(member, self._members) or "NODE_ADDRESS")
                command = f"{self._context.program} operator unseal -address={address}"
                self._print(f"{member.node_id} is sealed. Each key holder runs: {command}")
        elif restart.needs_uptime(member):
            self._check_uptime(restart, member)

    def _check_uptime(self, restart: Restart, member: Member) -> None:
        uptimes = self._cluster.read_uptimes(member, self._members)
        for uptime in uptimes:
            self.roll.record_uptime(restart, uptime.seconds, uptime.requested_at)
        if restart.is_proven and any(uptime.is_ambiguous for uptime in uptimes):
            self._print(
                f"WARNING! A node on {member.hostname} has restarted, but several nodes behind the load balancer "
                f"have that hostname. Check in the log of {member.node_id} that it was this node."
            )

    def _print(self, text: str) -> None:
        self._progress.clear()
        self._context.streams.print_line(text)
        self._context.streams.flush()


def run_program(context: Context, command: Sequence[str], timeout_seconds: float) -> int:
    """Run a program without a shell, and return its exit code. Raises RollFailed."""
    stdin = None if context.streams.stdin.isatty() else subprocess.DEVNULL  # ssh would consume a piped script
    try:
        process = subprocess.Popen(command, stdin=stdin, env=context.environment)  # noqa: S603 -- the operator's program
    except OSError as error:
        raise RollFailed(f"Cannot run {command[0]}: {(error.strerror or '').lower()}.") from error
    try:
        return process.wait(timeout_seconds)
    except subprocess.TimeoutExpired:
        raise RollFailed(f"{command[0]} did not exit within {format_seconds(timeout_seconds)}.") from None
    finally:
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(TERMINATION_SECONDS_MAX)
        process.kill()
        process.wait()


def _summarize_error(error: ClientError) -> str:
    text = " ".join([str(error.status), *error.errors]) if isinstance(error, APIError) else str(error)
    return " ".join(text.split())
