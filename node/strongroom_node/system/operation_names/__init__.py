"""The operation IDs of Vault's OpenAPI document, for compatibility with clients generated from it."""

import re
from functools import cache
from typing import Final

from strongroom_node.sdk.mount import Mount
from strongroom_node.system.operation_names import auth_methods, secrets_engines, system_paths

_PARAMETER: Final = re.compile(r"\{[^}]*\}")


def get_operation_id(mount: Mount, pattern: str, verb: str) -> str:
    """Return Vault's operation ID for a mount-relative path pattern, or an empty string if Vault has none."""
    generic_pattern = _PARAMETER.sub("{}", pattern).rstrip("/")
    return _load_operation_ids().get((f"{_get_table_prefix(mount)}/{generic_pattern}".rstrip("/"), verb), "")


def get_mount_parameter(mount: Mount) -> str:
    """Return the name of the path parameter that replaces the mount path in a generic document."""
    return f"{_get_table_prefix(mount).removeprefix('auth/')}_mount_path"


def _get_table_prefix(mount: Mount) -> str:
    """Return the mount's prefix in the name tables: its type, including the version for `kv`."""
    kind = f"kv_v{(mount.options or {}).get('version', '1')}" if mount.type == "kv" else mount.type
    fixed_prefixes = {"system": "sys", "token": "auth/token"}
    return fixed_prefixes.get(kind) or (f"auth/{kind}" if mount.is_auth else kind)


@cache
def _load_operation_ids() -> dict[tuple[str, str], str]:
    """Parse the operation IDs, keyed by path and HTTP method.

    Each line is a path followed by `verb=name` pairs. An indented line continues the previous one.
    """
    operation_ids: dict[tuple[str, str], str] = {}
    text = (auth_methods.NAMES + secrets_engines.NAMES + system_paths.NAMES).replace("\n  ", " ")
    for line in text.splitlines():
        path, *names = line.split(" ")
        operation_ids |= {(path, verb): name for verb, _, name in (pair.partition("=") for pair in names)}
    return operation_ids
