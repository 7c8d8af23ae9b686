"""The members that `sys/ha-status` lists, and whether their status is current. This module does no I/O."""

import re
from collections.abc import Collection, Iterable, Mapping
from datetime import datetime
from typing import Final, NamedTuple

from strongroom_client.response import Body
from strongroom_node.cli.errors import CommandFailed

ECHO_ADVANCE_SECONDS_MIN: Final = 1.0
"""Half the echo interval. `last_echo` is computed for each response, so it varies slightly without a new echo."""

ECHOES_MIN: Final = 2
"""One apparent echo could have been in flight while its node stopped, or be a step of the active node's clock."""

ECHO_AGE_SECONDS_MAX: Final = 4.0
"""Two echo intervals. Every running standby reports to a new active node within this time."""

RELEASE_MIN: Final = "0.10.0"
"""The previous release, which is the oldest that can share a cluster with this version."""

_RELEASE: Final = re.compile(r"strongroom\.(\d+\.\d+\.\d+)")


class RollFailed(CommandFailed):
    """The rolling restart cannot start or continue."""

    def __init__(self, text: str) -> None:
        super().__init__(text, 1)


class Member(NamedTuple):
    """A node as the active node sees it. `instance_id` is empty if the node has no current status."""

    node_id: str
    hostname: str
    api_address: str
    cluster_address: str
    version: str
    instance_id: str
    is_active: bool
    is_reachable: bool
    is_safe_to_stop: bool
    conditions: frozenset[str]
    lag_seconds: float
    last_echo: float | None
    restart_blockers: frozenset[str]

    @property
    def state(self) -> str:
        """Return the node's role, conditions and restart blockers, as text."""
        role = "active" if self.is_active else "standby" if self.is_reachable else "down or sealed"
        return ", ".join([role, *sorted(self.conditions | self.restart_blockers)])


Members = Mapping[str, Member]
"""The members by node ID."""


def parse_members(status: Body, ignored_blockers: Collection[str] = ()) -> Members:
    """Parse `sys/ha-status`. Raises RollFailed if the server is not Strongroom, or a member is too old.

    With a database storage, a node that lost its directory returns under a new ID. Its former record is omitted.
    `ignored_blockers` are the codes of restart blockers that the operator has repaired for the next start.
    """
    nodes = status.get("nodes") or ()
    if any("safe_to_stop" not in node for node in nodes):
        _check_versions({node["hostname"]: node.get("version") or "" for node in nodes})
        raise RollFailed("The server does not report which nodes are safe to stop. Restart the nodes manually.")
    running = {(node["hostname"], node["api_address"]) for node in nodes if _is_reachable(node)}
    nodes = [node for node in nodes if _is_reachable(node) or (node["hostname"], node["api_address"]) not in running]
    _check_versions({node["node_id"]: node["version"] for node in nodes})
    return {node["node_id"]: _parse_member(_omit_blockers(node, ignored_blockers)) for node in nodes}


def _check_versions(versions: Mapping[str, str]) -> None:
    """Reject nodes before `RELEASE_MIN`. A node that has never reported has no version, and is accepted."""
    old_nodes = [
        f"{name} runs {match[1]}"
        for name, version in versions.items()
        if (match := _RELEASE.search(version)) and _parse_release(match[1]) < _parse_release(RELEASE_MIN)
    ]
    if old_nodes:
        raise RollFailed(
            f"Cannot restart the nodes one at a time: {', '.join(old_nodes)}, and this version works only with nodes"
            f" of {RELEASE_MIN} or later. First upgrade all nodes to {RELEASE_MIN} with that release's CLI, or stop"
            " all nodes and start them with this version."
        )


def _parse_release(release: str) -> list[int]:
    return [int(number) for number in release.split(".")]


def _is_reachable(node: Body) -> bool:
    # The disk status expires ten seconds after an echo. Without `last_echo`, it is from an earlier term.
    return bool(node["active_node"] or (node["disk_status"] is not None and node["last_echo"]))


def _omit_blockers(node: Body, codes: Collection[str]) -> Body:
    """Return a node's entry without these restart blockers. The other nodes must still be able to serve."""
    blockers = set(node.get("restart_blockers") or ())
    if blockers.isdisjoint(codes):
        return node
    remaining = blockers.difference(codes)
    return {**node, "restart_blockers": remaining, "safe_to_stop": node["others_can_serve"] and not remaining}


def explain_blockers(members: Iterable[Member]) -> str:
    """Return the advice for the restart blockers of these nodes, or "" if they have none."""
    codes = ",".join(sorted({code for member in members for code in member.restart_blockers}))
    if not codes:
        return ""
    return (
        "A node with a restart blocker may not return, so first repair the cause. Only if you have done so, and the"
        f" repair takes effect only at a start, such as a new database password, add -ignore-blocker={codes}."
    )


def _parse_member(node: Body) -> Member:
    last_echo = datetime.fromisoformat(node["last_echo"]).timestamp() if node["last_echo"] else None
    return Member(
        node_id=node["node_id"],
        hostname=node["hostname"],
        api_address=node["api_address"],
        cluster_address=node["cluster_address"],
        version=node["version"],
        instance_id=node["instance_id"] or "",
        is_active=node["active_node"],
        is_reachable=_is_reachable(node),
        is_safe_to_stop=node["safe_to_stop"],
        conditions=frozenset(node.get("conditions") or ()),
        lag_seconds=node["lag_seconds"] or 0,
        last_echo=last_echo,
        restart_blockers=frozenset(node.get("restart_blockers") or ()),
    )


class _Echoes(NamedTuple):
    last_echo: float
    total: int
    observed_at: float


class EchoCounter:
    """Counts each standby's echoes, because the active node repeats a stopped node's last status for ten seconds.

    A `last_echo` is compared only with an earlier one from the same active node. `now` is the caller's monotonic time.
    """

    def __init__(self) -> None:
        self._active_nodes: list[str] | None = None
        self._started_at = 0.0
        self._echoes: dict[str, _Echoes] = {}

    def observe(self, members: Members, now: float) -> None:
        """Record a status. Another active node restarts the count."""
        active_nodes = [member.node_id for member in members.values() if member.is_active]
        if active_nodes != self._active_nodes:
            self._active_nodes = active_nodes
            self._started_at = now
            self._echoes.clear()
        for node_id, member in members.items():
            previous = self._echoes.get(node_id)
            if member.last_echo is None:
                self._echoes.pop(node_id, None)
            elif previous is None or member.last_echo < previous.last_echo - ECHO_ADVANCE_SECONDS_MIN:
                self._echoes[node_id] = _Echoes(member.last_echo, 0, now)
            elif member.last_echo > previous.last_echo + ECHO_ADVANCE_SECONDS_MIN:
                self._echoes[node_id] = _Echoes(member.last_echo, previous.total + 1, now)

    def is_current(self, member: Member, now: float) -> bool:
        """Return whether a node has confirmed its status, or else has had the time to, and is reported unreachable."""
        if member.is_active:
            return True
        if not member.is_reachable:
            return now - self._started_at > ECHO_AGE_SECONDS_MAX
        echoes = self._echoes[member.node_id]
        return echoes.total >= ECHOES_MIN and now - echoes.observed_at <= ECHO_AGE_SECONDS_MAX
