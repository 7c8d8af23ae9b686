"""`kv delete`, `undelete`, `destroy`, `rollback` and `enable-versioning`: operations on versions."""

from typing import Final

from strongroom_client.request import clean_path
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.data import print_delete_response, print_write_response
from strongroom_node.cli.commands.kv import read_version_for_update, report_missing_version
from strongroom_node.cli.commands.kv_path import MOUNT, resolve_kv_path
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.output import print_secret, report_no_value

VERSIONS: Final = Flag(
    "versions",
    "Comma-separated version numbers. May be repeated.",
    kind="strings",
    section="Common Options",
)


def _parse_versions(context: Context) -> list[str]:
    """Return the version numbers from all `-versions` flags."""
    numbers = [number.strip() for text in context.flags.get_list("versions") for number in text.split(",")]
    return [number for number in numbers if number]


def _delete_versions(context: Context) -> int:
    kv = resolve_kv_path(context)
    versions = _parse_versions(context)
    if versions:
        kv.require_versioned("versions")
        path = kv.build_v2_path("delete")
        response = context.call(f"Error deleting {path}", "PUT", path, {"versions": versions})
    else:
        path = kv.build_v2_path("data") if kv.version == 2 else kv.v1_path
        response = context.call(f"Error deleting {path}", "DELETE", path)
    return print_delete_response(context, response, path)


def _undelete_versions(context: Context) -> int:
    return _update_versions(context, "undelete", "Undelete")


def _destroy_versions(context: Context) -> int:
    return _update_versions(context, "destroy", "Destroy")


def _update_versions(context: Context, verb: str, title: str) -> int:
    versions = _parse_versions(context)
    if not versions:
        raise UsageFailed(f'No versions provided, use the "-versions" flag to specify the version to {verb}.')
    kv = resolve_kv_path(context)
    if kv.version != 2:
        raise UsageFailed(f"{title} not supported on KV Version 1")
    path = kv.build_v2_path(verb)
    secret = context.call(f"Error writing data to {path}", "PUT", path, {"versions": versions}).envelope()
    return print_write_response(context, secret, path)


def _roll_back_secret(context: Context) -> int:
    version = context.flags.get_int("version")
    if not context.flags.is_provided("version"):
        raise UsageFailed("Version flag must be specified")
    if version <= 0:
        raise UsageFailed(f'Invalid value "{version}" for the version flag')
    kv = resolve_kv_path(context)
    if kv.version != 2:
        raise CommandFailed("K/V engine mount must be version 2 for rollback support")
    path = kv.build_v2_path("data")
    latest_secret = read_version_for_update(context, path)
    metadata = ((latest_secret.data if latest_secret else None) or {}).get("metadata")
    if not isinstance(metadata, dict) or "version" not in metadata:
        return report_no_value(context, path)
    target_secret = read_version_for_update(context, path, version)
    body = (target_secret.data if target_secret else None) or {}
    data = body.get("data")
    version_metadata = body.get("metadata")
    if isinstance(version_metadata, dict) and version_metadata.get("destroyed"):
        raise CommandFailed("Cannot roll back to a version that has been destroyed")
    if isinstance(version_metadata, dict) and version_metadata.get("deletion_time"):
        raise CommandFailed("Cannot roll back to a version that has been deleted")
    if not isinstance(data, dict):
        return report_missing_version(context, kv, version)
    write_body = {"data": data, "options": {"cas": metadata["version"]}}
    secret = context.call(f"Error writing data to {path}", "PUT", path, write_body).envelope()
    return print_secret(context, secret)


def _enable_versioning(context: Context) -> int:
    mount = clean_path(context.arguments[0]) + "/"
    context.call(
        f"Error tuning secrets engine {mount}",
        "POST",
        f"sys/mounts/{mount}tune",
        {"options": {"version": "2"}},
    )
    context.streams.print_line(f"Success! Tuned the secrets engine at: {mount}")
    return 0


DELETE: Final = Command(
    "[options] PATH",
    """Deletes the latest version of a key, or the specified versions. "kv undelete" restores them.
In KV version 1, which has no versions, the deletion is permanent.

    $ vault kv delete -mount=secret app
    $ vault kv delete -mount=secret -versions=1,2 app""",
    _delete_versions,
    flags=(*OUTPUT, MOUNT, VERSIONS),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
UNDELETE: Final = Command(
    "[options] KEY",
    """Restores deleted versions of a key.

    $ vault kv undelete -mount=secret -versions=2 app""",
    _undelete_versions,
    flags=(FORMAT, MOUNT, VERSIONS),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
DESTROY: Final = UNDELETE._replace(
    help="""Permanently removes versions of a key. After "kv metadata delete", the key is in the trash:
erase it with "trash erase MOUNT/NAME" instead.

    $ vault kv destroy -mount=secret -versions=2 app""",
    run=_destroy_versions,
)
ROLLBACK: Final = Command(
    "[options] KEY",
    """Writes an earlier version's data as a new version.

    $ vault kv rollback -mount=secret -version=2 app""",
    _roll_back_secret,
    flags=(FORMAT, MOUNT, Flag("version", "The version to roll back to.", kind="int", section="Common Options")),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
ENABLE_VERSIONING: Final = Command(
    "[options] MOUNT",
    """Enables versioning on a KV version 1 mount, which upgrades it to version 2.

    $ vault kv enable-versioning secret""",
    _enable_versioning,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
)
