"""Select the values of a pending request that its requester and approvers see. No I/O."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from strongroom_node.core.approvals.credentials import REDACTED, mask_credentials
from strongroom_node.core.approvals.safe_fields import ADDRESS_FIELDS, SAFE_FIELDS
from strongroom_node.engines.kv.catalog import is_kv_mount, is_versioned_mount
from strongroom_node.sdk.fields import FieldInvalid, KeyValue, Map, Placeholder
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path

_KV_CONTENT_FIELDS: Final = {"data/{path+}": "data", "metadata/{path*}": "custom_metadata"}
"""For each route of KV v2, the field whose value a read of the same path returns."""


def select_safe_data(mount: Mount, declaration: Path | None, data: Mapping[str, Any]) -> dict[str, Any]:
    """Return a request's data with every value redacted that is not declared safe.

    The names of the fields are kept, and so are the keys of a KV secret and of a map that has a safe key.
    """
    safe_names = get_safe_names(mount)
    maps_with_safe_keys = {name.partition(".")[0] for name in safe_names if "." in name}
    selected: dict[str, Any] = dict.fromkeys(data, REDACTED)
    for name, value in data.items():
        visible_names = safe_names if _may_be_safe(declaration, name) else frozenset()
        if name in visible_names:
            selected[name] = mask_credentials(value, is_address=name in ADDRESS_FIELDS)
        elif (name in maps_with_safe_keys or is_kv_mount(mount)) and (
            entries := _decode_map(declaration, name, value)
        ) is not None:
            selected[name] = dict.fromkeys(entries, REDACTED) | {
                key: mask_credentials(item, is_address=key in ADDRESS_FIELDS)
                for key, item in entries.items()
                if f"{name}.{key}" in visible_names
            }
    return selected


def select_kv_content(mount: Mount, declaration: Path | None, data: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a write to a built-in KV mount that a read of the same path would return afterwards."""
    if declaration is None or not is_kv_mount(mount):
        return {}
    if not is_versioned_mount(mount):
        return dict(data)
    name = _KV_CONTENT_FIELDS.get(declaration.pattern, "")
    return {name: data[name]} if name and name in data else {}


def get_safe_names(mount: Mount) -> frozenset[str]:
    """Return the safe fields of a mount's type. A plugin has none, even if it has the name of a built-in type."""
    mount_type = "jwt" if mount.is_auth and mount.type == "oidc" else mount.type
    key = f"auth/{mount_type}" if mount.is_auth else mount_type
    return frozenset() if mount.is_external else SAFE_FIELDS.get(key, frozenset())


def _may_be_safe(declaration: Path | None, name: str) -> bool:
    """Return whether a route validates and uses a field of the body, and does not mark it as secret.

    The value of a placeholder, or of a field that the URL also has, is ignored. It would mislead the approver.
    """
    if declaration is None or (field := declaration.fields.get(name)) is None:
        return False
    return not (field.secret or isinstance(field, Placeholder) or name in declaration.captures)


def _decode_map(declaration: Path | None, name: str, value: Any) -> dict[str, Any] | None:
    """Return a map as the engine will read it, or None. A requester could otherwise hide it in a string or a list."""
    field = None if declaration is None else declaration.fields.get(name)
    if isinstance(field, (Map, KeyValue)) and not isinstance(value, dict):
        with suppress(FieldInvalid):
            field.check_size(value)
            value = field.coerce(value)
    return value if isinstance(value, dict) else None
