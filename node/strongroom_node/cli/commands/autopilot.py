"""`operator raft autopilot`."""

from typing import Any, Final

from strongroom_client.common.durations import format_duration
from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.raft import DR_TOKEN
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.formats.table import format_key_value_table
from strongroom_node.cli.output import print_secret, print_value

CONFIG_PATH: Final = "sys/storage/raft/autopilot/configuration"
CONFIG_LABELS: Final = {
    "cleanup_dead_servers": "Cleanup Dead Servers",
    "last_contact_threshold": "Last Contact Threshold",
    "dead_server_last_contact_threshold": "Dead Server Last Contact Threshold",
    "server_stabilization_time": "Server Stabilization Time",
    "min_quorum": "Min Quorum",
    "max_trailing_logs": "Max Trailing Logs",
}
SERVER_LABELS: Final = {
    "name": "Name",
    "address": "Address",
    "status": "Status",
    "node_status": "Node Status",
    "healthy": "Healthy",
    "last_contact": "Last Contact",
    "last_term": "Last Term",
    "last_index": "Last Index",
    "version": "Version",
    "upgrade_version": "Upgrade Version",
    "redundancy_zone": "Redundancy Zone",
    "node_type": "Node Type",
    "disk_status": "Disk Status",
    "lag_entries": "Lag Entries",
}
CAMEL_CASE_EXCEPTIONS: Final = {"id": "ID"}


def _read_data(context: Context, path: str) -> Body:
    """Return the response data, or an empty dict if the storage is not Raft."""
    try:
        return context.call("", "GET", path).data()
    except CommandFailed as error:
        if error.status == 404:
            context.streams.print_stderr(
                'Autopilot needs Raft storage. "operator members" lists the nodes of any storage.'
            )
            return {}
        raise


def _get_config(context: Context) -> int:
    config = _read_data(context, CONFIG_PATH)
    if not config:
        return OK
    if context.format != "table":
        return print_value(context, config)
    rows = [(title, format_go_value(config[key])) for key, title in CONFIG_LABELS.items() if key in config]
    context.streams.print_line(format_key_value_table(rows))
    return OK


def _set_config(context: Context) -> int:
    flags = context.flags
    body: dict[str, Any] = {}
    for name in ("min-quorum", "max-trailing-logs"):
        if flags.is_provided(name):
            body[name.replace("-", "_")] = flags.get_int(name)
    for name in ("last-contact-threshold", "dead-server-last-contact-threshold", "server-stabilization-time"):
        if flags.is_provided(name):
            body[name.replace("-", "_")] = format_duration(flags.get_int(name))
    if flags.is_provided("cleanup-dead-servers"):
        body["cleanup_dead_servers"] = flags.get_bool("cleanup-dead-servers")
    return print_secret(context, context.call("", "PUT", CONFIG_PATH, body).envelope())


def _show_state(context: Context) -> int:
    state = _read_data(context, "sys/storage/raft/autopilot/state")
    if not state:
        return OK
    if context.format not in {"table", "pretty"}:
        return print_value(context, _camelize_keys(state))
    lines = [
        f"{'Healthy:':<33}{format_go_value(bool(state.get('healthy')))}",
        f"{'Failure Tolerance:':<33}{format_go_value(state.get('failure_tolerance', 0))}",
        f"{'Leader:':<33}{format_go_value(state.get('leader', ''))}",
        "Voters:",
        *(f"   {voter}" for voter in _coerce_strings(state.get("voters"))),
    ]
    if _coerce_strings(state.get("non_voters")):
        lines += ["Non Voters:", *(f"   {voter}" for voter in _coerce_strings(state["non_voters"]))]
    lines.append("Servers:")
    servers = state.get("servers")
    for name, server in sorted((servers if isinstance(servers, dict) else {}).items()):
        lines.append(f"   {name}")
        lines += [
            f"      {title + ':':<19}{format_go_value(server[key])}"
            for key, title in SERVER_LABELS.items()
            if server.get(key) or server.get(key) is False
        ]
    context.streams.print_line("\n".join(lines) + "\n")
    return OK


def _coerce_strings(value: Any) -> list[str]:
    return [str(item) for item in value] if isinstance(value, list) else []


def _camelize_keys(value: Any) -> Any:
    """Convert the state's keys to the names in Vault's CLI, such as `FailureTolerance`. Server names are unchanged."""
    camel_case_state: Body = {}
    for key, item in value.items():
        if key == "servers" and isinstance(item, dict):
            camel_case_state["Servers"] = {name: _camelize_keys(server) for name, server in item.items()}
        else:
            camel_case_state[CAMEL_CASE_EXCEPTIONS.get(key, key.title().replace("_", ""))] = item
    return camel_case_state


GET_CONFIG: Final = Command("[options]", "Shows the autopilot configuration.", _get_config, flags=(FORMAT, DR_TOKEN))
STATE: Final = Command(
    "[options]", "Shows autopilot's view of each server's health.", _show_state, flags=(FORMAT, DR_TOKEN)
)
SET_CONFIG: Final = Command(
    "[options]",
    "Updates the autopilot configuration; omitted settings are unchanged.",
    _set_config,
    flags=(
        FORMAT,
        DR_TOKEN,
        Flag("cleanup-dead-servers", "Whether dead servers are removed.", kind="*bool"),
        Flag(
            "dead-server-last-contact-threshold",
            "Time without contact after which a server is considered dead.",
            kind="duration",
        ),
        Flag(
            "disable-upgrade-migration",
            "Autopilot does not perform upgrade migrations.",
            kind="*bool",
            compatibility="ignored",
        ),
        Flag(
            "last-contact-threshold",
            "Time without contact after which a server is considered unhealthy.",
            kind="duration",
        ),
        Flag("max-trailing-logs", "Maximum number of log entries that a healthy server may lag behind.", kind="uint"),
        Flag("min-quorum", "Minimum number of servers; dead servers are not removed below it.", kind="uint"),
        Flag(
            "server-stabilization-time", "How long a server must be healthy before it becomes a voter.", kind="duration"
        ),
    ),
)
