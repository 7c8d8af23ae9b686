"""`operator unseal`, `seal` and `step-down`."""

import re
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.key_shares import parse_key_shares
from strongroom_node.cli.commands.status import merge_status, print_status, read_leader_status
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value, wrap_text
from strongroom_node.cli.streams import StdinNotTerminal

KEY_PROMPT: Final = "Unseal Key (will be hidden): "
NO_TERMINAL_MESSAGE: Final = """An error occurred attempting to ask for an unseal key. The raw error message
is shown below, but usually this is because you attempted to pipe a value
into the unseal command or you are executing outside of a terminal (tty). You
should run the unseal command from a terminal for maximum security. If this
is not an option, pass "-" as the argument to read the unseal key from stdin.
The raw error was:  {error}"""

DUPLICATE_SHARE_NOTICE: Final = (
    "This share was already submitted and counts only once: the progress is still {progress}/{threshold}."
)
JOIN_PENDING_HINT: Final = (
    "If this node should join an existing cluster, do not initialize it: it is waiting to join, and its "
    "log shows why it has not joined yet."
)
JOIN_STARTED_NOTICE: Final = (
    "The threshold is reached, and this node is joining its cluster. It unseals once it has received the "
    "cluster's data. If it does not, check the active node's log."
)
SHARES_DISCARDED_HINT: Final = (
    "These shares do not reconstruct the key: one was mistyped, belongs to another cluster, or is from "
    "before or after a rekey. All submitted shares were discarded, so enter them all again."
)


def _unseal_server(context: Context) -> int:
    flags = context.flags
    if flags.get_bool("reset"):
        seal_status = context.call("Error resetting unseal process", "PUT", "sys/unseal", {"reset": True}).data()
    else:
        for share in _read_shares(context):
            body = {"key": share, "reset": False, "migrate": flags.get_bool("migrate")}
            seal_status = _submit_share(context, body | ({"recovery": True} if flags.get_bool("recovery") else {}))
            if not seal_status.get("progress"):  # the threshold is reached, so a further share would start over
                break
    leader_status = read_leader_status(context, is_sealed=bool(seal_status.get("sealed")))
    print_status(context, merge_status(seal_status, leader_status))
    return OK


def _submit_share(context: Context, body: Body) -> Body:
    """Submit a key share, and explain ambiguous outcomes on standard error."""
    error_prefix = "Error unsealing"
    previous_progress = 0 if context.create_client().is_dry_run else _read_progress(context, error_prefix)
    try:
        seal_status = context.call(error_prefix, "PUT", "sys/unseal", body).data()
    except CommandFailed as error:
        if "Vault is not initialized" in str(error):
            raise CommandFailed(f"{error}\n\n{wrap_text(JOIN_PENDING_HINT, 0)}") from error
        is_removed = "was removed from its cluster" in str(error)
        if previous_progress and error.status and not is_removed and not _read_progress(context, error_prefix):
            raise CommandFailed(f"{error}\n\n{wrap_text(SHARES_DISCARDED_HINT, 0)}") from error
        raise
    progress = seal_status.get("progress") if previous_progress and seal_status.get("sealed") else None
    # Vault does not send `duplicate_share`, so unchanged progress also indicates a duplicate.
    if seal_status.get("duplicate_share") or progress == previous_progress:
        context.streams.print_stderr(
            DUPLICATE_SHARE_NOTICE.format(
                progress=format_go_value(seal_status.get("progress")), threshold=format_go_value(seal_status.get("t"))
            )
        )
    elif progress == 0:
        context.streams.print_stderr(wrap_text(JOIN_STARTED_NOTICE, 0))
    return seal_status


def _read_progress(context: Context, error_prefix: str) -> int:
    """Return the number of shares that the server has received, or 0 on an error response."""
    try:
        return int(context.call(error_prefix, "GET", "sys/seal-status").data().get("progress") or 0)
    except CommandFailed as error:
        if error.status:
            return 0
        raise


def _read_shares(context: Context) -> list[str]:
    if context.arguments == ["-"]:
        return parse_key_shares(context.streams.read_text()) or [""]
    if context.arguments:
        return [context.arguments[0].strip()]
    if context.flags.get_bool("non-interactive"):
        raise UsageFailed("Refusing to read from stdin with -non-interactive specified; specify the key as an argument")
    try:
        return [context.streams.prompt_hidden(KEY_PROMPT).strip()]
    except StdinNotTerminal as error:
        raise UsageFailed(NO_TERMINAL_MESSAGE.format(error=error)) from error


def _seal_server(context: Context) -> int:
    context.call("Error sealing", "PUT", "sys/seal")
    context.streams.print_line("Success! Vault is sealed.")
    return OK


def _step_down(context: Context) -> int:
    client = context.create_client()
    node = "" if client.is_dry_run else _describe_active_node(context)
    context.call("Error stepping down", "PUT", "sys/step-down")
    context.streams.print_line(f"Success! Stepped down: {node or client.settings.address}")
    return OK


def _describe_active_node(context: Context) -> str:
    """Return the active node's address, or "" if unknown. The client's address may be a standby or a load balancer."""
    try:
        leader = context.call("", "GET", "sys/leader").data()
    except CommandFailed:
        return ""
    api_address = str(leader.get("leader_address") or "")
    cluster_address = str(leader.get("leader_cluster_address") or "")
    # The api_addr may also point to a load balancer, but the cluster_addr always identifies the node.
    if api_address and cluster_address and _strip_port(api_address) != _strip_port(cluster_address):
        return f"{api_address} (cluster address {cluster_address})"
    return api_address


def _strip_port(address: str) -> str:
    return re.sub(r":\d+/?$", "", address.partition("://")[2])


UNSEAL: Final = Command(
    "[options] [KEY]",
    """Submits one unseal key. It is prompted for without echo, unless it is an argument,
where the shell's history and the process list can see it. "-" reads it from standard
input.

    $ vault operator unseal""",
    _unseal_server,
    flags=(
        FORMAT,
        Flag("migrate", "The keys belong to the seal that the server is migrating from.", kind="bool"),
        Flag("recovery", "Unseal without any seal, with recovery keys created with -recovery-unseal.", kind="bool"),
        Flag("reset", "Discard the keys submitted so far.", kind="bool"),
    ),
    arguments_max=1,
)
SEAL: Final = Command(
    "[options]", "Seals the server: it discards its keys and rejects requests until it is unsealed.", _seal_server
)
STEP_DOWN: Final = Command("[options]", "Makes the active node step down, so that a standby takes over.", _step_down)
