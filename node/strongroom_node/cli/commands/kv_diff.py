"""`kv diff`."""

from typing import Any, Final

from strongroom_client.json_text import write_json
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_folder import read_folder, read_secret, resolve_argument
from strongroom_node.cli.commands.kv_path import MOUNT, KVPath
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.secret_files.changes import compare_keys

EXIT_DIFFERENT: Final = 3
_SIGNS: Final = {"added": "+", "changed": "~", "removed": "-"}

Secrets = dict[str, dict[str, Any]]
"""The data of secrets by relative name. A single secret has the empty name."""


def _compare_secrets(context: Context) -> int:
    old_kv = resolve_argument(context)
    new_kv = resolve_argument(context, 1) if len(context.arguments) == 2 else old_kv
    old_version = context.flags.get_int("from-version")
    new_version = context.flags.get_int("to-version")
    if len(context.arguments) == 1:
        if old_kv.version != 2 or _is_folder(context.arguments[0], old_kv):
            raise UsageFailed("Specify a second path: only a secret in KV version 2 has versions to compare")
        new_version = new_version or read_secret(context, new_kv).version
        if new_version == 1 and not old_version:
            raise CommandFailed(f"{old_kv.v1_path} has no version before version 1")
        old_version = old_version or max(new_version - 1, 0)
    old_label, old = _read_side(context, context.arguments[0], old_kv, old_version, "from-version")
    new_label, new = _read_side(context, context.arguments[-1], new_kv, new_version, "to-version")
    if ("" in old) != ("" in new):
        raise UsageFailed(f"Cannot compare a secret with a folder: {old_label} and {new_label}")
    differences = _list_differences(old, new, shows_values=context.flags.get_bool("show-values"))
    if context.format != "table":
        print_value(context, {"from": old_label, "to": new_label, "differences": differences})
    else:
        lines = [f"--- {old_label}", f"+++ {new_label}", *map(_format_difference, differences)]
        for line in lines if differences else ["No differences."]:
            context.streams.print_line(escape_controls(line))
    return EXIT_DIFFERENT if differences else OK


def _is_folder(argument: str, kv: KVPath) -> bool:
    return argument.endswith("/") or not kv.key


def _read_side(context: Context, argument: str, kv: KVPath, version: int, flag: str) -> tuple[str, Secrets]:
    """Read a secret, or else the folder of that name. Return a label and the data."""
    if version:
        kv.require_versioned(flag)
    if not _is_folder(argument, kv):
        secret = read_secret(context, kv, version)
        label = f"{kv.v1_path} (version {version or secret.version})" if version or secret.version else kv.v1_path
        if secret.data is not None:
            return label, {"": secret.data}
        if version or secret.version:
            raise CommandFailed(f"No value found at {label}")
    elif version:
        raise UsageFailed(f"A folder has no versions: -{flag} does not apply")
    try:
        secrets = read_folder(context, kv)
    except CommandFailed as error:
        if error.status != 403 or _is_folder(argument, kv):
            raise
        raise CommandFailed(f"No value found at {kv.v1_path}, and the token may not read it as a folder") from None
    if not secrets:
        raise CommandFailed(f"No value found at {kv.v1_path}")
    return f"{kv.v1_path}/", secrets


def _list_differences(old: Secrets, new: Secrets, *, shows_values: bool) -> list[dict[str, Any]]:
    differences = []
    for name in sorted(old.keys() | new.keys()):
        sides = {"from": old.get(name, {}), "to": new.get(name, {})}
        changes = compare_keys(sides["from"], sides["to"])
        if not changes and (name in old) != (name in new):  # a secret without keys
            differences.append({"secret": name, "key": "", "change": "added" if name in new else "removed"})
        for key, change in changes.items():
            values = {side: data[key] for side, data in sides.items() if shows_values and key in data}
            differences.append({"secret": name, "key": key, "change": change, **values})
    return differences


def _format_difference(difference: dict[str, Any]) -> str:
    name = ": ".join(filter(None, (difference["secret"], difference["key"])))
    values = " -> ".join(write_json(difference[side]) for side in ("from", "to") if side in difference)
    return f"{_SIGNS[difference['change']]} {name}" + (f" = {values}" if values else "")


DIFF: Final = Command(
    "[options] PATH [PATH]",
    """Compares two secrets, two folders, or two versions of one secret: by default, the latest
with the one before. It lists the keys that were added (+), removed (-) or changed (~),
without their values. The exit code is 3 if there are differences. -mount applies to both
paths.

    $ vault kv diff secret/shop/staging secret/shop/prod
    $ vault kv diff -from-version=2 -show-values secret/shop/prod""",
    _compare_secrets,
    flags=(
        FORMAT,
        Flag("from-version", "The version of the first path.", kind="uint"),
        MOUNT,
        Flag("show-values", "Print the values that differ.", kind="bool"),
        Flag("to-version", "The version of the last path.", kind="uint"),
    ),
    arguments_min=1,
    arguments_max=2,
    argument_completions=("paths", "paths"),
)
