"""When the issuers that a mount uses expire, for `sys/problems`."""

from typing import NamedTuple

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.engine import (
    ISSUER_DIRECTORY,
    ISSUER_PREFIX,
    ISSUING_CERTIFICATES,
    ROLES,
    LoadedIssuer,
)
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.view import StorageView


class IssuerExpiry(NamedTuple):
    """An issuer's validity in Unix seconds, and the role that needs the longest remaining validity, if any."""

    name: str
    not_before: int
    not_after: int
    role: str
    role_ttl_seconds: float
    is_blocked: bool
    """Whether a role uses it, although it is revoked or its `usage` forbids issuing."""


async def list_issuers_in_use(view: StorageView, default_ttl: float, max_ttl: float) -> list[IssuerExpiry]:
    """Return the default issuer and those that roles name, if they have a key. The records bypass the cache."""
    packed = view.get(ISSUER_DIRECTORY)
    if packed is None:
        return []
    directory = records.decode_directory(packed)
    longest_roles = {directory.default: (0.0, "")}
    async for name in iter_time_sliced(ROLES.names(view)):
        role = ROLES.decode(packed) if (packed := view.get(ROLES.prefix + name)) is not None else None
        if role is not None and (issuer_id := directory.find(role.issuer_ref or "default")):
            ttl = min(role.ttl or default_ttl, role.max_ttl or max_ttl)
            longest_roles[issuer_id] = max(longest_roles.get(issuer_id, (0.0, "")), (ttl, name))
    issuers = []
    for issuer_id, (ttl, name) in longest_roles.items():
        packed = view.get(ISSUER_PREFIX + issuer_id) if issuer_id else None
        if packed is None or not (issuer := LoadedIssuer(packed)).stored.key:
            continue
        limited_role = ("", 0.0) if issuer.stored.leaf_not_after_behavior == "permit" else (name, ttl)
        is_blocked = bool(name) and ISSUING_CERTIFICATES not in issuer.stored.usage
        not_before = int(issuer.certificate.not_valid_before_utc.timestamp())
        issuers.append(
            IssuerExpiry(
                directory.names[issuer_id] or issuer_id, not_before, issuer.not_after, *limited_role, is_blocked
            )
        )
    return issuers
