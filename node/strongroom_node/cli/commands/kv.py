"""`kv get`, `kv put`, `kv patch` and `kv list`."""

from typing import Any, Final

from strongroom_client.response import Body, ResponseEnvelope, sort_keys
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.data import fetch_and_print_keys, print_write_response
from strongroom_node.cli.commands.kv_path import MOUNT, KVPath, resolve_kv_path
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_data
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FIELD, FORMAT, FORMATS, OUTPUT, Flag
from strongroom_node.cli.formats.go_format import format_go_value, format_seconds, is_duration_name
from strongroom_node.cli.formats.table import (
    escape_controls,
    format_banner,
    format_key_value_banner,
    format_key_value_table,
)
from strongroom_node.cli.output import (
    print_field,
    print_secret,
    print_value,
    print_warnings,
    report_no_value,
)

_SECTION: Final = "Common Options"


def print_titled_table(context: Context, title: str, data: Body) -> None:
    """Print a dict as a table under a title."""
    context.streams.print_line(format_key_value_banner(title, data))
    rows = [
        (key, format_seconds(data[key]) if is_duration_name(key) else format_go_value(data[key]))
        for key in sorted(data)
    ]
    context.streams.print_line(format_key_value_table(rows))


def print_path(context: Context, title: str, path: str) -> None:
    """Print a path under a title, followed by a blank line."""
    context.streams.print_line(format_banner(title, len(path)))
    context.streams.print_line(path)
    context.streams.print_line()


def report_missing_version(context: Context, kv: KVPath, version: int) -> int:
    """Report that a version does not exist and how to list the versions, and return exit code 2."""
    code = report_no_value(context, kv.build_v2_path("data"))
    list_command = f"{context.program} kv metadata get {kv.v1_path}"
    context.streams.print_stderr(f'Version {version} was requested. To list the versions: "{list_command}"')
    return code


def _get_secret(context: Context) -> int:
    if context.format == "env":
        if not context.flags.get_string("field"):
            return _print_dotenv(context)
        context = context._replace(flags=context.flags.override("format", "table"))
    kv = resolve_kv_path(context)
    version = context.flags.get_int("version")
    if version > 0:
        kv.require_versioned("version")
    is_versioned = kv.version == 2
    path = kv.build_v2_path("data") if is_versioned else kv.v1_path
    query: dict[str, str | list[str]] = {"version": str(version)} if is_versioned and version > 0 else {}
    secret = context.call(f"Error reading {path}", "GET", path, query=query, not_found_ok=True).envelope()
    if secret is None or (secret.data is None and secret.wrap_info is None):
        print_warnings(context, secret.warnings if secret is not None else None)
        return report_missing_version(context, kv, version) if query else report_no_value(context, path)
    if secret.wrap_info is not None:
        return print_secret(context, secret)
    if not is_versioned:
        return _print_unversioned(context, secret)
    return _print_versioned(context, path, secret)


def _print_dotenv(context: Context) -> int:
    from strongroom_node.cli.commands.kv_folder import build_data_path, read_secret, resolve_argument
    from strongroom_node.cli.secret_files.dotenv import format_dotenv, list_reserved_name_warnings

    kv = resolve_argument(context)
    version = max(context.flags.get_int("version"), 0)
    if version:
        kv.require_versioned("version")
    data = read_secret(context, kv, version).data
    if data is None:
        return (
            report_missing_version(context, kv, version) if version else report_no_value(context, build_data_path(kv))
        )
    try:
        text = format_dotenv(data)
    except ValueError as error:
        raise UsageFailed(escape_controls(f'{error} Use -format=json, -field or "{context.program} run".')) from error
    for warning in list_reserved_name_warnings(data):
        context.streams.print_stderr(f"WARNING! {warning}")
    context.streams.write(text)
    return OK


def _print_unversioned(context: Context, secret: ResponseEnvelope) -> int:
    if context.flags.get_string("field") or context.format != "table":
        return print_secret(context, secret)
    print_warnings(context, secret.warnings)
    print_titled_table(context, "Data", secret.data or {})
    return OK


def _print_versioned(context: Context, path: str, secret: ResponseEnvelope) -> int:
    body = secret.data or {}
    data = body.get("data")
    if field := context.flags.get_string("field"):
        print_warnings(context, secret.warnings)
        if not isinstance(data, dict):  # the version is deleted or destroyed
            raise CommandFailed(f"No data found at {path}")
        fields = sort_keys(data)
        return print_field(context, fields.get(field, fields or None if field == "data" else None))
    if context.format != "table":
        return print_value(context, secret.to_dict())
    print_warnings(context, secret.warnings)
    print_path(context, "Secret Path", path)
    metadata = body.get("metadata")
    if isinstance(metadata, dict):
        print_titled_table(context, "Metadata", metadata)
        context.streams.print_line()
    if isinstance(data, dict):
        print_titled_table(context, "Data", data)
    return OK


def _put_secret(context: Context) -> int:
    if not any(context.arguments[1:]):  # an unset "$DATA" would erase the secret's keys
        raise UsageFailed("Must supply data")
    data = parse_data(context.arguments[1:], context.streams, is_secret=True)
    kv = resolve_kv_path(context)
    if context.flags.get_int("cas") > -1:
        kv.require_versioned("cas")
    if kv.version != 2:
        return print_write_response(
            context, context.call(f"Error writing data to {kv.v1_path}", "PUT", kv.v1_path, data).envelope(), kv.v1_path
        )
    options: Body = {}
    if context.flags.get_int("cas") > -1:
        options["cas"] = context.flags.get_int("cas")
    return _write_version(context, kv, {"data": data, "options": options})


def _write_version(context: Context, kv: KVPath, body: Body) -> int:
    path = kv.build_v2_path("data")
    try:
        response = context.call(f"Error writing data to {path}", "PUT", path, body)
    except CommandFailed as error:
        raise _add_version_to_cas_error(context, kv, error) from error.__cause__
    return print_versioned_write_response(context, path, response.envelope())


def _add_version_to_cas_error(context: Context, kv: KVPath, error: CommandFailed) -> CommandFailed:
    """Add the current version to a check-and-set error, if the token may read the metadata."""
    if "check-and-set parameter did not match" not in str(error):
        return error
    try:
        data = context.call("", "GET", kv.build_v2_path("metadata"), is_wrapped=False).data()
    except CommandFailed:
        return error
    return CommandFailed(
        f"{error}\n\nThe current version is {format_go_value(data.get('current_version'))}.", error.code
    )


def print_versioned_write_response(context: Context, path: str, secret: ResponseEnvelope | None) -> int:
    """Print the response to a versioned write: the path and the version's metadata."""
    if secret is None:
        return print_write_response(context, None, path)
    is_table_output = context.format == "table" and not context.flags.get_string("field") and secret.wrap_info is None
    if not is_table_output:
        return print_secret(context, secret)
    print_warnings(context, secret.warnings)
    print_path(context, "Secret Path", path)
    print_titled_table(context, "Metadata", secret.data or {})
    return OK


def _patch_secret(context: Context) -> int:
    removals = context.flags.get_list("remove-data")
    if not any(context.arguments[1:]) and not removals:
        raise UsageFailed("Must supply data")
    data = parse_data(context.arguments[1:], context.streams, is_secret=True)
    data.update(dict.fromkeys(removals))
    kv = resolve_kv_path(context)
    if kv.version != 2:
        raise CommandFailed("K/V engine mount must be version 2 for patch support")
    method = context.flags.get_string("method")
    if method not in {"", "patch", "rw"}:
        raise CommandFailed(f"Unsupported method provided to -method flag: {method}")
    if method == "rw":
        return _patch_by_read_modify_write(context, kv, data)
    return _send_merge_patch(context, kv, data, is_patch_only=method == "patch")


def _send_merge_patch(context: Context, kv: KVPath, data: Body, *, is_patch_only: bool) -> int:
    """Send an HTTP PATCH. On a 403 or 405, fall back to read-modify-write unless `is_patch_only` is set."""
    path = kv.build_v2_path("data")
    options = {"cas": context.flags.get_int("cas")} if context.flags.get_int("cas") > 0 else {}
    try:
        response = context.call(f"Error writing data to {path}", "PATCH", path, {"data": data, "options": options})
    except CommandFailed as error:
        if not is_patch_only and error.status in {403, 405}:
            return _patch_by_read_modify_write(context, kv, data)
        if error.is_not_found:
            return report_no_value(context, path)
        raise _add_version_to_cas_error(context, kv, error) from error.__cause__
    return print_versioned_write_response(context, path, response.envelope())


def read_version_for_update(context: Context, path: str, version: int = 0) -> ResponseEnvelope | None:
    """Read a version's data and metadata in preparation for a write. A 404 does not raise an error."""
    client = context.create_client()
    query: dict[str, str | list[str]] = {"version": str(version)} if version else {}
    return context.run_request(
        f"Error doing pre-read at {path}",
        lambda: client.call("GET", path, query=query, ignore_dry_run=True, is_wrapped=False, not_found_ok=True),
    ).envelope()


def _patch_by_read_modify_write(context: Context, kv: KVPath, data: Body) -> int:
    path = kv.build_v2_path("data")
    secret = read_version_for_update(context, path)
    body = (secret.data if secret is not None else None) or {}
    current_data = body.get("data")
    metadata = body.get("metadata")
    if not isinstance(current_data, dict) or not isinstance(metadata, dict):
        return report_no_value(context, path)
    removed_keys = {key for key, value in data.items() if value is None}  # stored nulls are preserved
    merged_data: dict[str, Any] = {
        key: value for key, value in {**current_data, **data}.items() if key not in removed_keys
    }
    cas = context.flags.get_int("cas")
    return _write_version(
        context, kv, {"data": merged_data, "options": {"cas": cas if cas > 0 else metadata.get("version")}}
    )


def _list_secrets(context: Context) -> int:
    if not context.arguments:
        if not context.flags.get_string("mount"):
            raise UsageFailed("Not enough arguments (expected 1, got 0)")
        context = context._replace(arguments=[""])
    kv = resolve_kv_path(context)
    return fetch_and_print_keys(
        context, kv.build_v2_path("metadata") if kv.version == 2 else kv.v1_path, {"list": "true"}
    )


GET: Final = Command(
    "[options] KEY",
    """Reads a key's value, by default its latest version.

    $ vault kv get -mount=secret app
    $ vault kv get -mount=secret -version=2 app
    $ vault kv get -mount=secret -format=env app""",
    _get_secret,
    flags=(
        FIELD,
        FORMAT._replace(help='Output format: "table", "json", "yaml" or "env".', choices=(*FORMATS, "env")),
        MOUNT,
        Flag("version", "The version to read.", kind="int", section=_SECTION),
    ),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
PUT: Final = Command(
    "[options] KEY [DATA]",
    """Writes a key's value, as a new version if the engine is versioned. @FILE and "-" read
JSON, .env, YAML or PEM.

    $ vault kv put -mount=secret app @app.env
    $ vault kv put -mount=secret app user=ann password=@password.txt
    $ cat app.json | vault kv put -mount=secret app -""",
    _put_secret,
    flags=(
        *OUTPUT,
        Flag(
            "cas",
            "Check-and-set: write only if this is the current version; 0 if the key must not exist.",
            kind="int",
            default="-1",
            section=_SECTION,
        ),
        MOUNT,
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
    needs_data=True,
    argument_completions=("paths",),
)
PATCH: Final = Command(
    "[options] KEY [DATA]",
    """Changes the named fields of a key's value and keeps the others. Needs a versioned engine.

    $ vault kv patch -mount=secret app password=new
    $ vault kv patch -mount=secret -remove-data=user app""",
    _patch_secret,
    flags=(
        *OUTPUT,
        Flag("cas", "Check-and-set: write only if this is the current version.", kind="int", section=_SECTION),
        Flag(
            "method",
            '"patch" for an HTTP PATCH, or "rw" for read-modify-write. By default, "patch" with "rw" as a fallback.',
            choices=("patch", "rw"),
            section=_SECTION,
        ),
        MOUNT,
        Flag("remove-data", "A field to remove. May be repeated.", kind="strings", section=_SECTION),
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
    needs_data=True,
    argument_completions=("paths",),
)
LIST: Final = Command(
    "[options] PATH",
    """Lists the keys under a prefix.

    $ vault kv list -mount=secret apps/""",
    _list_secrets,
    flags=(FORMAT, MOUNT),
    arguments_max=1,
    argument_completions=("paths",),
)
