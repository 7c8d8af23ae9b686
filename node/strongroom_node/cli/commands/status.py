"""`status`: seal and high availability status."""

from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import OUTPUT
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.formats.table import format_key_value_table
from strongroom_node.cli.output import print_map_field, print_value

HELP: Final = """Prints whether the server is initialized and sealed, and its HA status.

The exit code reflects the seal status:

  - 0 - unsealed
  - 1 - error
  - 2 - sealed"""
SEAL_STATUS_FIELDS: Final = (
    "type",
    "initialized",
    "sealed",
    "t",
    "n",
    "progress",
    "nonce",
    "version",
    "build_date",
    "migration",
    "seal_unavailable",
    "seal_reason",
    "cluster_name",
    "cluster_id",
    "removed_from_cluster",
    "on_hold",
    "warnings",
    "recovery_seal",
    "recovery_seal_type",
    "recovery_unseal",
    "unsealed_by_recovery_keys",
    "storage_type",
)
LEADER_STATUS_FIELDS: Final = (
    "ha_enabled",
    "is_self",
    "active_time",
    "leader_address",
    "leader_cluster_address",
    "performance_standby",
    "performance_standby_last_remote_wal",
    "last_wal",
    "raft_committed_index",
    "raft_applied_index",
    "raft_voters",
    "raft_reachable_voters",
    "replication_dr_mode",
)
_OMITTED_WHEN_EMPTY: Final = frozenset({"cluster_name", "cluster_id", *LEADER_STATUS_FIELDS}) - {
    "ha_enabled",
    "raft_reachable_voters",
}


def read_status(context: Context) -> Body:
    """Return the combined seal and leader status, in Vault's key order. Raises CommandFailed with exit code 1."""
    try:
        seal_status = context.call("Error checking seal status", "GET", "sys/seal-status").data()
        return merge_status(seal_status, read_leader_status(context, is_sealed=bool(seal_status.get("sealed"))))
    except CommandFailed as error:
        raise CommandFailed(str(error), 1) from error


def read_leader_status(context: Context, *, is_sealed: bool) -> Body:
    """Read the leader status. A sealed node may reveal only whether HA is enabled."""
    try:
        return context.call("Error checking leader status", "GET", "sys/leader").data()
    except CommandFailed as error:
        if is_sealed and error.status:
            return {"ha_enabled": True} if error.status == 503 else {}
        raise


def merge_status(seal_status: Body, leader_status: Body) -> Body:
    """Merge the seal status and the leader status into one dict."""
    merged = dict(seal_status)
    merged.update({key: leader_status[key] for key in LEADER_STATUS_FIELDS if key in leader_status})
    merged.setdefault("ha_enabled", False)
    ordered_status = {key: merged[key] for key in (*SEAL_STATUS_FIELDS, *LEADER_STATUS_FIELDS) if key in merged}
    return {key: value for key, value in ordered_status.items() if value or key not in _OMITTED_WHEN_EMPTY}


def print_status(context: Context, status: Body) -> None:
    """Print the status as a table, or in the requested format."""
    if context.format == "table":
        context.streams.print_line(format_key_value_table(build_status_rows(status)))
    else:
        print_value(context, status)


def build_status_rows(status: Body) -> list[tuple[str, str]]:
    """Return the rows of the status table."""

    def format_cell(key: str) -> str:
        return format_go_value(status.get(key, ""))

    is_recovery = bool(status.get("recovery_seal"))
    prefix = "Recovery " if is_recovery else ""
    rows = [("Seal Type", format_cell("type"))]
    if is_recovery:
        rows.append(("Recovery Seal Type", str(status.get("recovery_seal_type") or "shamir")))
    rows += [("Initialized", format_cell("initialized")), ("Sealed", format_cell("sealed"))]
    rows += [(f"Total {prefix}Shares", format_cell("n")), ("Threshold", format_cell("t"))]
    if status.get("sealed"):
        rows.append((f"Unseal {prefix}Progress".replace("  ", " "), f"{format_cell('progress')}/{format_cell('t')}"))
        rows.append((f"Unseal {prefix}Nonce".replace("  ", " "), format_cell("nonce")))
    rows += [
        *_build_seal_condition_rows(status),
        ("Version", format_cell("version")),
        ("Build Date", format_cell("build_date")),
    ]
    rows.append(("Storage Type", format_cell("storage_type")))
    if status.get("cluster_name"):
        rows += [("Cluster Name", format_cell("cluster_name")), ("Cluster ID", format_cell("cluster_id"))]
    if status.get("removed_from_cluster"):
        rows.append(("Removed From Cluster", "true"))
    if status.get("on_hold"):
        rows.append(("On Hold", "true (no carried credential is changed until operator activate)"))
    rows.append(("HA Enabled", format_cell("ha_enabled")))
    if status.get("ha_enabled") and not status.get("sealed"):
        rows += _build_ha_rows(status) + _build_quorum_rows(status)
    for key, title in (
        ("raft_committed_index", "Raft Committed Index"),
        ("raft_applied_index", "Raft Applied Index"),
        ("last_wal", "Last WAL"),
        ("replication_dr_mode", "DR Replication Mode"),
    ):
        if status.get(key):
            rows.append((title, format_cell(key)))
    return rows


def _build_seal_condition_rows(status: Body) -> list[tuple[str, str]]:
    """Return the rows that report a seal migration, an unavailable seal, or what the node is waiting for."""
    rows = [("Seal Migration in Progress", "true")] if status.get("migration") else []
    if status.get("seal_reason"):
        rows.append(("Seal Reason", format_go_value(status["seal_reason"])))
    if isinstance(unavailable := status.get("seal_unavailable"), dict):
        rows.append(("Seal Unavailable", format_go_value(unavailable.get("reason", ""))))
        rows.append(("Seal Retry In", f"{format_go_value(unavailable.get('retry_seconds', ''))}s"))
    if status.get("warnings"):
        rows.append(("Warnings", format_go_value(status["warnings"])))
    if status.get("recovery_unseal"):
        rows.append(("Recovery Unseal", "used on this node" if status.get("unsealed_by_recovery_keys") else "true"))
    return rows


def _build_ha_rows(status: Body) -> list[tuple[str, str]]:
    rows = [("HA Cluster", str(status.get("leader_cluster_address") or "n/a"))]
    if status.get("is_self"):
        return [*rows, ("HA Mode", "active"), ("Active Since", format_go_value(status.get("active_time", "")))]
    is_performance = bool(status.get("performance_standby"))
    rows.append(("HA Mode", "performance standby" if is_performance else "standby"))
    rows.append(("Active Node Address", str(status.get("leader_address") or "<none>")))
    if is_performance:
        rows.append(("Performance Standby Node", "true"))
    return rows


def _build_quorum_rows(status: Body) -> list[tuple[str, str]]:
    voters = status.get("raft_voters")
    reachable = status.get("raft_reachable_voters")
    if not isinstance(voters, int) or not isinstance(reachable, int):
        return []
    quorum = voters // 2 + 1
    rows = [("Reachable Voters", f"{reachable} of {voters} (a quorum needs {quorum})")]
    if reachable < quorum:
        rows.append(("Quorum", 'lost; "peer unreachable" in this node\'s log names the missing voters'))
    return rows


def _run_status(context: Context) -> int:
    status = read_status(context)
    if context.flags.get_string("field"):
        print_map_field(context, status)
    else:
        print_status(context, status)
    return SERVER_ERROR if status.get("sealed") else OK  # a sealed server exits with 2, like a server error


STATUS: Final = Command("[options]", HELP, _run_status, flags=OUTPUT)
