"""Completion of partial server paths and file names."""

import os
import re
from collections.abc import Callable, Iterable
from typing import Final

from strongroom_client.errors import ClientError
from strongroom_node.cli.commands.kv_path import find_kv_mount
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed

COMPLETION_ENVIRONMENT: Final = {"BAO_CLIENT_TIMEOUT": "2s", "BAO_MAX_RETRIES": "0", "BAO_WRAP_TTL": "0"}
"""Environment overrides for completion, which must be fast because the user is waiting at the prompt."""

DESCENT_DEPTH_MAX: Final = 4
"""The maximum number of directory levels that one completion lists."""
_HELP_PATH_PATTERN: Final = re.compile(r"^ +\^(.+)\$$", re.MULTILINE)


def complete_path(context: Context, typed_prefix: str, *, is_kv_command: bool) -> list[str]:
    """Return the server paths that start with `typed_prefix`.

    Set `is_kv_command` for the `kv` commands, whose paths have no `data/` or `metadata/` prefix on a KV v2 mount.
    """

    def list_children(directory: str) -> set[str]:
        try:
            return _list_children(context, directory, is_kv_command=is_kv_command)
        except CommandFailed, ClientError:
            return set()

    return _complete_prefix(typed_prefix, list_children)


def complete_file(typed_prefix: str) -> list[str]:
    """Return the files and directories that start with `typed_prefix`.

    Hidden files are included only if the typed name starts with a dot.
    """
    includes_hidden = typed_prefix.rpartition("/")[2].startswith(".")
    return _complete_prefix(
        typed_prefix, lambda directory: {name for name in _list_files(directory) if includes_hidden or name[0] != "."}
    )


def _complete_prefix(typed_prefix: str, list_children: Callable[[str], set[str]]) -> list[str]:
    """Return the completions of a prefix.

    If the only match is a directory, return its children, because the shell appends a space to a single completion.
    """
    completions = [typed_prefix]
    for _ in range(DESCENT_DEPTH_MAX):
        directory, slash, name_prefix = completions[0].rpartition("/")
        names = sorted(
            directory + slash + name for name in list_children(directory + slash) if name.startswith(name_prefix)
        )
        if not names:
            break
        completions = names
        if len(completions) > 1 or not completions[0].endswith("/"):
            break
    return [] if completions == [typed_prefix] else completions


def _list_files(directory: str) -> set[str]:
    try:
        with os.scandir(os.path.expanduser(directory) or ".") as entries:  # noqa: PTH111  -- pathlib raises without a home
            return {entry.name + ("/" if entry.is_dir() else "") for entry in entries}
    except OSError:
        return set()


def _list_children(context: Context, directory: str, *, is_kv_command: bool) -> set[str]:
    """List the names under a path prefix. Those with children end in a slash."""
    mount = context.flags.get_string("mount").strip("/") if context.flags.is_declared("mount") else ""
    if not directory and not mount:
        return _list_mounts(context, is_kv_command=is_kv_command)
    if not is_kv_command:
        return _list_keys(context, directory) | _list_declared_paths(context, directory)
    full_path = f"{mount}/{directory}" if mount else directory
    kv_mount, version = find_kv_mount(context, full_path.rstrip("/"))
    key = full_path.removeprefix(f"{kv_mount}/")
    return _list_keys(context, f"{kv_mount}/metadata/{key}" if version == 2 else full_path)


def _list_mounts(context: Context, *, is_kv_command: bool) -> set[str]:
    data = context.call("", "GET", "sys/internal/ui/mounts").data()
    engines = data.get("secret")
    methods = data.get("auth")
    names = {
        path
        for path, mount in (engines if isinstance(engines, dict) else {}).items()
        if not is_kv_command or (isinstance(mount, dict) and mount.get("type") in ("kv", "generic"))
    }
    return (
        names if is_kv_command else names | {f"auth/{path}" for path in (methods if isinstance(methods, dict) else {})}
    )


def _list_keys(context: Context, directory: str) -> set[str]:
    keys = context.call("", "GET", directory, query={"list": "true"}, not_found_ok=True).data().get("keys")
    return {str(key) for key in keys} if isinstance(keys, list) else set()


def _list_declared_paths(context: Context, directory: str) -> set[str]:
    """List the names under a prefix according to the engine's help: `sys/` has `mounts` and `policies/`."""
    text = str(context.call("", "GET", directory, query={"help": "1"}, not_found_ok=True).json().get("help") or "")
    segments = directory.rstrip("/").split("/")
    depth = 2 if segments[0] == "auth" else 1  # assumed mount depth; deeper mounts are completed only from LIST results
    return set(
        _find_next_segments([pattern.split("/") for pattern in _HELP_PATH_PATTERN.findall(text)], segments[depth:])
    )


def _find_next_segments(patterns: Iterable[list[str]], segments: list[str]) -> Iterable[str]:
    for pattern in patterns:
        leading_segments = pattern[: len(segments)]
        remaining_segments = pattern[len(segments) :]
        if (
            remaining_segments
            and "{" not in remaining_segments[0]
            and all(
                "{" in pattern_segment or pattern_segment == typed_segment
                for pattern_segment, typed_segment in zip(leading_segments, segments, strict=True)
            )
        ):
            yield remaining_segments[0] + ("/" if len(remaining_segments) > 1 else "")
