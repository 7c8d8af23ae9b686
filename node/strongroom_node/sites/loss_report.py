"""The loss report: the writes of an old primary that a promoted secondary did not receive. It holds no values."""

from typing import Final

import msgspec
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.shipping.local_keys import SITE_PREFIX
from strongroom_node.core.approvals.records import Participant
from strongroom_node.identity.offboarding import Offboarding
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import VALUE_BYTES_MAX

_CHUNKS_MAX: Final = 7
"""Maximum storage records per report. Together they must fit one 8 MiB transaction; they hold about 100,000 changes."""

_CHUNK_KEYS: Final = [SITE_PREFIX + b"lost/%d" % number for number in range(_CHUNKS_MAX)]


class LostChange(msgspec.Struct, frozen=True, array_like=True):
    """The last lost change of one object."""

    path: str
    is_deleted: bool
    is_api_path: bool = msgspec.field(name="is_named", default=True)
    """Whether `path` is an API path. Otherwise it is a storage key that this site cannot map to an API path."""


class LostCertificateRevocation(msgspec.Struct, frozen=True, array_like=True):
    """The stored revocation of a certificate in a PKI mount, and the certificate in DER, or b"" if it was deleted."""

    mount_uuid: str
    serial: str
    revocation: bytes
    certificate: bytes


class LostIssuerRevocation(msgspec.Struct, frozen=True, array_like=True):
    """The revocation of an issuer in a PKI mount, in Unix seconds. A root CA is on no CRL, so nothing else shows it."""

    mount_uuid: str
    issuer_id: str
    revoked_at: int


class LostCRL(msgspec.Struct, frozen=True, array_like=True):
    """The number of a complete or delta CRL that a CA has published, and that clients may have."""

    mount_uuid: str
    ca_id: str
    number: int


class LostRevocations(msgspec.Struct, array_like=True):
    """What the new primary must revoke in one namespace. Tokens are identified by their salted IDs."""

    tokens: list[str] = []
    tokens_revoked_without_children: list[str] = msgspec.field(default_factory=list, name="orphaning_tokens")
    """Tokens whose children became orphans, as with `revoke-orphan`."""
    expired_tokens: list[str] = []
    """Tokens that were deleted and whose TTL has passed. They may have been renewed at the new primary."""
    lease_ids: list[str] = []
    leases: list[bytes] = []
    """The encoded leases that were issued or changed. Their secrets exist in external systems."""
    accounts: list[str] = []
    """The name of each lease's external account, or "". Earlier versions send none."""
    reservations: list[tuple[str, str]] = []
    """The storage key and lease ID of each engine record that reserves an external object's name for a lost lease.

    An engine needs these records, because it deletes only the external objects that a lease has reserved.
    """
    denials: list[tuple[str, Participant]] = []
    """The wrapping token and the denier of each request that was denied.

    The token is also in `tokens`, so that an older version, which ignores this field, revokes it instead.
    """
    certificates: list[LostCertificateRevocation] = []
    issuers: list[LostIssuerRevocation] = []
    offboardings: list[tuple[str, Offboarding]] = []
    """The ID and the record of each entity that was offboarded. Its batch tokens are in no other list."""
    crls: list[LostCRL] = []


class UnrevokedLease(msgspec.Struct, frozen=True, array_like=True):
    """A lost lease whose mount the new primary does not have. Paths start at the root namespace."""

    lease_id: str
    mount: str
    account: str


class LossReport(msgspec.Struct, frozen=True, kw_only=True):
    """The old primary's lost writes, after log index `last_index`. `is_exact` is true if the lists are complete."""

    id: str = ""
    is_exact: bool = True
    last_index: int = 0
    last_time: float = 0.0
    """The Unix time up to which the promoted secondary had received the old primary's writes.

    If this site was the last primary, it is the time of the promotion."""
    changes: list[LostChange] = []
    revocations: dict[str, LostRevocations] = {}
    snapshot: str = ""
    """The path, on `snapshot_node`, of the snapshot that the old primary saved before its state was replaced."""
    snapshot_node: str = ""
    namespace_paths: dict[str, str] = {}
    """The path of each namespace in `revocations`, which the new primary may not have."""
    unrevoked: list[UnrevokedLease] = []

    def __repr__(self) -> str:
        """Omit the leases, whose internal data may be secret."""
        return f"<LossReport {self.id}>"


def format_change(change: LostChange) -> dict[str, str]:
    """Format a change for a response."""
    return {
        "path": change.path if change.is_api_path else "sys/raw/" + change.path,
        "operation": "deleted" if change.is_deleted else "written",
    }


def read_encoded(barrier: Barrier) -> bytes:
    """Return the stored report, or b"" if there is none."""
    return b"".join(barrier.read(key) or b"" for key in _CHUNK_KEYS)


def decode(encoded: bytes) -> LossReport:
    """Decode a report. Raises BadRequest."""
    try:
        return msgpack.decode(encoded, type=LossReport) if encoded else LossReport()
    except msgspec.DecodeError:
        raise BadRequest("the loss report is malformed") from None


def read(barrier: Barrier) -> LossReport:
    """Return the stored report, or an empty one."""
    return decode(read_encoded(barrier))


def build_records(report: LossReport | None) -> dict[bytes, bytes | None]:
    """Return the records that replace the stored report. An oversized report is truncated and marked inexact."""
    encoded = b"" if report is None else msgpack.encode(report)
    while report is not None and len(encoded) > _CHUNKS_MAX * VALUE_BYTES_MAX:
        report = _halve_report(report)
        encoded = msgpack.encode(report)
    return {
        key: encoded[number * VALUE_BYTES_MAX : (number + 1) * VALUE_BYTES_MAX] or None
        for number, key in enumerate(_CHUNK_KEYS)
    }


def _halve_report(report: LossReport) -> LossReport:
    """Drop half of the changes or, once there are none, of the unrevoked leases, and then of the revocations."""
    if report.changes:
        return replace(report, is_exact=False, changes=report.changes[: len(report.changes) // 2])
    if report.unrevoked:
        return replace(report, is_exact=False, unrevoked=report.unrevoked[: len(report.unrevoked) // 2])
    revocations = {
        namespace_id: LostRevocations(*(items[: len(items) // 2] for items in msgspec.structs.astuple(revocations)))
        for namespace_id, revocations in report.revocations.items()
        if any(msgspec.structs.astuple(revocations))
    }
    paths = {key: path for key, path in report.namespace_paths.items() if key in revocations}
    return replace(report, is_exact=False, revocations=revocations, namespace_paths=paths)
