"""The cluster's own CA, stored behind the barrier. Every unsealed node issues its own certificate.

The CA is rotated yearly and on every rekey, without disconnecting any node. The new CA starts signing once every member
has reported that it trusts it. The old CA is retired once every member has reported that it presents a certificate from
the new one. A member that is down blocks both steps until it returns or is removed.
"""

from collections.abc import Callable, Collection, Sequence
from hashlib import sha256
from typing import Final

import structlog
from msgspec import Struct, msgpack
from msgspec.structs import replace

from strongroom_cluster.tls.certificates import ClusterCA, generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_node.ha.roster import NodeRecord
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.secret import SecretBytes

_log = structlog.get_logger("core.ha")

ROTATION_INTERVAL_SECONDS: Final = 365 * 86_400.0
TRUST_DELAY_SECONDS: Final = 86_400.0
"""Members of the first release do not report trust. They are assumed to trust a new CA after this generous delay."""

_VIEW: Final = "core/raft/"
_PATH: Final = "authorities"


class StoredCA(Struct, frozen=True):
    """A stored CA. `made` is its creation time in Unix seconds. It `signs` once every member trusts it."""

    certificate: bytes
    key: bytes
    made: float
    signs: bool = False

    @property
    def name(self) -> str:
        """Return the fingerprint by which members refer to this CA."""
        return sha256(self.certificate).hexdigest()[:32]

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<StoredAuthority {self.made:.0f}>"


def find_signing_ca(authorities: Sequence[StoredCA]) -> StoredCA:
    """Return the CA that currently issues certificates. `authorities` is ordered oldest first."""
    return next((each for each in reversed(authorities) if each.signs), authorities[0])


def is_rotation_due(authorities: Sequence[StoredCA], now: float) -> bool:
    """Return whether a new CA should be generated."""
    return not authorities or now - authorities[-1].made >= ROTATION_INTERVAL_SECONDS


def append_ca(authorities: Sequence[StoredCA], added: StoredCA, now: float) -> tuple[StoredCA, ...]:
    """Return the CAs with `added` appended, dropping those from which no member can have a certificate.

    A member may present a certificate from the oldest CA or the signing CA. A member of the first release may present
    one from the latest CA that is older than `TRUST_DELAY_SECONDS`.
    """
    if not authorities:
        return (replace(added, signs=True),)
    settled = [each for each in authorities if now - each.made >= TRUST_DELAY_SECONDS][-1:]
    shown = (authorities[0], find_signing_ca(authorities), *settled)
    return (*(each for each in authorities if each in shown), added)


def advance_rotation(
    authorities: tuple[StoredCA, ...], members: Collection[NodeRecord], now: float
) -> tuple[StoredCA, ...]:
    """Return the CAs after the next rotation step, or unchanged unless all `members` have reported being ready."""
    latest, signing = authorities[-1], find_signing_ca(authorities)
    if signing is not authorities[0] and all(each.shows == signing.name for each in members):
        return authorities[authorities.index(signing) :]
    is_settled = now - latest.made >= TRUST_DELAY_SECONDS
    if not latest.signs and all(each.trusts == latest.name or (is_settled and not each.trusts) for each in members):
        return (*authorities[:-1], replace(latest, signs=True))
    return authorities


class ClusterCAStore:
    """Stores and rotates the cluster's CAs. `now` returns Unix seconds."""

    def __init__(self, barrier: Barrier, now: Callable[[], float]) -> None:
        self._view = barrier.view(_VIEW)
        self._now = now

    @property
    def index(self) -> int:
        """Return the log index of the last change to the CAs, or 0 if there are none. Raises BarrierSealed."""
        return self._view.index_of(_PATH)

    @property
    def all(self) -> tuple[StoredCA, ...]:
        """Return all trusted CAs, oldest first. Raises BarrierSealed."""
        return self._view.get_checked(_PATH, _decode_authorities) or ()

    def issue_credentials(self, node_id: str) -> NodeCredentials | None:
        """Issue a node certificate together with the CAs to trust. Return None if the cluster has no CA yet."""
        authorities = self.all
        if not authorities:
            return None
        chosen = find_signing_ca(authorities)
        others = b"".join(each.certificate for each in authorities if each is not chosen)
        ca = ClusterCA(chosen.certificate, SecretBytes(chosen.key))
        return issue_node_certificate(ca, node_id, self._now(), other_ca=others)

    def add_trust_report(self, record: NodeRecord) -> NodeRecord:
        """Add to a node's record the latest CA that it trusts and the CA that issued its certificate."""
        authorities = self.all
        if not authorities:
            return record
        return replace(record, trusts=authorities[-1].name, shows=find_signing_ca(authorities).name)

    def build_rotated_record(self) -> dict[str, bytes]:
        """Return the storage record with a new CA added, to be written together with a new root key."""
        return {_VIEW + _PATH: msgpack.encode(append_ca(self.all, self._generate_ca(), self._now()))}

    async def replace(self) -> None:
        """Start a CA rotation now. Call on the active node."""
        added = self._generate_ca()
        with self._view.transaction() as tx:
            stored = tx.get_checked(_PATH, _decode_authorities) or ()
            tx.put(_PATH, msgpack.encode(append_ca(stored, added, self._now())))
        await tx.commit()
        _log.info("cluster CA created", trusted=len(self.all))

    async def maintain(self, members: Collection[NodeRecord]) -> None:
        """Generate the first CA, or a new one when it is due, and advance the rotation. Call on the active node.

        `members` holds the record that each member has reported.
        """
        if is_rotation_due(self.all, self._now()):
            await self.replace()
        authorities = self.all
        if len(authorities) < 2 or advance_rotation(authorities, members, self._now()) == authorities:
            return
        with self._view.transaction() as tx:
            stored = tx.get_checked(_PATH, _decode_authorities) or ()
            after = advance_rotation(stored, members, self._now()) if stored else stored
            tx.put(_PATH, msgpack.encode(after))
        await tx.commit()
        if len(after) < len(stored):
            _log.info("old cluster CA retired and no longer trusted", trusted=len(after))

    def _generate_ca(self) -> StoredCA:
        ca = generate_ca(self._now())
        return StoredCA(ca.certificate, ca.key.reveal(), self._now())


def _decode_authorities(packed: bytes) -> tuple[StoredCA, ...]:
    return msgpack.decode(packed, type=tuple[StoredCA, ...])
