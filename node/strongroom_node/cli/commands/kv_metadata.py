"""`kv metadata`: the metadata of a key in KV version 2."""

from typing import Final

from strongroom_client.common.durations import format_duration
from strongroom_client.json_text import write_json
from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.data import print_delete_response, print_write_response
from strongroom_node.cli.commands.kv import print_path, print_titled_table
from strongroom_node.cli.commands.kv_path import MOUNT, KVPath, resolve_kv_path
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.output import print_secret, print_value, print_warnings, report_no_value

_SECTION: Final = "Common Options"
SETTING_FLAGS: Final = (
    Flag("cas-required", "Require the cas parameter on every write.", kind="*bool", section=_SECTION),
    Flag("custom-metadata", "Custom metadata as key=value. May be repeated.", kind="key=value", section=_SECTION),
    Flag("delete-version-after", "Time after which a version is deleted.", kind="duration", section=_SECTION),
    Flag("max-versions", "Maximum number of versions to retain.", kind="int", section=_SECTION),
)


def _resolve_versioned_path(context: Context) -> KVPath:
    kv = resolve_kv_path(context)
    if kv.version != 2:
        raise UsageFailed("Metadata not supported on KV Version 1")
    return kv


def _get_metadata(context: Context) -> int:
    path = _resolve_versioned_path(context).build_v2_path("metadata")
    secret = context.call(f"Error reading {path}", "GET", path, not_found_ok=True).envelope()
    if secret is None or (secret.data is None and secret.wrap_info is None):
        return report_no_value(context, path)
    if secret.wrap_info is not None:
        return print_secret(context, secret)
    if context.format != "table":
        return print_value(context, secret.to_dict())
    print_warnings(context, secret.warnings)
    data = dict(secret.data or {})
    versions = data.pop("versions", None)
    print_path(context, "Metadata Path", path)
    print_titled_table(context, "Metadata", data)
    versions_by_number = versions if isinstance(versions, dict) else {}
    for number in sorted(versions_by_number, key=lambda text: (len(text), text)):
        context.streams.print_line()
        print_titled_table(context, f"Version {number}", _format_version_metadata(versions_by_number[number]))
    return OK


def _format_version_metadata(version: Body) -> Body:
    """Format each map in a version's metadata, such as `created_by`, as one line of JSON, like Vault's CLI."""
    return {
        name: write_json(dict(sorted(value.items()))) if isinstance(value, dict) else value
        for name, value in version.items()
    }


def _collect_settings(context: Context) -> Body:
    flags = context.flags
    body: Body = {}
    if flags.is_provided("cas-required"):
        body["cas_required"] = flags.get_bool("cas-required")
    if flags.is_provided("custom-metadata"):
        body["custom_metadata"] = flags.get_pairs("custom-metadata")
    if flags.is_provided("delete-version-after"):
        body["delete_version_after"] = format_duration(flags.get_int("delete-version-after"))
    if flags.is_provided("max-versions"):
        body["max_versions"] = flags.get_int("max-versions")
    return body


def _put_metadata(context: Context) -> int:
    path = _resolve_versioned_path(context).build_v2_path("metadata")
    secret = context.call(f"Error writing data to {path}", "PUT", path, _collect_settings(context)).envelope()
    return print_write_response(context, secret, path)


def _patch_metadata(context: Context) -> int:
    path = _resolve_versioned_path(context).build_v2_path("metadata")
    body = _collect_settings(context)
    removals = context.flags.get_list("remove-custom-metadata")
    if removals:
        body["custom_metadata"] = {**body.get("custom_metadata", {}), **dict.fromkeys(removals)}
    try:
        response = context.call(f"Error writing data to {path}", "PATCH", path, body)
    except CommandFailed as error:
        if error.is_not_found:
            return report_no_value(context, path)
        raise
    return print_write_response(context, response.envelope(), path)


def _delete_metadata(context: Context) -> int:
    path = _resolve_versioned_path(context).build_v2_path("metadata")
    return print_delete_response(context, context.call(f"Error deleting {path}", "DELETE", path), path)


GET: Final = Command(
    "[options] KEY",
    """Prints a key's metadata and that of each version.

    $ vault kv metadata get -mount=secret app""",
    _get_metadata,
    flags=(FORMAT, MOUNT),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
PUT: Final = Command(
    "[options] KEY",
    """Sets a key's limits and custom metadata, creating an empty key if necessary.

    $ vault kv metadata put -mount=secret -max-versions=5 -custom-metadata=owner=ann app""",
    _put_metadata,
    flags=(FORMAT, *SETTING_FLAGS, MOUNT),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
PATCH: Final = Command(
    "[options] KEY",
    """Changes the given settings of a key and keeps the others.

    $ vault kv metadata patch -mount=secret -remove-custom-metadata=owner app""",
    _patch_metadata,
    flags=(
        FORMAT,
        *SETTING_FLAGS,
        MOUNT,
        Flag("remove-custom-metadata", "A metadata key to remove. May be repeated.", kind="strings", section=_SECTION),
    ),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
DELETE: Final = Command(
    "[options] PATH",
    """Deletes a key with all its versions and its metadata. Within the server's undo_window,
"trash restore" restores it, and "trash erase MOUNT/NAME" erases it permanently.

    $ vault kv metadata delete -mount=secret app""",
    _delete_metadata,
    flags=(MOUNT,),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
