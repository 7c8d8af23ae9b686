"""`read`, `write`, `delete`, `list`, `patch` and `unwrap`: generic access to API paths."""

from typing import Any, Final

from strongroom_client.request import clean_path
from strongroom_client.response import Response, ResponseEnvelope
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_data
from strongroom_node.cli.errors import OK, SERVER_ERROR, UsageFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.formats.table import format_table
from strongroom_node.cli.output import (
    print_response_warnings,
    print_secret,
    print_value,
    print_warnings,
    report_no_value,
)

FORCE: Final = Flag("force", "Allow a write without key=value data.", kind="bool", aliases=("f",))
DETAILED: Final = Flag("detailed", "Show each key's details, if the path returns key_info.", kind="bool")


def build_query(data: dict[str, Any]) -> dict[str, str | list[str]]:
    """Convert K=V data to query parameters."""
    return {
        name: [format_go_value(item) for item in value] if isinstance(value, list) else format_go_value(value)
        for name, value in data.items()
    }


def _parse_fields(context: Context, path: str) -> dict[str, Any]:
    """Parse the K=V data. Raises UsageFailed for `-wrap-ttl` without its dash, which would print the response."""
    for key, _, _ in (argument.partition("=") for argument in context.arguments[1:]):
        if key in {"wrap-ttl", "wrap_ttl"} and not path.endswith("/explain"):  # the only route with such a field
            raise UsageFailed(f"{key} would not wrap the response. Write -wrap-ttl, or send such a field in JSON.")
    return parse_data(context.arguments[1:], context.streams)


def _read_path(context: Context) -> int:
    path = clean_path(context.arguments[0])
    data = _parse_fields(context, path)
    response = context.call(f"Error reading {path}", "GET", path, query=build_query(data), not_found_ok=True)
    secret = response.envelope()
    if secret is None or (response.status == 404 and secret.data is None and not secret.warnings):
        return report_no_value(context, path)
    if context.format == "raw" and not context.flags.get_string("field"):
        context.streams.print_raw(response.body.decode("utf-8", "replace"))
        return OK
    return print_secret(context, secret)


def _write_path(context: Context) -> int:
    return _send_data(context, "PUT")


def _patch_path(context: Context) -> int:
    return _send_data(context, "PATCH")


def _send_data(context: Context, method: str) -> int:
    path = clean_path(context.arguments[0])
    if not any(context.arguments[1:]) and not context.flags.get_bool("force"):
        raise UsageFailed("Must supply data or use -force")
    data = _parse_fields(context, path)
    if (method, path) == ("PUT", "sys/rotate/recovery/init"):
        from strongroom_node.cli.commands.new_keys import write_recovery_keys

        return write_recovery_keys(context, path, data)
    body = data if len(context.arguments) > 1 else None
    if method == "PATCH":
        body = data
    response = context.call(f"Error writing data to {path}", method, path, body)
    return print_write_response(context, response.envelope(), path)


def print_write_response(context: Context, secret: ResponseEnvelope | None, path: str) -> int:
    """Print the response to a write, or a success message if there is none."""
    if secret is None:
        if context.format == "table" and not (context.flags.is_declared("field") and context.flags.get_string("field")):
            context.streams.print_line(f"Success! Data written to: {path}")
        return OK
    return print_secret(context, secret)


def _delete_path(context: Context) -> int:
    path = clean_path(context.arguments[0])
    data = _parse_fields(context, path)
    response = context.call(f"Error deleting {path}", "DELETE", path, query=build_query(data))
    return print_delete_response(context, response, path)


def print_delete_response(context: Context, response: Response, path: str) -> int:
    """Print the response to a delete, or a success message if it has no content."""
    secret = response.envelope()
    if secret is not None and (secret.data or secret.auth or secret.wrap_info):
        return print_secret(context, secret)
    print_response_warnings(context, response)
    if context.format == "table":
        context.streams.print_line(f"Success! Data deleted (if it existed) at: {path}")
    return OK


def _list_path(context: Context) -> int:
    path = clean_path(context.arguments[0])
    query: dict[str, str | list[str]] = {"list": "true"}
    if context.flags.get_string("after"):
        query["after"] = context.flags.get_string("after")
    if context.flags.get_int("limit") > 0:
        query["limit"] = str(context.flags.get_int("limit"))
    return fetch_and_print_keys(context, path, query)


def fetch_and_print_keys(context: Context, path: str, query: dict[str, str | list[str]]) -> int:
    """Fetch and print the keys at a path."""
    secret = context.call(f"Error listing {path}", "GET", path, query=query, not_found_ok=True).envelope()
    if secret is not None and secret.wrap_info is not None:
        return print_secret(context, secret)
    if secret is None or (_extract_keys(secret) is None and not secret.warnings):
        if context.format == "table":
            return report_no_value(context, path)
        context.streams.print_line("{}")
        return SERVER_ERROR
    return _print_keys(context, secret)


def _extract_keys(secret: ResponseEnvelope) -> list[Any] | None:
    """Return the keys of a list response, or None for any other response."""
    keys = (secret.data or {}).get("keys")
    return keys if isinstance(keys, list) else None


def _print_keys(context: Context, secret: ResponseEnvelope) -> int:
    keys = _extract_keys(secret)
    is_detailed = context.flags.is_declared("detailed") and context.flags.get_bool("detailed")
    if context.format != "table" and is_detailed:
        return print_value(context, secret.to_dict())
    print_warnings(context, secret.warnings)
    if context.format != "table":
        return print_value(context, keys)
    if keys is not None:
        info = (secret.data or {}).get("key_info") if is_detailed else None
        context.streams.print_line(
            _format_listing([format_go_value(key) for key in keys], info if isinstance(info, dict) else {})
        )
    return OK


def _format_listing(keys: list[str], info: dict[str, Any]) -> str:
    """Format a table with a column of keys and one column for each field in `info`."""
    details = {key: value for key, value in info.items() if isinstance(value, dict)}
    names = sorted({name for value in details.values() for name in value})
    rows = [[key, *(format_go_value(details.get(key, {}).get(name)) for name in names)] for key in keys]
    return format_table(["Keys", *names], rows)


def _unwrap_response(context: Context) -> int:
    client = context.create_client()
    token = context.arguments[0] if context.arguments else ""
    if token and client.token:
        body = {"token": token}
    else:
        body = None
        client = client.with_token(token or client.token)
    response = context.run_request(
        "Error unwrapping",
        lambda: client.call("PUT", "sys/wrapping/unwrap", body, is_wrapped=False, not_found_ok=True),
    )
    secret = response.envelope()
    if secret is None or response.status == 404:
        context.streams.print_stderr("Could not find wrapped response")
        return SERVER_ERROR
    if _extract_keys(secret) is not None and not context.flags.get_string("field"):
        return _print_keys(context, secret)  # the same output as "list"
    return print_secret(context, secret)


SNAPSHOT_ID: Final = Flag(
    "snapshot-id",
    "Individual paths cannot be read from a snapshot; restore the whole snapshot.",
    compatibility="unsupported",
)
READ: Final = Command(
    "[options] PATH [K=V...]",
    """Reads data from a path: a secret, dynamic credentials or configuration.

    $ vault read secret/data/my-secret""",
    _read_path,
    flags=(*OUTPUT, SNAPSHOT_ID),
    arguments_min=1,
    arguments_max=UNLIMITED,
    argument_completions=("paths",),
)
WRITE: Final = Command(
    "[options] PATH [DATA K=V...]",
    """Writes data to a path. The effect depends on the engine mounted there.

A value that begins with "@" is read from a file, "-" from standard input. "@file.json"
and "-" alone are JSON objects. Escape a literal leading "@" with a backslash.

    $ vault write cubbyhole/notes text=hello
    $ vault write transit/keys/orders -f
    $ echo "$PASSWORD" | vault write auth/userpass/users/ann password=-""",
    _write_path,
    flags=(*OUTPUT, FORCE),
    arguments_min=1,
    arguments_max=UNLIMITED,
    argument_completions=("paths",),
)
PATCH: Final = WRITE._replace(
    help="""Changes only the named keys of the data at a path.

    $ vault patch pki/roles/web max_ttl=72h""",
    run=_patch_path,
)
DELETE: Final = Command(
    "[options] PATH",
    """Deletes the data at a path, such as a secret, role or key.

    $ vault delete cubbyhole/notes""",
    _delete_path,
    flags=OUTPUT,
    arguments_min=1,
    arguments_max=UNLIMITED,
    argument_completions=("paths",),
)
LIST: Final = Command(
    "[options] PATH",
    """Lists the keys at a path.

    $ vault list secret/metadata
    $ vault list -after=web-3 -limit=50 auth/approle/role""",
    _list_path,
    flags=(
        FORMAT,
        DETAILED._replace(section="Output Options", variable="DETAILED"),
        SNAPSHOT_ID,
        Flag("after", "Start after this key, if the path supports pagination."),
        Flag("limit", "Maximum number of keys, if the path supports pagination.", kind="int", default="-1"),
    ),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
UNWRAP: Final = Command(
    "[options] [TOKEN]",
    """Unwraps a wrapped response and prints it like "read". TOKEN defaults to the current token.

    $ vault unwrap hvs.CAESIA...""",
    _unwrap_response,
    flags=OUTPUT,
    arguments_max=1,
)
