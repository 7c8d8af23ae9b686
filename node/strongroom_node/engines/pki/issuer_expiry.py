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
    role: str = ""
    role_ttl_seconds: float = 0.0
    is_blocked: bool = False
    """Whether a role uses it, although it is revoked or its `usage` forbids issuing."""


async def list_issuers_in_use(view: StorageView, default_ttl: float, max_ttl: float) -> list[IssuerExpiry]:
    """Return the default issuer and those that roles name, if they have a key, and their parents that expire earlier.

    The records bypass the cache.
    """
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
    issuers: dict[str, IssuerExpiry] = {}
    parent_deadlines: dict[str, int] = {}
    for issuer_id, (ttl, name) in longest_roles.items():
        issuer = _load_issuer(view, issuer_id)
        if issuer is None or not issuer.stored.key:
            continue
        expiry = _describe_expiry(issuer, directory.names[issuer_id] or issuer_id)
        if issuer.stored.leaf_not_after_behavior != "permit":
            expiry = expiry._replace(role=name, role_ttl_seconds=ttl)
        issuers[issuer_id] = expiry._replace(is_blocked=bool(name) and ISSUING_CERTIFICATES not in issuer.stored.usage)
        for parent_id in issuer.stored.chain[1:]:
            parent_deadlines[parent_id] = max(parent_deadlines.get(parent_id, 0), issuer.not_after)
    for parent_id, deadline in parent_deadlines.items():
        parent = _load_issuer(view, parent_id)
        if parent is not None and parent.not_after < deadline:
            issuers.setdefault(parent_id, _describe_expiry(parent, directory.names.get(parent_id) or parent_id))
    return list(issuers.values())


def _load_issuer(view: StorageView, issuer_id: str) -> LoadedIssuer | None:
    packed = view.get(ISSUER_PREFIX + issuer_id) if issuer_id else None
    return None if packed is None else LoadedIssuer(packed)


def _describe_expiry(issuer: LoadedIssuer, name: str) -> IssuerExpiry:
    return IssuerExpiry(name, int(issuer.certificate.not_valid_before_utc.timestamp()), issuer.not_after)
