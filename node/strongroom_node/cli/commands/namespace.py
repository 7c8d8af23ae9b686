"""`namespace create`, `patch`, `delete`, `list`, `lookup`, `lock` and `unlock`."""

from typing import Final

from strongroom_client.request import clean_path
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.data import fetch_and_print_keys
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.output import print_secret, print_value

METADATA: Final = Flag("custom-metadata", "A key=value note. May be repeated.", kind="key=value")


def _create_namespace(context: Context) -> int:
    path = clean_path(context.arguments[0])
    body = {"custom_metadata": context.flags.get_pairs("custom-metadata")}
    reply = context.call("Error creating namespace", "PUT", f"sys/namespaces/{path}", body)
    secret = reply.envelope()
    if secret is None or secret.data is None:
        secret = context.call("Error reading namespace", "GET", f"sys/namespaces/{path}").envelope()
    return print_secret(context, secret)


def _patch_namespace(context: Context) -> int:
    path = clean_path(context.arguments[0])
    notes: dict[str, str | None] = {**context.flags.get_pairs("custom-metadata")}
    notes.update(dict.fromkeys(context.flags.get_list("remove-custom-metadata")))
    reply = context.call("Error patching namespace", "PATCH", f"sys/namespaces/{path}", {"custom_metadata": notes})
    return print_secret(context, reply.envelope())


def _delete_namespace(context: Context) -> int:
    path = clean_path(context.arguments[0]) + "/"
    context.call("Error deleting namespace", "DELETE", f"sys/namespaces/{path}", not_found_ok=True)
    context.streams.print_line(f"Success! Namespace deleted at: {path}")
    return OK


def _list_namespaces(context: Context) -> int:
    if context.format != "table" or context.flags.get_bool("detailed"):
        return fetch_and_print_keys(context, "sys/namespaces", {"list": "true"})
    reply = context.call("Error listing namespaces", "GET", "sys/namespaces", query={"list": "true"}, not_found_ok=True)
    keys = reply.data().get("keys")
    if not isinstance(keys, list) or not keys:
        context.streams.print_stderr("No namespaces found")
        return SERVER_ERROR
    context.streams.print_line("\n".join(["Keys", "----", *(str(key) for key in keys)]))
    return OK


def _look_up_namespace(context: Context) -> int:
    path = clean_path(context.arguments[0])
    secret = context.call("Error looking up namespace", "GET", f"sys/namespaces/{path}", not_found_ok=True).envelope()
    if secret is None or secret.data is None:
        raise CommandFailed("Namespace not found")
    return print_secret(context, secret)


def _lock_namespace(context: Context) -> int:
    return _call_api_lock(context, "lock", {})


def _unlock_namespace(context: Context) -> int:
    key = context.flags.get_string("unlock-key")
    return _call_api_lock(context, "unlock", {"unlock_key": key} if key else {})


def _call_api_lock(context: Context, verb: str, body: dict[str, str]) -> int:
    path = f"sys/namespaces/api-lock/{verb}"
    if context.arguments:
        path += f"/{clean_path(context.arguments[0])}"
    secret = context.call(f"Error {verb}ing namespace", "PUT", path, body).envelope()
    if secret is None:
        return OK
    return print_secret(context, secret) if context.format == "table" else print_value(context, secret.to_dict())


CREATE: Final = Command(
    "[options] PATH",
    """Creates a namespace below the one of -namespace.

    $ vault namespace create team""",
    _create_namespace,
    flags=(*OUTPUT, METADATA),
    arguments_min=1,
    arguments_max=1,
)
PATCH: Final = CREATE._replace(
    help="Changes the notes of a namespace.",
    run=_patch_namespace,
    flags=(*OUTPUT, METADATA, Flag("remove-custom-metadata", "A note to remove. May be repeated.", kind="strings")),
)
DELETE: Final = Command("[options] PATH", "Deletes a namespace.", _delete_namespace, arguments_min=1, arguments_max=1)
LIST: Final = Command(
    "[options]",
    "Lists the namespaces below the one of -namespace.",
    _list_namespaces,
    flags=(FORMAT, Flag("detailed", "Show every setting.", kind="bool", variable="DETAILED")),
)
LOOKUP: Final = Command(
    "[options] PATH", "Describes a namespace.", _look_up_namespace, flags=(FORMAT,), arguments_min=1, arguments_max=1
)
LOCK: Final = Command(
    "[options] [PATH]",
    "Closes the API of a namespace and those below it.",
    _lock_namespace,
    flags=(FORMAT,),
    arguments_max=1,
)
UNLOCK: Final = LOCK._replace(help="Opens the API of a locked namespace again.", run=_unlock_namespace)
