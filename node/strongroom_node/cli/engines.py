"""The secrets engines visible to a token, used for hints about mistyped paths."""

import shlex
from collections.abc import Mapping
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.lookup import find_similar_names

CAPABILITIES: Final = "create, read, update, patch, delete, list, scan, sudo, subscribe, recover, deny"
"""The capabilities that a policy can grant on a path. A test compares them with the server's."""


def list_visible_engines(context: Context, error_prefix: str) -> dict[str, Body]:
    """Return the visible secrets engines by mount path, with a trailing slash; an empty dict on an error response.

    Raises CommandFailed if the server is unreachable.
    """
    if context.create_client().is_dry_run:
        return {}
    try:
        data = context.call(error_prefix, "GET", "sys/internal/ui/mounts", is_wrapped=False).data()
    except CommandFailed as error:
        if not error.status:
            raise
        return {}
    engines = data.get("secret")
    mounts = engines if isinstance(engines, dict) else {}
    return {path: mount for path, mount in mounts.items() if isinstance(mount, dict)}


def find_mount(path: str, mounts: Mapping[str, Body]) -> str:
    """Return the mount that contains a path, or an empty string if there is none."""
    return max((mount for mount in mounts if f"{path}/".startswith(mount)), key=len, default="")


def suggest_mount(path: str, mounts: Mapping[str, Body], program: str) -> str:
    """Return a hint if no engine is mounted at a path; an empty string if one is, or if the mounts are unknown."""
    if not mounts or find_mount(path, mounts):
        return ""
    first_segment, _, subpath = path.partition("/")
    kv_mounts = [mount for mount, details in mounts.items() if details.get("type") in ("kv", "generic")]
    similar_mounts = find_similar_names(f"{first_segment}/", kv_mounts)
    suggestion = (
        f"{similar_mounts[0]}{subpath}" if similar_mounts else f"{kv_mounts[0]}{path}" if len(kv_mounts) == 1 else ""
    )
    reason = f"No secrets engine visible to this token is mounted at {first_segment}/."
    if suggestion:
        return f"{reason} Did you mean {suggestion}?"
    if kv_mounts:
        return f"{reason} K/V engines are at {', '.join(kv_mounts)}."
    return f"{reason} If there is none, enable one: {program} secrets enable -path={shlex.quote(first_segment)} kv-v2"
