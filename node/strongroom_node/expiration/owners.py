"""Attribute leases to the applications that hold them, and total them. No I/O.

The owner is derived from the lease's token, so there is no index to maintain, and older leases have an owner too.
A token's *origin* is its entity ID, creation path, role and label.
"""

import hashlib
from collections import Counter
from collections.abc import Container
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import msgspec

from strongroom_node.sdk.token import TokenEntry

UNKNOWN_ID: Final = "unknown"
HOUR_SECONDS: Final = 3600.0

ANCESTOR_TOKEN_ORIGIN: Final = ("", "", "", "token of an ancestor namespace")
"""The placeholder origin that is reported for a token of an ancestor namespace.

The users of a namespace must not learn an ancestor's roles or policies. Those names would also be misleading, because
they refer to different roles and policies in each namespace.
"""

_TOKEN_MOUNT_PATH: Final = "auth/token/"
_ROLE_KEYS: Final = ("role_name", "role", "cert_name")
"""The token metadata keys under which auth methods store the role of a login."""


class Owner(NamedTuple):
    """An application or user.

    Without an entity or a role, `label` holds the token's display name and policies. The policies are included
    because most such tokens are just named `token`, and revoking one application must not revoke them all.
    """

    entity_id: str = ""
    auth_mount: str = ""
    role: str = ""
    label: str = ""

    @property
    def id(self) -> str:
        """Return an identifier that is the same on every node."""
        return hashlib.sha256(msgspec.json.encode(self)).hexdigest()[:16] if any(self) else UNKNOWN_ID


def get_token_origin(entry: TokenEntry) -> tuple[str, str, str, str]:
    """Return the entity ID, creation path, role and label of a token.

    A role in the metadata of a token created through `auth/token/` is ignored, because the caller chose that metadata.
    """
    if entry.type == "shadow":  # a record that represents an ancestor namespace's token in this namespace
        return ANCESTOR_TOKEN_ORIGIN
    role = entry.role
    if not role and not entry.path.startswith(_TOKEN_MOUNT_PATH):
        role = next((entry.meta[key] for key in _ROLE_KEYS if entry.meta.get(key)), "")
    label = "" if entry.entity_id or role else f"{entry.display_name} [{', '.join(sorted(entry.policies))}]"
    return entry.entity_id, entry.path, role, label


def derive_owner(origin: tuple[str, str, str, str], mount_paths: Container[str]) -> Owner:
    """Return the owner for the result of `get_token_origin`. All logins with one role or entity have the same owner."""
    entity_id, path, role, label = origin
    prefixes = [path[: index + 1] for index, character in enumerate(path) if character == "/"]
    auth_mount = next((prefix for prefix in prefixes if prefix in mount_paths), prefixes[1] if prefixes[1:] else path)
    return Owner(entity_id, auth_mount, role, label)


class OwnedLease(NamedTuple):
    """A lease with its owner. Times are Unix seconds; `expire_time` 0 means never."""

    id: str
    path: str
    owner: Owner
    is_token: bool
    issue_time: float
    expire_time: float
    revocation_error: str = ""
    """Why the secret could not be revoked. Empty while the revocation only waits for its turn."""

    def is_revoking(self, now: float) -> bool:
        """Return whether the lease has expired or was revoked, while its secret still exists."""
        return not self.is_token and 0 < self.expire_time <= now


@dataclass(slots=True)
class OwnerTotals:
    """The counts of one owner's leases."""

    tokens: int = 0
    secrets: int = 0
    issued_last_hour: int = 0
    expiring_next_hour: int = 0
    revoking: int = 0
    revocations_failing: int = 0
    paths: Counter[str] = field(default_factory=Counter)

    def add(self, lease: OwnedLease, now: float) -> None:
        """Count a lease."""
        self.tokens += lease.is_token
        self.secrets += not lease.is_token
        self.issued_last_hour += lease.issue_time > now - HOUR_SECONDS
        self.expiring_next_hour += 0 < lease.expire_time <= now + HOUR_SECONDS
        self.revoking += lease.is_revoking(now)
        self.revocations_failing += bool(lease.revocation_error)
        self.paths[lease.path] += 1
