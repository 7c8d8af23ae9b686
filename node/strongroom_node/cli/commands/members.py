"""`operator members`."""

from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import format_bytes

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


def _run(context: Context) -> int:
    body = context.call("", "GET", "sys/ha-status").data()
    if context.format != "table":
        return print_value(context, body)
    nodes = body.get("nodes")
    members = [node for node in nodes if isinstance(node, dict)] if isinstance(nodes, list) else []
    has_zones = any(node.get("redundancy_zone") for node in members)
    shown = {title: key for title, key in COLUMNS.items() if has_zones or key != "redundancy_zone"}
    rows = [["" if node.get(key) is None else format_go_value(node[key]) for key in shown.values()] for node in members]
    if any("disk_status" in node for node in members):  # Vault and earlier releases report neither
        shown |= {"Disk": "", "Lag": ""}
        rows = [[*row, _format_disk(node), _format_lag(node)] for row, node in zip(rows, members, strict=True)]
    context.streams.print_table(list(shown), rows)
    return OK


def _format_disk(node: dict[str, Any]) -> str:
    status, free_bytes = node.get("disk_status") or "", node.get("disk_free_bytes")
    return status if free_bytes is None else f"{status}, {format_bytes(free_bytes)} free"


def _format_lag(node: dict[str, Any]) -> str:
    entries = node.get("lag_entries")
    return "" if entries is None else f"{entries} entries, {node.get('lag_seconds') or 0:g}s"


MEMBERS: Final = Command("[options]", "Lists the nodes of the cluster, and which one is active.", _run, flags=(FORMAT,))
