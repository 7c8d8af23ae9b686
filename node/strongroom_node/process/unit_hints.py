"""Name the setting of a systemd unit that can cause an error, although the same user succeeds in a shell."""

import os
import re
from typing import Final

# Messages are matched, because LMDB, OpenSSL and the configuration report these errors without an errno.
_HINTS: Final = (
    (r"Read-only file system", "", "restart if the directory was recreated, or add it to the unit's ReadWritePaths"),
    (
        r"Permission denied|by this user|No such file|does not exist",
        r"(?<![\w./-])/(?:home|root|run/user)\b",
        "the unit's ProtectHome hides this path",
    ),
    (r"No such file|does not exist", r"(?<![\w./-])(?:/var)?/tmp/", "the unit's PrivateTmp hides this path"),
    (
        r"[\d\]]:\d{1,4}: Permission denied|cannot be bound: Permission denied",
        "",
        "a port below 1024 needs CAP_NET_BIND_SERVICE in the unit's AmbientCapabilities and CapabilityBoundingSet",
    ),
)
"""The pattern of an error's reason, the pattern of its path, and the hint."""


def add_unit_hint(message: str) -> str:
    """Append a hint to an error message, if this process runs in a unit and one applies."""
    if "INVOCATION_ID" in os.environ:
        for reason, path, hint in _HINTS:
            if re.search(reason, message) and re.search(path, message):
                return message if hint in message else f"{message} (under systemd, {hint})"
    return message
