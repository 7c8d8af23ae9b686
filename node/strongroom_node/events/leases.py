"""The events of revoked and expired leases. Vault Secrets Operator reads their `operation` and `path`."""

from collections.abc import Callable, Sequence
from typing import Final

from strongroom_node.events.log import EventLog
from strongroom_node.lease_index.lease import Lease
from strongroom_node.sdk.namespace import Namespace
from strongroom_storage.transaction import Transaction

_TTL_ROUNDING_SECONDS: Final = 1.0


class LeaseEventSender:
    """Appends the lease events of one namespace. `now` returns Unix seconds."""

    def __init__(self, log: EventLog, namespace: Namespace, now: Callable[[], float]) -> None:
        self._log = log
        self._namespace = namespace
        self._now = now

    def __call__(self, tx: Transaction, leases: Sequence[Lease]) -> None:
        """Add an event for each lease that a transaction deletes. An intent has none, because no client received it."""
        if not self._log.may_be_recording:
            return
        now = self._now()
        for lease in leases:
            if lease.intent is None:
                event_type, operation = ("expired", "expire") if _has_expired(lease, now) else ("revoked", "revoke")
                metadata = {"path": lease.path, "lease_id": lease.id, "operation": operation, "modified": "true"}
                self._log.append(tx, self._namespace, f"lease/{event_type}", metadata)


def _has_expired(lease: Lease, now: float) -> bool:
    """Return whether a lease lasted for its TTL. A scheduled revocation changes `expire_time`, but not `ttl`."""
    granted_expiry = (lease.last_renewal or lease.issue_time) + lease.ttl
    return granted_expiry - _TTL_ROUNDING_SECONDS <= lease.expire_time <= now
