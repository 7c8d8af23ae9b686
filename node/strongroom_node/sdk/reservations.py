"""Reserve the names of external objects for one lease, in systems that do not record an object's creator.

An intent is the write-ahead record of a secret that is about to be created. If the creation does not complete, the
intent is revoked, and may be revoked again minutes later. Revocation deletes objects by name, so it could delete
another lease's object if a template generates the same name twice. An engine therefore checks that the objects do not
exist, reserves their names together with the intent, and deletes only objects whose names are still reserved for the
lease:

    reservation = Reservation(intent.lease_id, names)
    secret.internal.update(reservation.encode())
    async with Creation(intent, on_begin=partial(reservation.acquire, engine), on_drop=reservation.release):
        ...

    SECRET = SecretType("user", revoke, drop=release_reservation)
"""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Self

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.transaction import Transaction

RESERVATION_PREFIX: Final = "reserved/"


@dataclass(frozen=True, slots=True)
class Reservation:
    """The names of the objects that are created for one lease, each in a canonical spelling."""

    lease_id: str
    names: Sequence[str]

    @classmethod
    def decode(cls, internal: Mapping[str, Any]) -> Self:
        """Read the reservation from a lease's internal data."""
        return cls(internal["reserved_for"], internal["reserved"])

    def encode(self) -> dict[str, Any]:
        """Return the entries for the lease's internal data."""
        return {"reserved_for": self.lease_id, "reserved": list(self.names)}

    def acquire(self, engine: Engine, tx: Transaction) -> None:
        """Reserve all names. Raises BadRequest if another lease has one of them."""
        for name in self.names:
            key = _build_key(name)
            holder = tx.get(key)
            # A forced revocation leaves its reservations behind, so a reservation counts only if its lease exists.
            # An uncommitted reservation always counts, because `has_lease` cannot see its lease yet.
            if holder is not None and (engine.view.get(key) != holder or engine.system.has_lease(holder.decode())):
                raise BadRequest(f"{name} is in use by another lease; add (random 10) or (uuid) to the name template")
            tx.put(key, self.lease_id.encode())

    def holds(self, engine: Engine, name: str) -> bool:
        """Return whether a name is reserved for this lease."""
        return engine.view.get(_build_key(name)) == self.lease_id.encode()

    def release(self, tx: Transaction) -> None:
        """Release the names that are still reserved for this lease."""
        for key in map(_build_key, self.names):
            if tx.get(key) == self.lease_id.encode():
                tx.delete(key)

    async def release_name(self, engine: Engine, name: str) -> None:
        """Release one name, because the external system already has an unrelated object of that name."""
        with engine.view.transaction() as tx:
            Reservation(self.lease_id, (name,)).release(tx)
        await tx.commit()


def release_reservation(tx: Transaction, internal: Mapping[str, Any]) -> None:
    """Release a lease's names when the lease is deleted; for `SecretType.drop`."""
    Reservation.decode(internal).release(tx)


def _build_key(name: str) -> str:
    return f"{RESERVATION_PREFIX}{hashlib.sha256(name.encode()).hexdigest()}"
