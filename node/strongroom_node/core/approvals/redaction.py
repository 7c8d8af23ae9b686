"""Hide the values of a pending request from approvers. No I/O."""

from typing import Any, Final

from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Request

REDACTED: Final = "<redacted>"

_VERBATIM_MOUNT_TYPES: Final = frozenset({"kv", "generic"})
"""The engines whose reads return everything that was written."""


def select_readable_data(request: Request, data: dict[str, Any], mount: Mount) -> dict[str, Any]:
    """Return a request's data without the values that no read of its path would return, such as a user's password."""
    if mount.type in _VERBATIM_MOUNT_TYPES and not (mount.is_auth or mount.is_external):
        return data
    fields = {} if request.declaration is None else request.declaration.fields
    return {name: value if name in fields and not fields[name].secret else REDACTED for name, value in data.items()}


def redact_values(data: dict[str, Any]) -> dict[str, Any]:
    """Keep only the names of the fields, and those directly inside an object, such as the keys of a KV v2 secret."""
    return {
        name: dict.fromkeys(value, REDACTED) if isinstance(value, dict) else REDACTED for name, value in data.items()
    }
