"""`operator raft join`, `list-peers`, `remove-peer`, `promote` and `demote`."""

from typing import Final

from strongroom_client.decoding import decode_document
from strongroom_client.request import WARNING_HEADER
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value, wrap_text
from strongroom_node.cli.formats.table import format_table
from strongroom_node.cli.output import print_secret, print_value
from strongroom_node.cli.streams import read_file

PEM_MARKER: Final = "-----BEGIN"
CONFIGURATION_PATH: Final = "sys/storage/raft/configuration"


UNTRUSTED_LEADER_HINT: Final = (
    "This node connects to the leader itself and does not trust its certificate; VAULT_CACERT applies only "
    "to this command. Pass the CA that signed the leader's certificate: -leader-ca-cert=@ca.pem"
)
CLUSTER_PORT_HINT: Final = (
    "This looks like the cluster port, usually 8201. Pass the leader's API address, usually on port 8200."
)


def _read_pem_flag(context: Context, flag: str) -> str:
    """Return a flag's PEM value, or the contents of the file that it names with "@".

    Raises UsageFailed without quoting the value, which may be a private key.
    """
    value = context.flags.get_string(flag)
    if value.startswith("@"):
        try:
            value = decode_document(read_file(value[1:]), value[1:])
        except ValueError as error:
            raise UsageFailed(f"Failed to read {value[1:]}: {error}") from error
        if not value.strip():
            raise UsageFailed(f"The file of -{flag} is blank. To join without it, omit the flag")
    elif value and PEM_MARKER not in value:
        raise UsageFailed(f"The value of -{flag} is not PEM. If it is the path of a file, write -{flag}=@PATH")
    return value


def _join_cluster(context: Context) -> int:
    flags = context.flags
    address = context.arguments[0].strip() if context.arguments else ""
    is_auto_join = address.startswith("provider=")
    body = {
        "auto_join": address if is_auto_join else "",
        "auto_join_scheme": flags.get_string("auto-join-scheme") if is_auto_join else "",
        "auto_join_port": flags.get_int("auto-join-port") if is_auto_join else 0,
        "leader_api_addr": "" if is_auto_join else address,
        "leader_ca_cert": _read_pem_flag(context, "leader-ca-cert"),
        "leader_client_cert": _read_pem_flag(context, "leader-client-cert"),
        "leader_client_key": _read_pem_flag(context, "leader-client-key"),
        "retry": flags.get_bool("retry"),
        "non_voter": flags.get_bool("non-voter"),
    }
    try:
        response = context.call("Error joining the node to the Raft cluster", "POST", "sys/storage/raft/join", body)
    except CommandFailed as error:
        if "certificate verify failed" not in str(error).lower():
            raise
        is_self_signed_despite_ca = bool(body["leader_ca_cert"]) and "self-signed" in str(error)
        hint = (
            CLUSTER_PORT_HINT
            if is_self_signed_despite_ca or address.rstrip("/").endswith(":8201")
            else UNTRUSTED_LEADER_HINT
        )
        raise CommandFailed(f"{error}\n\n{wrap_text(hint, 0)}") from error
    join_result = response.data()
    if context.format != "table":
        return print_value(context, join_result)
    context.streams.print_line(
        format_table(("Key", "Value"), [("Joined", format_go_value(bool(join_result.get("joined"))))])
    )
    return OK


def _list_peers(context: Context) -> int:
    try:
        response = context.call("Error reading the raft cluster configuration", "GET", CONFIGURATION_PATH)
        config = response.data().get("config")
    except CommandFailed as error:
        if error.status != 404:
            raise
        config = None
    if not isinstance(config, dict):
        context.streams.print_stderr("No raft cluster configuration found")
        return SERVER_ERROR
    if context.format != "table":
        return print_secret(context, response.envelope())
    servers = config.get("servers")
    rows = [
        [
            format_go_value(server.get("node_id", "")),
            format_go_value(server.get("address", "")),
            "leader" if server.get("leader") else "follower",
            format_go_value(bool(server.get("voter"))),
        ]
        for server in (servers if isinstance(servers, list) else [])
        if isinstance(server, dict)
    ]
    context.streams.print_table(("Node", "Address", "State", "Voter"), rows)
    return OK


def _require_server_id(context: Context) -> str:
    if len(context.arguments) != 1:
        raise UsageFailed(f"Incorrect arguments (expected 1, got {len(context.arguments)})")
    return context.arguments[0].strip()


def _remove_peer(context: Context) -> int:
    body = {"server_id": _require_server_id(context)}
    response = context.call("Error removing the peer from raft cluster", "PUT", "sys/storage/raft/remove-peer", body)
    if not response.get_header(WARNING_HEADER):  # the server warns if no node was removed
        context.streams.print_line("Peer removed successfully!")
    return OK


def _promote_peer(context: Context) -> int:
    body = {"server_id": _require_server_id(context)}
    context.call("Error promoting the server", "PUT", "sys/storage/raft/promote", body)
    context.streams.print_line("Server promoted successfully!")
    return OK


def _demote_peer(context: Context) -> int:
    body = {"server_id": _require_server_id(context)}
    context.call("Error demoting the server", "PUT", "sys/storage/raft/demote", body)
    context.streams.print_line("Server demoted successfully!")
    return OK


DR_TOKEN: Final = Flag("dr-token", "DR operation token to use on a secondary, in place of the token.")
JOIN: Final = Command(
    "[options] [LEADER_ADDRESS]",
    """Joins this node to the cluster whose leader is at the given API address.

    $ vault operator raft join https://first.example.com:8200""",
    _join_cluster,
    flags=(
        FORMAT,
        Flag("auto-join-port", "The port of the servers discovered by auto-join.", kind="uint", default="8200"),
        Flag("auto-join-scheme", "The URI scheme of the servers discovered by auto-join.", default="https"),
        Flag("leader-ca-cert", "The CA certificate of the leader, as PEM or @FILE."),
        Flag("leader-client-cert", "The client certificate to present to the leader, as PEM or @FILE."),
        Flag("leader-client-key", "The private key of the client certificate, as PEM or @FILE."),
        Flag("non-voter", "Join as a non-voter.", kind="bool"),
        Flag("retry", "Keep retrying while the leader is unreachable.", kind="bool"),
    ),
    arguments_max=1,
)
LIST_PEERS: Final = Command(
    "[options]", "Lists the servers of the raft cluster.", _list_peers, flags=(FORMAT, DR_TOKEN)
)
REMOVE_PEER: Final = Command(
    "[options] SERVER_ID",
    "Removes a server from the raft cluster.",
    _remove_peer,
    flags=(FORMAT, DR_TOKEN),
    arguments_max=UNLIMITED,
)
PROMOTE: Final = REMOVE_PEER._replace(help="Makes a permanent non-voter eligible to become a voter.", run=_promote_peer)
DEMOTE: Final = REMOVE_PEER._replace(help="Makes a server a permanent non-voter.", run=_demote_peer)
