"""`operator change-seal`: key holders move an unsealed cluster to the seal in its reloaded configuration."""

from typing import Final

from strongroom_client.response import Body, Response
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.generate_root import read_share
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value, wrap_text
from strongroom_node.cli.formats.table import align_columns
from strongroom_node.cli.output import print_value, print_warnings

_INIT_PATH: Final = "sys/seal-change/init"
_LIST_ROWS: Final = (
    ("removed_seals", "Removed Seals"),
    ("skip_seals", "Skipped Seals"),
    ("skip_nodes", "Skipped Nodes"),
)
_NOT_STARTED_MESSAGE: Final = 'No seal change is in progress. Start one with "{program} operator change-seal -init".'
_COMPLETE_MESSAGE: Final = (
    "Success! The seal was changed. Save a snapshot now: earlier snapshots can be decrypted only with the old seal."
    " Then remove the stanza of any seal that is no longer in use."
)


def _run_change_seal(context: Context) -> int:
    flags = context.flags
    for name in ("skip-nodes", "skip-seals"):
        if flags.get_list(name) and not flags.get_bool("init"):
            raise UsageFailed(f"-{name} is valid only with -init")
    if flags.get_bool("cancel"):
        context.call("Error canceling the seal change", "DELETE", _INIT_PATH)
        context.streams.print_line("Success! Seal change canceled (if it was started)")
        return OK
    if flags.get_bool("init"):
        body = {"skip_nodes": ",".join(flags.get_list("skip-nodes"))}
        if skip_seals := flags.get_list("skip-seals"):
            body["skip_seals"] = ",".join(skip_seals)
        return _print_status(context, context.call("Error starting the seal change", "PUT", _INIT_PATH, body))
    response = context.call("Error reading the seal change status", "GET", _INIT_PATH)
    return _print_status(context, response if flags.get_bool("status") else _submit_key(context, response.data()))


def _submit_key(context: Context, status: Body) -> Response:
    if not status.get("started"):
        raise UsageFailed(_NOT_STARTED_MESSAGE.format(program=context.program))
    nonce = context.flags.get_string("nonce")
    if not context.arguments:
        nonce = nonce or format_go_value(status.get("nonce", ""))
        context.streams.print_stderr(
            f"New seal: {format_go_value(status.get('new_seal') or status.get('new_seal_type'))}"
        )
        if status.get("removed_seals"):
            context.streams.print_stderr(f"Removed seals: {format_go_value(status['removed_seals'])}")
    elif not nonce:
        raise UsageFailed("Missing nonce value: specify it with the -nonce flag")
    body = {"key": read_share(context, nonce), "nonce": nonce}
    return context.call("Error submitting the key", "PUT", "sys/seal-change/update", body)


def _print_status(context: Context, response: Response) -> int:
    status = response.data()
    print_warnings(context, response.json().get("warnings"))
    if context.format != "table":
        return print_value(context, status)
    rows = [
        ("Nonce", format_go_value(status.get("nonce") or "n/a")),
        ("Started", format_go_value(bool(status.get("started")))),
        ("Progress", f"{format_go_value(status.get('progress', 0))}/{format_go_value(status.get('required', 0))}"),
        ("Complete", format_go_value(bool(status.get("complete")))),
        ("Seal Type", format_go_value(status.get("seal_type", ""))),
        ("New Seal", format_go_value(status.get("new_seal") or status.get("new_seal_type") or "n/a")),
    ]
    rows += [(title, ", ".join(map(format_go_value, status[key]))) for key, title in _LIST_ROWS if status.get(key)]
    context.streams.print_line(align_columns(rows))
    if status.get("complete"):
        context.streams.print_line("\n" + wrap_text(_COMPLETE_MESSAGE, 0))
    return OK


CHANGE_SEAL: Final = Command(
    "[options] [KEY]",
    """Adds, removes or replaces seals of an unsealed cluster without a restart, even if an old
seal's KMS is unavailable. First change the seals in the configuration file of every node and
reload the nodes. Each step needs a token with sudo on sys/seal-change/*.

    $ vault operator change-seal -init

Then a threshold of key holders each submit a recovery key (an unseal key with the Shamir
seal). It is prompted for unless it is an argument; "-" reads it from standard input.

    $ vault operator change-seal""",
    _run_change_seal,
    flags=(
        FORMAT,
        Flag("cancel", "Cancel the seal change in progress.", kind="bool"),
        Flag("init", "Check the new seal on every node and start the change.", kind="bool"),
        Flag("nonce", "The nonce that -init printed. Required if the key is an argument."),
        Flag("skip-nodes", "With -init: comma-separated IDs of standby nodes that are down or sealed.", kind="strings"),
        Flag(
            "skip-seals",
            "With -init: names of seals that stay, but are unreachable or not on the active node.",
            kind="strings",
        ),
        Flag("status", "Show the new seal and the progress.", kind="bool"),
    ),
    arguments_max=1,
)
