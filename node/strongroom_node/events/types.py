"""The event types that the server and its built-in engines send. No I/O."""

from collections.abc import Iterable
from typing import Final

from strongroom_node.sdk.parsing.globs import matches_any

RESERVED_TYPE_PREFIXES: Final = ("control-group/", "lease/", "webhook/")
"""The event types of the core. A mount that could send them could forge an approval, a revocation or a loss notice."""

_OPERATIONS: Final = frozendict(
    {
        "control-group": "request authorize deny withdraw execute",
        "database": "config-write config-delete reset reload role-create role-update role-delete static-role-create"
        " static-role-update static-role-delete creds-create creds-create-fail rotate rotate-fail rotate-root"
        " rotate-root-fail static-creds-create static-creds-create-fail",
        "kv-v1": "write delete unmount",
        "kv-v2": "data-write data-patch data-delete delete undelete destroy metadata-write metadata-patch"
        " metadata-delete config-write trim expire refresh unmount",
        "lease": "revoked expired",
        "webhook": "test events-lost",
    }
)
BUILTIN_TYPES: Final = frozenset(f"{prefix}/{name}" for prefix, names in _OPERATIONS.items() for name in names.split())


def list_unmatched_patterns(patterns: Iterable[str], *, has_plugins: bool) -> list[str]:
    """Return the patterns that no event can match. A plugin may send any type that is not reserved."""
    return [
        pattern
        for pattern in patterns
        if not any(matches_any(event_type, (pattern,)) for event_type in BUILTIN_TYPES)
        and (not has_plugins or pattern.startswith(RESERVED_TYPE_PREFIXES))
    ]
