"""Capabilities of a path rule, as bits."""

from typing import Final

from strongroom_node.sdk.request import Operation

DENY: Final = 1
CREATE: Final = 2
READ: Final = 4
UPDATE: Final = 8
DELETE: Final = 16
LIST: Final = 32
SUDO: Final = 64
PATCH: Final = 128
SCAN: Final = 256
SUBSCRIBE: Final = 512
RECOVER: Final = 1024
ALL: Final = CREATE | READ | UPDATE | DELETE | LIST | SUDO | PATCH | SCAN | SUBSCRIBE | RECOVER

BITS_BY_NAME: Final = {
    "deny": DENY,
    "create": CREATE,
    "read": READ,
    "update": UPDATE,
    "delete": DELETE,
    "list": LIST,
    "sudo": SUDO,
    "patch": PATCH,
    "scan": SCAN,
    "subscribe": SUBSCRIBE,
    "recover": RECOVER,
}
"""The bit of each capability, by its name in Vault. `scan` comes from OpenBao."""

BITS_BY_LEGACY_POLICY: Final = {
    "deny": DENY,
    "read": READ | LIST,
    "write": CREATE | READ | UPDATE | DELETE | LIST,
    "sudo": CREATE | READ | UPDATE | DELETE | LIST | SUDO,
}
"""The capabilities of the legacy syntax `policy = "..."`."""

REQUIRED: Final = {
    Operation.READ: READ,
    Operation.HEAD: READ,
    Operation.CREATE: CREATE,
    Operation.UPDATE: UPDATE,
    Operation.PATCH: PATCH,
    Operation.DELETE: DELETE,
    Operation.LIST: LIST,
    Operation.SCAN: SCAN,
    Operation.RENEW: UPDATE,
    Operation.REVOKE: UPDATE,
    Operation.ROLLBACK: UPDATE,
}
"""The capability each operation needs; help needs none."""

_SORTED_BITS_WITHOUT_DENY: Final = tuple(sorted((name, bit) for name, bit in BITS_BY_NAME.items() if bit != DENY))


def list_capabilities(bits: int) -> tuple[str, ...]:
    """Return the sorted capability names, or `("deny",)` for no capabilities or an explicit deny."""
    if bits & DENY or not bits:
        return ("deny",)
    return tuple(name for name, bit in _SORTED_BITS_WITHOUT_DENY if bits & bit)
