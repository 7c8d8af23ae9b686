"""Select the nodes of a rolling restart, and build the command line for each. This module does no I/O."""

import re
from collections.abc import Collection, Sequence
from typing import Final
from urllib.parse import urlsplit

from strongroom_node.cli.roll.decision import order_members
from strongroom_node.cli.roll.members import Member, Members, RollFailed

PLACEHOLDER: Final = re.compile(r"\{(host|hostname|node)\}")

_SAFE_VALUE: Final = re.compile(r"[A-Za-z0-9_:][A-Za-z0-9_.:-]*")
"""Nodes report these values. Anything else could become an option, a path, or code for the shell that ssh starts."""


def build_commands(
    members: Members, template: Sequence[str], skipped: Collection[str], *, is_raft: bool
) -> dict[str, list[str]]:
    """Return the command line for each node that is not skipped, in the expected order. Raises RollFailed."""
    nodes_min = 3 if is_raft else 2
    if len(members) < nodes_min:
        raise RollFailed(f"A restart without an outage needs a cluster of at least {nodes_min} nodes.")
    if unknown := sorted(set(skipped) - members.keys()):
        raise RollFailed(f'-skip names "{unknown[0]}", but the nodes are: {", ".join(members)}.')
    selected = order_members(member for name, member in members.items() if name not in skipped)
    if not selected:
        raise RollFailed("-skip names every node.")
    return {member.node_id: _build_command(template, member, members) for member in selected}


def _build_command(template: Sequence[str], member: Member, members: Members) -> list[str]:
    """Build a command line that differs from that of every other running node, which it would otherwise stop."""
    values = _list_values(member, members)
    for name in PLACEHOLDER.findall(" ".join(template)):
        if not _SAFE_VALUE.fullmatch(values[name]):
            raise RollFailed(
                f"{member.node_id!r} reports {values[name]!r} as its {{{name}}}, which is not valid. "
                "Use another placeholder, or -skip."
            )
    command = _replace_placeholders(template, values)
    for other in members.values():
        is_same = _replace_placeholders(template, _list_values(other, members)) == command
        if is_same and other is not member and other.is_reachable:
            remedy = "Use {node}." if member.is_reachable else f"If it was replaced, add -skip={member.node_id}."
            raise RollFailed(f"The command is the same for {member.node_id} and {other.node_id}. {remedy}")
    return command


def find_own_address(member: Member, members: Members) -> str:
    """Return a node's `api_addr`, or "" if that is a load balancer, which several nodes share."""
    is_shared = sum(other.api_address == member.api_address for other in members.values()) > 1
    return "" if is_shared else member.api_address


def _list_values(member: Member, members: Members) -> dict[str, str]:
    try:
        host = urlsplit(find_own_address(member, members) or member.cluster_address).hostname or ""
    except ValueError:
        host = ""
    return {"host": host, "hostname": member.hostname, "node": member.node_id}


def _replace_placeholders(template: Sequence[str], values: dict[str, str]) -> list[str]:
    return [PLACEHOLDER.sub(lambda match: values[match[1]], word) for word in template]
