"""Computes how a write changes a namespace's usage, and which limit it would exceed. No I/O."""

import math
from collections.abc import Iterable
from typing import Final, NamedTuple

import msgspec

from strongroom_node.expiration.tasks import TASK_DUE_INDEX
from strongroom_node.lease_index.index import parse_due_key
from strongroom_node.lease_index.keys import LEASE_DUE_PREFIX, LEASE_ID_PREFIX, LEASE_PREFIX
from strongroom_node.namespaces.store import NamespaceLimits
from strongroom_node.tokens.keys import TOKEN_ACCESSOR_PREFIX, TOKEN_ID_PREFIX, TOKEN_PARENT_PREFIX
from strongroom_storage.scope import CHANGE_MARKER_PREFIX

_DUE_INDEX_PREFIXES: Final = (LEASE_DUE_PREFIX, f"{LEASE_PREFIX}{TASK_DUE_INDEX}/")
_MOUNT_PREFIXES: Final = ("core/mounts/", "core/auth/")

_SERVER_RECORD_PREFIXES: Final = (CHANGE_MARKER_PREFIX, "counters/")
"""Records that the server writes on its own. They do not count as usage, and do not schedule periodic work."""

_SIZE_EXEMPT_PREFIXES: Final = (LEASE_PREFIX, TOKEN_ID_PREFIX, TOKEN_ACCESSOR_PREFIX, TOKEN_PARENT_PREFIX)
"""The keys of tokens and leases, which count against `max_leases` instead of `max_bytes`.

A tenant at its byte limit can therefore still log in and revoke.
"""


class Usage(msgspec.Struct, frozen=True, array_like=True):
    """The usage of a namespace and its descendants, or a usage delta. `size` counts the bytes of keys and values."""

    size: int = 0
    leases: int = 0
    mounts: int = 0
    namespaces: int = 0

    def add(self, other: Usage, factor: int = 1) -> Usage:
        """Return the sum of this usage and a multiple of another."""
        return Usage(
            self.size + factor * other.size,
            self.leases + factor * other.leases,
            self.mounts + factor * other.mounts,
            self.namespaces + factor * other.namespaces,
        )


ZERO_USAGE: Final = Usage()


class WriteSummary(NamedTuple):
    """The effect of a transaction on one namespace.

    `due` is the earliest time at which a lease that the transaction schedules must be processed, or infinity.
    `changes_tenant_data` is false if the transaction writes only records that the server maintains on its own.
    """

    usage: Usage
    due: float
    changes_tenant_data: bool


def summarize_write(changes: Iterable[tuple[str, int, int]]) -> WriteSummary:
    """Compute the effect of a transaction's writes on one namespace.

    Each change is a key relative to the namespace, and its value's size before and after; -1 means absent.
    """
    size = leases = mounts = 0
    due, changes_tenant_data = math.inf, False
    for key, old_size, new_size in changes:
        if key.startswith(_SERVER_RECORD_PREFIXES):
            continue
        changes_tenant_data = True
        key_delta = (new_size >= 0) - (old_size >= 0)
        if not key.startswith(_SIZE_EXEMPT_PREFIXES):
            size += max(new_size, 0) - max(old_size, 0) + (key_delta and key_delta * len(key.encode()))
            if key_delta and key.startswith(_MOUNT_PREFIXES):
                mounts += key_delta
        elif key.startswith(LEASE_ID_PREFIX):
            leases += key_delta
        elif new_size >= 0 and key.startswith(_DUE_INDEX_PREFIXES):
            due = min(due, parse_due_key(key.split("/", 2)[2])[0])
    return WriteSummary(Usage(size, leases, mounts), due, changes_tenant_data)


def find_exceeded_limit(limits: NamespaceLimits, new_usage: Usage, change: Usage) -> tuple[str, int] | None:
    """Return the name and value of a limit that a change exceeds. Only an increase can exceed a limit."""
    for name, limit, used, increase in (
        ("max_namespaces", limits.max_namespaces, new_usage.namespaces, change.namespaces),
        ("max_mounts", limits.max_mounts, new_usage.mounts, change.mounts),
        ("max_leases", limits.max_leases, new_usage.leases, change.leases),
        ("max_bytes", limits.max_bytes, new_usage.size, change.size),
    ):
        if increase > 0 and 0 < limit < used:
            return name, limit
    return None
