"""Hide the values of a pending request from approvers. No I/O."""

from typing import Any, Final

from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Request

REDACTED: Final = "<redacted>"

_VERBATIM_MOUNT_TYPES: Final = frozenset({"kv", "generic"})
"""The engines whose reads return everything that was written."""


def select_readable_data(request: Request, data: dict[str, Any], mount: Mount) -> dict[str, Any]:
    """Return a request's data with write-only values, such as a user's password, redacted.

    Secret and undeclared fields count as write-only. Nothing is redacted for a built-in KV mount.
    """
    if mount.type in _VERBATIM_MOUNT_TYPES and not (mount.is_auth or mount.is_external):
        return data
    fields = {} if request.declaration is None else request.declaration.fields
    return {name: value if name in fields and not fields[name].secret else REDACTED for name, value in data.items()}


def redact_values(data: dict[str, Any]) -> dict[str, Any]:
    """Redact all values. Keep the field names of the top two levels, which include the keys of a KV v2 secret."""
    return {
        name: dict.fromkeys(value, REDACTED) if isinstance(value, dict) else REDACTED for name, value in data.items()
    }
