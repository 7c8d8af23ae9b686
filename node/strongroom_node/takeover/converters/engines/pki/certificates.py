"""The certificates and revocations of a PKI mount, converted one at a time."""

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX, put_pending_entry
from strongroom_node.engines.pki.engine import (
    CERTIFICATE_PREFIX,
    ISSUER_DIRECTORY,
    LoadedIssuer,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.inventory import build_storage_entries, extract_indexed_names, put_certificate
from strongroom_node.engines.pki.paths.revoke import DEFERRED_REVOCATION_PREFIX
from strongroom_node.engines.pki.records import RevocationRecord
from strongroom_node.engines.pki.revocation import record_revocation
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.crl_builder import encode_entry
from strongroom_node.engines.pki.x509.extensions import decode_authority_key_id, decode_subject_key_id
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.engines.pki.x509.signer import to_issued_certificate
from strongroom_node.engines.pki.x509.subjects import DistinguishedName
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.engines.pki.issuers import read_revocation_time
from strongroom_node.takeover.errors import omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_storage.transaction import Transaction


class _IssuerIndex:
    """The issuers of a mount that were converted successfully, by ID and by subject."""

    def __init__(self, mount: SourceMount) -> None:
        directory = load_directory(mount.view, ISSUER_DIRECTORY)
        self.by_id = {issuer_id: load_issuer(mount.view, issuer_id) for issuer_id in directory.names}
        self.default: LoadedIssuer | None = self.by_id.get(directory.default)
        self._by_subject: dict[DistinguishedName, list[tuple[str, bytes | None]]] = {}
        for issuer_id in sorted(self.by_id, key=lambda issuer_id: issuer_id != directory.default):
            certificate = self.by_id[issuer_id].certificate
            key_id = decode_subject_key_id(certificate.extensions)
            self._by_subject.setdefault(certificate.subject, []).append((issuer_id, key_id))

    def find_signer(self, certificate: ParsedCertificate) -> str:
        """Return the ID of the issuer of a stored certificate, or "".

        The signature is checked only if the authority key ID does not identify exactly one CA. Otherwise the key ID is
        enough, because the mount has already signed or verified each stored certificate.
        """
        candidates = self._by_subject.get(certificate.issuer, [])
        authority_key_id = decode_authority_key_id(certificate.extensions)
        matches = [issuer_id for issuer_id, key_id in candidates if authority_key_id and key_id == authority_key_id]
        if len({self.by_id[issuer_id].ca_id for issuer_id in matches}) == 1:
            return matches[0]
        return next(
            (
                candidate_id
                for candidate_id, _ in candidates
                if certificate.is_signed_by(self.by_id[candidate_id].certificate)
            ),
            "",
        )


def convert_certificates(mount: SourceMount) -> None:
    """Convert the stored certificates, and store each revocation with a pending CRL entry.

    Revocations are essential: without one of them, the CA would report a revoked certificate as valid.
    """
    issuers = _IssuerIndex(mount)
    for record in mount.scan("certs/"):
        with mount.item(f"cert/{record.name}", "certificates") as item, omit_on_error("it is not a valid certificate"):
            certificate = ParsedCertificate(item.read(record))
            _put_certificate(item.tx, certificate, issuers.find_signer(certificate))
            mount.allow_reuse(item)
    has_missing_issuers = False
    for record in mount.scan("revoked/"):
        with mount.item(f"cert/{record.name}", "revocations", is_essential=True) as item:
            has_missing_issuers |= not _convert_revocation(item, item.read_json(record), issuers)
    if has_missing_issuers:
        reason = "the issuer of some revoked certificates is missing; import it to list them on its own CRL"
        mount.report_change("certs/revoked", reason)
    for record in mount.scan("config/issuer/", include_processed=True):
        with mount.item(f"issuer/{record.name}", is_essential=True) as item:
            _put_issuer_revocation(item.tx, JSONFields.decode(record.peek()), issuers)


def _put_issuer_revocation(tx: Transaction, fields: JSONFields, issuers: _IssuerIndex) -> None:
    """Add a revoked issuer to its parent's CRL, even if the issuer itself was not converted.

    Vault may have no revocation record for a revoked issuer.
    """
    if revoked_at := read_revocation_time(fields):
        certificate = ParsedCertificate(parse_pem_blocks(fields.text("certificate"))[0].der)
        for parent_id, parent in issuers.by_id.items():
            if parent.certificate.key_info != certificate.key_info and certificate.is_signed_by(parent.certificate):
                _put_revocation(tx, certificate, revoked_at, parent_id, issuers)
                return


def _put_certificate(tx: Transaction, certificate: ParsedCertificate, issuer_id: str) -> None:
    names = extract_indexed_names(certificate)
    put_certificate(tx, build_storage_entries(to_issued_certificate(certificate), issuer_id, names))


def _convert_revocation(item: Item, fields: JSONFields, issuers: _IssuerIndex) -> bool:
    """Convert a revocation, and return whether the mount has its issuer."""
    certificate = ParsedCertificate(fields.data("certificate_bytes"))
    seconds = fields.integer("revocation_time")
    revoked_at = int(fields.time("revocation_time_utc")) or seconds
    issuer_id = fields.text("issuer_id")
    if issuer_id not in issuers.by_id:
        issuer_id = issuers.find_signer(certificate)
    if item.tx.get(CERTIFICATE_PREFIX + format_serial_key(certificate.serial_number)) is None:
        _put_certificate(item.tx, certificate, issuer_id)
    _put_revocation(item.tx, certificate, revoked_at, issuer_id, issuers)
    item.report_write_time(revoked_at)
    return bool(issuer_id)


def _put_revocation(
    tx: Transaction, certificate: ParsedCertificate, revoked_at: int, issuer_id: str, issuers: _IssuerIndex
) -> None:
    """Store a revocation unless it exists. As in Vault, the default issuer's CRL lists it if its issuer is unknown.

    Only one revocation record can be stored per serial number. If another CA has revoked the same number, this
    revocation gets only a CRL entry.
    """
    serial = format_serial_key(certificate.serial_number)
    issuer = issuers.by_id.get(issuer_id)
    not_after = int(certificate.not_valid_after_utc.timestamp())
    if (packed := tx.get(REVOKED_PREFIX + serial)) is not None:
        if issuer is not None and issuer.ca_id != records.decode_revocation(packed).ca_id:
            put_pending_entry(tx, issuer.ca_id, not_after, serial, encode_entry(certificate.serial_number, revoked_at))
        return
    revocation = RevocationRecord(
        ca_id=issuer.ca_id if issuer else "", time=revoked_at, not_after=not_after, issuer=issuer_id
    )
    if issuer is not None and issuer.certificate != certificate:  # a root is not on its own CRL
        record_revocation(tx, certificate.serial_number, revocation)
        return
    tx.put(REVOKED_PREFIX + serial, records.encode(revocation))
    if issuer is None:
        tx.put(DEFERRED_REVOCATION_PREFIX + serial, b"")
        if issuers.default is not None:
            put_pending_entry(
                tx, issuers.default.ca_id, not_after, serial, encode_entry(certificate.serial_number, revoked_at)
            )
