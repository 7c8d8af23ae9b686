"""`operator members`."""

import re
from datetime import UTC, datetime
from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.output import print_value
from strongroom_node.cli.problem_lookup import look_up_problems
from strongroom_node.cli.progress import format_bytes, format_seconds

COLUMNS: Final = {
    "Host Name": "hostname",
    "API Address": "api_address",
    "Cluster Address": "cluster_address",
    "Active Node": "active_node",
    "Version": "version",
    "Upgrade Version": "upgrade_version",
    "Redundancy Zone": "redundancy_zone",
    "Last Echo": "last_echo",
}
"""Vault's columns, which are printed if standard output is not a terminal."""

TERMINAL_COLUMNS: Final = ("Node", "State", "API Address", "Version", "Disk", "Lag", "Seen")
_BUILD_VERSION: Final = re.compile(r"strongroom\.(\d+\.\d+)\.\d+\.((?:g|src)[0-9a-f]{7})[0-9a-f]*(.*?)(?:\.ent)?$")
_STATES_BY_PROBLEM: Final = {
    "node_unreachable": "unreachable",
    "node_sealed": "sealed",
    "node_lagging": "lagging",
    "forwarding_failing": "forwarding failing",
}
_REPLICA_FAULTS: Final = frozenset({"corrupt", "disputed", "unreadable"})


def _print_leader_changes(context: Context) -> int:
    changes = context.call("", "GET", "sys/ha-status", query={"leader_changes": "true"}).data().get("leader_changes")
    if changes is None:
        raise CommandFailed("The server does not record leader changes.")
    if context.format != "table":
        return print_value(context, changes)
    rows = [[f"{change['time'][:19]}Z", change["node_id"], change["previous_node_id"] or ""] for change in changes]
    context.streams.print_table(("Time", "Leader", "Previous Leader"), rows)
    return OK


def _list_members(context: Context) -> int:
    if context.flags.get_bool("leader-changes"):
        return _print_leader_changes(context)
    body = context.call("", "GET", "sys/ha-status").data()
    if context.format != "table":
        return print_value(context, body)
    nodes = body.get("nodes")
    members = [node for node in nodes if isinstance(node, dict)] if isinstance(nodes, list) else []
    storage_format = body.get("storage_format")  # Vault does not report it
    states = _find_abnormal_states(context, members)
    _warn_of_unhealthy_nodes(context, members, states)
    if context.streams.stdout.isatty():
        rows = [_format_terminal_row(node, states.get(_get_name(node), "")) for node in members]
        _print_with_verification(context, list(TERMINAL_COLUMNS), rows, members)
        _print_upgrade_status(context, storage_format, members)
        return OK
    has_zones = any(node.get("redundancy_zone") for node in members)
    columns = {title: key for title, key in COLUMNS.items() if has_zones or key != "redundancy_zone"}
    rows = [
        ["" if node.get(key) is None else format_go_value(node[key]) for key in columns.values()] for node in members
    ]
    if any("disk_status" in node for node in members):  # Vault reports neither disk nor lag
        columns |= {"Disk": "", "Lag": ""}
        rows = [[*row, _format_disk(node), _format_lag(node)] for row, node in zip(rows, members, strict=True)]
    if storage_format and members:  # as columns, because scripts take every line for a node
        columns |= {"Safe To Stop": "", "Rollback": ""}
        for row, node in zip(rows, members, strict=True):
            row.extend((format_go_value(node["safe_to_stop"]), _format_rollback(storage_format, members)))
    if any(node.get("conditions") for node in members):
        columns["Conditions"] = ""
        for row, node in zip(rows, members, strict=True):
            row.append(",".join(node.get("conditions") or ()))
    _print_with_verification(context, list(columns), rows, members)
    if storage_format and not members and storage_format["current"] < storage_format["latest"]:
        _print_upgrade_status(context, storage_format, members)
    return OK


def _get_name(node: dict[str, Any]) -> str:
    return str(node.get("node_id") or node.get("hostname") or "")


def _find_abnormal_states(context: Context, members: list[dict[str, Any]]) -> dict[str, str]:
    """Return the state of each node that is unreachable, sealed or lagging, by its name."""
    standbys = [node for node in members if "disk_status" in node and not node.get("active_node")]  # not Vault's
    problems = look_up_problems(context) if standbys else None
    if problems is None:  # the active node discards a node's disk status ten seconds after its last echo
        return {_get_name(node): "unreachable" for node in standbys if node["disk_status"] is None}
    return {each["node"]: _STATES_BY_PROBLEM[each["code"]] for each in problems if each["code"] in _STATES_BY_PROBLEM}


def _warn_of_unhealthy_nodes(context: Context, members: list[dict[str, Any]], states: dict[str, str]) -> None:
    """Use standard error, because scripts take every line of the table for a node."""
    findings = []
    for node in members:
        name = _get_name(node)
        faults = list(node.get("conditions") or ())
        if node.get("replica_state") in _REPLICA_FAULTS:
            faults.append(f"store {node['replica_state']}")
        if name in states:
            findings.append(f"{name} is {states[name]}")
        elif faults:
            findings.append(f"{name} is unhealthy ({', '.join(faults)})")
    if findings:
        remedy = f'"{context.program} operator health" shows the cause and the remedy.'
        context.streams.print_stderr(f"WARNING! {'; '.join(findings)}.\n{remedy}\n")


def _format_rollback(storage_format: dict[str, Any], members: list[dict[str, Any]]) -> str:
    """Describe the way back. Until it is upgraded itself, the active node reports on the upgrade before this one."""
    if storage_format["rollback_possible"]:
        return f"possible to {storage_format['rollback_version']}"
    versions = {node["version"] for node in members if node.get("version")}
    return "possible to the older version" if len(versions) > 1 else "not possible"


def _print_upgrade_status(
    context: Context, storage_format: dict[str, Any] | None, members: list[dict[str, Any]]
) -> None:
    if not storage_format:
        return
    current = storage_format["current"]
    lines = ["", f"Rollback: {_format_rollback(storage_format, members)} (storage format {current})"]
    if storage_format["waiting_for"]:
        lines.append(f"Format {storage_format['latest']} waits for: {', '.join(storage_format['waiting_for'])}")
    elif current < storage_format["latest"]:
        lines.append(f'Next step: "{context.program} operator finalize-upgrade", after which no rollback is possible')
    if members:
        safe = ", ".join(node["node_id"] for node in members if node["safe_to_stop"])
        lines.append(f"Safe to stop now, one at a time: {safe or 'none'}")
    lines += [
        f"{node['node_id']} may not return after a restart: {', '.join(node['restart_blockers'])}"
        for node in members
        if node.get("restart_blockers")
    ]
    context.streams.print_line("\n".join(lines))


def _print_with_verification(
    context: Context, header: list[str], rows: list[list[str]], members: list[dict[str, Any]]
) -> None:
    """Print the table, with the result of the last comparison of replicas if there has been one."""
    if any(node.get("replica_state") for node in members):
        is_terminal = context.streams.stdout.isatty()
        header.append("Verified" if is_terminal else "Last Verified")
        for row, node in zip(rows, members, strict=True):
            verified_at = node.get("last_verified") or ""
            if node.get("replica_state") in _REPLICA_FAULTS:
                row.append(node["replica_state"])
            else:
                row.append(_format_age(verified_at) if is_terminal and verified_at else verified_at)
    context.streams.print_table(header, rows)


def _format_terminal_row(node: dict[str, Any], abnormal_state: str) -> list[str]:
    version = str(node.get("version") or "")
    build = _BUILD_VERSION.search(version)
    free_bytes = node.get("disk_free_bytes")
    lag_seconds = node.get("lag_seconds")
    state = abnormal_state or ("active" if node.get("active_node") else "standby")
    return [
        _get_name(node),
        ", ".join([state, *(node.get("conditions") or ())]),
        str(node.get("api_address") or "").rpartition("//")[2],
        f"{build[1]} {build[2]}{build[3]}" if build else version,
        format_bytes(free_bytes) if node.get("disk_status") == "ok" and free_bytes else _format_disk(node),
        "" if lag_seconds is None else f"{lag_seconds:g}s",
        _format_age(node["last_echo"]) if node.get("last_echo") else "",
    ]


def _format_age(timestamp: str) -> str:
    return format_seconds((datetime.now(UTC) - datetime.fromisoformat(timestamp)).total_seconds())


def _format_disk(node: dict[str, Any]) -> str:
    status = node.get("disk_status") or ""
    free_bytes = node.get("disk_free_bytes")
    return status if free_bytes is None else f"{status}, {format_bytes(free_bytes)} free"


def _format_lag(node: dict[str, Any]) -> str:
    entries = node.get("lag_entries")
    return "" if entries is None else f"{entries} entries, {node.get('lag_seconds') or 0:g}s"


MEMBERS: Final = Command(
    "[options]",
    """Lists the nodes of the cluster, and which one is active. On a terminal, the
table is compact: Disk is the free space, and Seen is the time since the last
heartbeat. Output to a pipe or file starts with Vault's columns.

A warning on standard error first names the nodes that are down or unhealthy.
Also shows each node's conditions, such as audit_failing, whether the nodes can be
rolled back to an earlier release, and which can be stopped now without an outage.""",
    _list_members,
    flags=(
        FORMAT,
        Flag(
            "leader-changes", "List the leader changes that the active node has observed since it started.", kind="bool"
        ),
    ),
)
