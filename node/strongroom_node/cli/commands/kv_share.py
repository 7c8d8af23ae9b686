"""`kv share`."""

import shlex
from typing import Any, Final
from urllib.parse import urlencode

from strongroom_client.common.durations import format_duration
from strongroom_client.errors import ClientError
from strongroom_client.json_text import write_json
from strongroom_client.response import Body
from strongroom_client.sync_client import WRAP_PATH
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_folder import build_data_path, read_secret, resolve_argument
from strongroom_node.cli.commands.kv_path import MOUNT, KVPath
from strongroom_node.cli.commands.plans import report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import OUTPUT, Flag
from strongroom_node.cli.output import print_map, print_map_field, print_value

SHARE_PATH: Final = "sys/wrapping/share"
_PAGE_SCRIPT: Final = "pages/share/receive.js"
_ERROR_PREFIX: Final = "Error sharing the secret"
_SECOND_NANOSECONDS: Final = 1_000_000_000


def _share_secret(context: Context) -> int:
    flags = context.flags
    is_listing = flags.get_bool("list")
    is_withdrawal = flags.is_provided("withdraw")
    other_flags = [name for name in ("field", "key", "ttl", "version") if flags.is_provided(name)]
    if (is_listing or is_withdrawal) and (other_flags or (is_listing and is_withdrawal)):
        raise UsageFailed("-list and -withdraw cannot be combined with each other, or with the flags for a new link")
    if is_listing and not context.arguments:
        return _list_links(context, None)
    if len(context.arguments) != (0 if is_withdrawal else 1):
        raise UsageFailed("Specify either the path of a secret or -withdraw")
    if is_withdrawal:
        body = {"accessor": flags.get_string("withdraw")}
        context.call("Error withdrawing the link", "PUT", f"{SHARE_PATH}/withdraw", body, is_wrapped=False)
        return report_success(context, "Withdrew the link.")
    kv = resolve_argument(context)
    return _list_links(context, kv) if is_listing else _create_link(context, kv)


def _list_links(context: Context, kv: KVPath | None) -> int:
    shares = context.call("Error listing links", "GET", SHARE_PATH, is_wrapped=False).data()["shares"]
    shares = [share for share in shares if kv is None or share["path"] == build_data_path(kv)]
    if context.format != "table":
        return print_value(context, shares)
    if not shares:
        raise CommandFailed("You have no open links" + ("" if kv is None else f" to {kv.v1_path}"))
    rows = [
        [share["accessor"], f"{share['shared_at'][:19]}Z", f"{share['expire_time'][:19]}Z", share["path"] or "n/a"]
        for share in shares
    ]
    context.streams.print_table(("Accessor", "Shared", "Expires", "Path"), rows)
    return OK


def _create_link(context: Context, kv: KVPath) -> int:
    if context.flags.get_int("ttl") < _SECOND_NANOSECONDS:
        raise UsageFailed("-ttl must be at least one second")
    settings = context.create_client().settings
    if not settings.address.lower().startswith(("http://", "https://")):
        raise UsageFailed("A link needs an HTTP address that the recipient can reach. Specify it with -address.")
    wrap_info = _wrap_values(context, kv, _read_values(context, kv))
    namespace = settings.namespace.strip("/")
    query = {"namespace": namespace} if namespace not in {"", "root"} else {}
    # The token is in the fragment, which a browser sends to no server.
    link = f"{settings.address.rstrip('/')}/ui/vault/share#?{urlencode(query | {'token': wrap_info['token']})}"
    result = {
        "link": link,
        "accessor": wrap_info["accessor"],
        "expires_after": format_duration(wrap_info["ttl"] * _SECOND_NANOSECONDS),
    }
    lacks_page = _lacks_share_page(context)
    if lacks_page:
        context.streams.print_stderr(
            "WARNING! The link will not open, because this address does not serve Strongroom's web UI (ui = true). "
            'Give the recipient the command in the field "unwrap_command" instead.'
        )
    if lacks_page or context.flags.get_string("field"):
        options = [f"-{name}={value}" for name, value in {"address": settings.address, **query}.items()]
        result["unwrap_command"] = shlex.join([context.program, "unwrap", *options, wrap_info["token"]])
    return print_map_field(context, result) if context.flags.get_string("field") else print_map(context, result)


def _lacks_share_page(context: Context) -> bool:
    """Probe the page's script, because the UI of Vault or OpenBao responds to any path with its own HTML."""
    try:
        response = context.create_client().fetch_ui_file(_PAGE_SCRIPT)
    except ClientError:
        return True
    return response.status != 200 or "javascript" not in response.get_header("Content-Type")


def _read_values(context: Context, kv: KVPath) -> dict[str, str]:
    """Return the chosen values as text, so that a number such as 1.10 arrives unchanged."""
    version = context.flags.get_int("version")
    if version:
        kv.require_versioned("version")
    data = read_secret(context, kv, version).data
    if not data:
        raise CommandFailed(f"No value found at {build_data_path(kv)}")
    keys = context.flags.get_list("key") or list(data)
    if missing_keys := [key for key in keys if key not in data]:
        raise UsageFailed(f'Field "{missing_keys[0]}" not present in secret')
    return {key: data[key] if isinstance(data[key], str) else write_json(data[key], "  ") for key in keys}


def _wrap_values(context: Context, kv: KVPath, values: dict[str, Any]) -> Body:
    """Wrap values. Their source is not recorded if its read needs approval or MFA, and Vault records no link at all."""
    ttl = format_duration(context.flags.get_int("ttl"))
    source: dict[str, Any] = {"path": build_data_path(kv)}
    if version := context.flags.get_int("version"):
        source["version"] = version
    response = _try_share(context, {**source, "data": values, "ttl": ttl})
    if response is None:
        warning = "The secret's audit view will not show the link"
        response = _try_share(context, {"data": values, "ttl": ttl})
        if response is None:
            wrapping_context = context._replace(flags=context.flags.override("wrap-ttl", ttl))
            response = wrapping_context.call(_ERROR_PREFIX, "PUT", WRAP_PATH, values).json()
            warning += ", and you cannot withdraw it"
        context.streams.print_stderr(f"WARNING! The server did not accept the secret as this link's source. {warning}.")
    wrap_info: Body = response["wrap_info"]
    return wrap_info


def _try_share(context: Context, body: dict[str, Any]) -> Any:
    """Return the response, or None if the server does not record such a link."""
    try:
        return context.call(_ERROR_PREFIX, "PUT", SHARE_PATH, body, is_wrapped=False).json()
    except CommandFailed as error:
        if error.status in {403, 404, 405}:
            return None
        raise


SHARE: Final = Command(
    "[options] KEY",
    """Creates a link to the web UI that shows a copy of a secret's values once, without a login.
If the recipient finds the link already used, treat the values as leaked. If the server
has no web UI, the output also has an "unwrap" command for the recipient.

    $ vault kv share -key=password -ttl=10m secret/shop/db
    $ vault kv share -list secret/shop/db
    $ vault kv share -withdraw=ACCESSOR""",
    _share_secret,
    flags=(
        *OUTPUT,
        Flag("key", "Share only this key. May be repeated.", kind="strings"),
        Flag("list", "List your open links to the secret, or without KEY all of them.", kind="bool"),
        MOUNT,
        Flag("ttl", "How long the link can be opened.", kind="duration", default="1h"),
        Flag("version", "The version to share.", kind="uint"),
        Flag("withdraw", "Revoke your open link with this accessor."),
    ),
    arguments_max=1,
    argument_completions=("paths",),
)
