"""The cluster's own CA, stored behind the barrier. Every unsealed node issues its own certificate.

The CA is rotated yearly and on every rekey, without disconnecting any node. The new CA starts signing once every member
has reported that it trusts it. The old CA is retired once every member has reported that it presents a certificate from
the new one. A member that is down blocks both steps until it returns or is removed.
"""

from collections.abc import Callable, Collection, Sequence
from hashlib import sha256
from typing import Final

import structlog
from msgspec import Struct, field, msgpack
from msgspec.structs import replace

from strongroom_cluster.tls.certificates import ClusterCA, generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_node.ha.node_records import NodeRecord
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.secret import SecretBytes

_log = structlog.get_logger("core.ha")

ROTATION_INTERVAL_SECONDS: Final = 365 * 86_400.0
_FUTURE_SECONDS_MAX: Final = 86_400.0
"""A CA that is dated further ahead was generated under a wrong clock, and its rotation would be late."""

_PREFIX: Final = "core/raft/"
_PATH: Final = "authorities"


class StoredCA(Struct, frozen=True):
    """A stored CA. `created_at` is in Unix seconds. It starts signing once every member trusts it."""

    certificate: bytes
    key: bytes
    created_at: float = field(name="made")
    is_signing: bool = field(name="signs", default=False)

    @property
    def fingerprint(self) -> str:
        """Return the fingerprint by which members refer to this CA."""
        return sha256(self.certificate).hexdigest()[:32]

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<StoredCA {self.created_at:.0f}>"


def find_signing_ca(cas: Sequence[StoredCA]) -> StoredCA:
    """Return the CA that currently issues certificates. `cas` is ordered oldest first."""
    return next((stored_ca for stored_ca in reversed(cas) if stored_ca.is_signing), cas[0])


def is_rotation_due(cas: Sequence[StoredCA], now: float) -> bool:
    """Return whether a new CA should be generated, because the latest is too old or is dated in the future."""
    return not cas or not -_FUTURE_SECONDS_MAX < now - cas[-1].created_at < ROTATION_INTERVAL_SECONDS


def append_ca(cas: Sequence[StoredCA], added: StoredCA) -> tuple[StoredCA, ...]:
    """Return the CAs with `added` appended, dropping those from which no member can have a certificate.

    A member may present a certificate from the oldest CA or the signing CA.
    """
    if not cas:
        return (replace(added, is_signing=True),)
    in_use = (cas[0], find_signing_ca(cas))
    return (*(stored_ca for stored_ca in cas if stored_ca in in_use), added)


def advance_rotation(cas: tuple[StoredCA, ...], members: Collection[NodeRecord]) -> tuple[StoredCA, ...]:
    """Return the CAs after the next rotation step, or unchanged unless all `members` have reported being ready."""
    latest, signing_ca = cas[-1], find_signing_ca(cas)
    if signing_ca is not cas[0] and all(member.issuing_ca == signing_ca.fingerprint for member in members):
        return cas[cas.index(signing_ca) :]
    if not latest.is_signing and all(member.trusted_ca == latest.fingerprint for member in members):
        return (*cas[:-1], replace(latest, is_signing=True))
    return cas


class ClusterCAStore:
    """Stores and rotates the cluster's CAs. `now` returns Unix seconds, and starts no rotation unless it is trusted."""

    def __init__(
        self, barrier: Barrier, now: Callable[[], float], is_time_trusted: Callable[[], bool] = lambda: True
    ) -> None:
        self._view = barrier.view(_PREFIX)
        self._now = now
        self._is_time_trusted = is_time_trusted

    @property
    def index(self) -> int:
        """Return the log index of the last change to the CAs, or 0 if there are none. Raises BarrierSealed."""
        return self._view.get_modify_index(_PATH)

    @property
    def all(self) -> tuple[StoredCA, ...]:
        """Return all trusted CAs, oldest first. Raises BarrierSealed."""
        return self._view.get_cached(_PATH, _decode_cas) or ()

    def issue_credentials(self, node_id: str) -> NodeCredentials | None:
        """Issue a node certificate together with the CAs to trust. Return None if the cluster has no CA yet."""
        cas = self.all
        if not cas:
            return None
        signing_ca = find_signing_ca(cas)
        other_certificates = b"".join(stored_ca.certificate for stored_ca in cas if stored_ca is not signing_ca)
        ca = ClusterCA(signing_ca.certificate, SecretBytes(signing_ca.key))
        return issue_node_certificate(ca, node_id, other_ca=other_certificates)

    def add_ca_fingerprints(self, record: NodeRecord) -> NodeRecord:
        """Add to a node's record the latest CA that it trusts and the CA that issued its certificate."""
        cas = self.all
        if not cas:
            return record
        return replace(record, trusted_ca=cas[-1].fingerprint, issuing_ca=find_signing_ca(cas).fingerprint)

    def build_rotated_record(self) -> dict[str, bytes]:
        """Return the storage record with a new CA added, to be written together with a new root key."""
        return {_PREFIX + _PATH: msgpack.encode(append_ca(self.all, self._generate_ca()))}

    async def start_rotation(self) -> None:
        """Start a CA rotation now. Call on the active node."""
        added = self._generate_ca()
        with self._view.transaction() as tx:
            stored = tx.get_cached(_PATH, _decode_cas) or ()
            tx.put(_PATH, msgpack.encode(append_ca(stored, added)))
        await tx.commit()
        _log.info("cluster CA created", trusted=len(self.all))

    async def maintain(self, members: Collection[NodeRecord]) -> None:
        """Generate the first CA, or a new one when it is due, and advance the rotation. Call on the active node.

        `members` holds the record that each member has reported.
        """
        if not self.all or (self._is_time_trusted() and is_rotation_due(self.all, self._now())):
            await self.start_rotation()
        cas = self.all
        if len(cas) < 2 or advance_rotation(cas, members) == cas:
            return
        with self._view.transaction() as tx:
            stored = tx.get_cached(_PATH, _decode_cas) or ()
            rotated_cas = advance_rotation(stored, members) if stored else stored
            tx.put(_PATH, msgpack.encode(rotated_cas))
        await tx.commit()
        if len(rotated_cas) < len(stored):
            _log.info("old cluster CA retired and no longer trusted", trusted=len(rotated_cas))

    def _generate_ca(self) -> StoredCA:
        ca = generate_ca()
        return StoredCA(ca.certificate, ca.key.reveal(), self._now())


def _decode_cas(packed: bytes) -> tuple[StoredCA, ...]:
    return msgpack.decode(packed, type=tuple[StoredCA, ...])
