"""The leases of secrets. No token returns, so one orphan token in each namespace owns them all.

That token has no policy, and its ID is never shown. Without it, the target's tidy would revoke every lease.
"""

import hashlib
import hmac
from typing import Any, Final

from strongroom_node.handback.context import HandbackMount, HandbackNamespace
from strongroom_node.handback.go_values import format_time, to_nanoseconds
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.lease_index.keys import LEASE_ID_PREFIX
from strongroom_node.lease_index.lease import Lease, PendingCreation
from strongroom_node.takeover.converters.tokens.entries import LEASE_PREFIX
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_node.tokens.keys import TOKEN_ID_PREFIX
from strongroom_node.tokens.record import decode_entry
from strongroom_storage.crypto.entropy import random_base62, random_uuid

_TOKEN_PATH: Final = "auth/token/create-orphan"
_TOKEN_CHARACTERS: Final = 24
_TOKEN_TTL_SECONDS: Final = 20 * 365 * 86400
"""The owner must outlive every lease, including those of certificates."""
_SERVICE_TOKEN_TYPE: Final = 1

_LEASE: Final = Layout(
    Lease,
    copied="id=lease_id path",
    times="issue_time last_renewal=last_renewal_time",
    custom="token kind mount mount_accessor internal expire_time expiry_limit ttl max_ttl renewable due intent",
    ignored="attempts error is_irrevocable system is_revocation_postponed batch_token_origin hold_start guest_entity "
    "detached_from detached_token_keys",
)
Layout(PendingCreation, ignored="wait_seconds second_revocation_seconds is_revocation_started")


class _OwnerToken:
    """The orphan token of one namespace, with the salt of that namespace's token store."""

    def __init__(self, namespace: HandbackNamespace) -> None:
        self._namespace = namespace
        self._salt = random_uuid().encode()
        self.id = f"s.{random_base62(_TOKEN_CHARACTERS)}{namespace.namespace.suffix}"

    def hash_id(self, identifier: str) -> str:
        """Return the salted form of a token, accessor or lease ID, which the target uses in storage keys."""
        if self._namespace.namespace.is_root and "." not in identifier:
            return hashlib.sha1(self._salt + identifier.encode(), usedforsecurity=False).hexdigest()
        return "h" + hmac.new(self._salt, identifier.encode(), "sha256").hexdigest()

    def write(self) -> None:
        """Store the salt, the token, its accessor and its own lease."""
        namespace = self._namespace
        now = namespace.handback.now
        accessor = random_base62(_TOKEN_CHARACTERS) + namespace.namespace.suffix
        identity = {"accessor": accessor, "display_name": "handback-leases", "policies": []}
        ttl = to_nanoseconds(_TOKEN_TTL_SECONDS)
        location = {"namespace_id": namespace.namespace.id}
        token = {"id": self.id, "type": _SERVICE_TOKEN_TYPE, "path": _TOKEN_PATH, "creation_time": int(now), "ttl": ttl}
        cubbyhole = {"cubbyhole_id": random_base62(_TOKEN_CHARACTERS)}
        namespace.put("sys/token/salt", self._salt)
        namespace.put(f"sys/token/id/{self.hash_id(self.id)}", token | identity | location | cubbyhole)
        accessor_entry = {"token_id": self.id, "accessor_id": accessor}
        namespace.put(f"sys/token/accessor/{self.hash_id(accessor)}", accessor_entry | location)
        lease_id = f"{_TOKEN_PATH}/{self.hash_id(self.id)}{namespace.namespace.suffix}"
        lease = {
            **self.describe_ownership(),
            "lease_id": lease_id,
            "path": _TOKEN_PATH,
            "auth": identity | {"client_token": self.id, "lease": ttl, "orphan": True},
            "issue_time": format_time(now),
            "expire_time": format_time(now + _TOKEN_TTL_SECONDS),
        }
        namespace.put(LEASE_PREFIX + lease_id, lease)

    def describe_ownership(self) -> dict[str, Any]:
        """Return the fields of a lease that this token owns."""
        return {"client_token": self.id, "token_type": _SERVICE_TOKEN_TYPE, "version": 1}


def convert_leases(namespace: HandbackNamespace) -> None:
    """Convert the leases of secrets, and the intents, which the target revokes as expired leases."""
    owner = _OwnerToken(namespace)
    has_leases = False
    for record in namespace.scan(LEASE_ID_PREFIX):
        with namespace.item("sys/leases/lookup/", "leases") as item:
            lease = item.decode(record, _LEASE)
            if lease.is_token:
                raise Obsolete
            mount = namespace.mounts_by_accessor.get(lease.mount_accessor)
            if not lease.mount_accessor:
                mount = namespace.mounts.get(lease.mount)
            item.path += lease.mount if mount is None else mount.entry.path
            if mount is None or mount.omission:
                raise Omitted("their mount does not return, so nothing will revoke these leases")
            _convert_lease(mount, item, lease, owner)
        has_leases |= item.is_converted
    if has_leases:
        owner.write()
        namespace.report_change(
            "sys/leases/", "the token handback-leases owns all leases; each expires with its old token unless renewed"
        )


def _convert_lease(mount: HandbackMount, item: HandbackItem, lease: Lease, owner: _OwnerToken) -> None:
    secret = mount.converter.convert_lease(mount, item, lease)
    expire_time = _compute_expiry(mount.namespace, lease)
    fields = {
        "expire_time": format_time(expire_time),
        "data": secret.data,
        "secret": {
            "lease": to_nanoseconds(lease.ttl),
            "max_ttl": to_nanoseconds(lease.max_ttl),
            # The target cannot cap a renewal at the expiry of a batch token that it does not know.
            "renewable": lease.renewable and not lease.expiry_limit and lease.intent is None,
            "internal_data": {**secret.internal, "secret_type": secret.secret_type},
        },
    }
    item.put(LEASE_PREFIX + lease.id, _LEASE.encode(lease) | owner.describe_ownership() | fields)
    item.put(f"sys/expire/token/{owner.hash_id(owner.id)}/{owner.hash_id(lease.id)}", lease.id.encode())
    if 0 < expire_time <= mount.handback.now:
        mount.report.expired_leases[mount.path] += 1


def _compute_expiry(namespace: HandbackNamespace, lease: Lease) -> float:
    """Return when Strongroom would revoke a lease if neither it nor its token were renewed; 0 for never."""
    if lease.intent is not None:
        return namespace.handback.now
    times = [lease.expire_time, lease.due]
    # In a namespace, a token of an ancestor has only a shadow, without an expiry or a parent.
    views = [other.view for other in (namespace, *namespace.list_ancestors())]
    token_key = lease.token
    seen = set()
    while token_key and token_key not in seen:
        seen.add(token_key)
        tokens = [decode_entry(stored) for view in views if (stored := view.get(TOKEN_ID_PREFIX + token_key))]
        times += (time for token in tokens for time in (token.expire_time, token.due))
        token_key = next((token.parent for token in tokens if token.parent), "")
    return min(filter(None, times), default=0.0)
