"""The certificates and revocations of a PKI mount, converted one at a time."""

from datetime import UTC, datetime
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from strongroom_node.engines.pki.acme.orders import REQUESTER_PREFIX
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX
from strongroom_node.engines.pki.inventory import EXPIRY_INDEX, NAME_INDEX
from strongroom_node.engines.pki.paths.revoke import DEFERRED_REVOCATION_PREFIX
from strongroom_node.engines.pki.records import RevocationRecord, StoredCertificate
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.engines.pki.issuers import ReturnedIssuers
from strongroom_node.handback.go_values import format_time
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.takeover.errors import Obsolete

_PLACEHOLDER_NAME: Final = x509.Name.from_rfc4514_string("CN=placeholder for a revoked certificate")

_CERTIFICATE: Final = Layout(StoredCertificate, custom="certificate role requester", ignored="issuer")
REVOCATION: Final = Layout(RevocationRecord, custom="ca_id time not_after issuer reason")


def format_target_serial(serial: int) -> str:
    """Format a serial number as in the target's storage keys: `0a-1b-…`."""
    return format_serial(serial).replace(":", "-")


def convert_certificates(mount: HandbackMount, issuers: ReturnedIssuers) -> None:
    """Convert the stored certificates and the revocations.

    Revocations are essential: without one of them, the CA would report a revoked certificate as valid.
    """
    has_metadata = False
    for record in mount.scan(CERTIFICATE_PREFIX):
        with mount.item(f"cert/{record.name}", "certificates") as item:
            stored = item.decode(record, _CERTIFICATE)
            serial = format_target_serial(int(record.name, 16))
            item.put(f"certs/{serial}", stored.certificate)
            if stored.requester.startswith(REQUESTER_PREFIX):  # only this account may revoke it
                item.put(f"acme/accounts/{stored.requester.removeprefix(REQUESTER_PREFIX)}/certs/{serial}", {})
            has_metadata |= bool(stored.role or stored.requester)
    if has_metadata:
        mount.report_change("certs", "the role and requester of each certificate are not recorded any more")
    _convert_revocations(mount, issuers)
    _convert_deferred_revocations(mount)
    mount.discard(EXPIRY_INDEX, NAME_INDEX)


def _convert_revocations(mount: HandbackMount, issuers: ReturnedIssuers) -> None:
    # The target skips the revocation of one of its own issuers, unless the issuer itself is marked as revoked.
    skipped = {issuer.stored.certificate for issuer in issuers.by_id.values() if not issuer.stored.revoked_at}
    has_reasons = False
    for record in mount.scan(REVOKED_PREFIX):
        serial = int(record.name, 16)
        with mount.item(f"cert/{format_serial(serial)}", "revocations", is_essential=True) as item:
            revocation = item.decode(record, REVOCATION)
            stored = mount.get(CERTIFICATE_PREFIX + record.name)
            der = _CERTIFICATE.decode(stored.peek()).certificate if stored else b""
            if not der and revocation.not_after < mount.handback.now:
                raise Obsolete
            if not der or der in skipped:
                der = build_placeholder(serial, revocation.not_after)
            issuer_id = issuers.find_id(revocation.ca_id, revocation.issuer)
            item.put(f"revoked/{format_target_serial(serial)}", encode_revocation(der, revocation.time, issuer_id))
            has_reasons |= bool(revocation.reason)
    if has_reasons:
        mount.report_change("certs/revoked", "rebuilt CRLs and OCSP responses give no reason for a revocation")


def _convert_deferred_revocations(mount: HandbackMount) -> None:
    """Revoke the certificates that wait for their deleted issuer. The target finds that issuer at each CRL rebuild."""
    for record in mount.scan(DEFERRED_REVOCATION_PREFIX):
        serial = int(record.name, 16)
        with mount.item(f"cert/{format_serial(serial)}", "revocations", is_essential=True) as item:
            item.claim(record)
            stored = mount.get(CERTIFICATE_PREFIX + record.name)
            if stored is None or mount.get(REVOKED_PREFIX + record.name) is not None:
                raise Obsolete
            revocation = encode_revocation(_CERTIFICATE.decode(stored.peek()).certificate, int(mount.handback.now), "")
            item.put(f"revoked/{format_target_serial(serial)}", revocation)


def encode_revocation(certificate: bytes, revoked_at: int, issuer_id: str) -> dict[str, Any]:
    """Return the target's record of a revocation."""
    return {
        "certificate_bytes": certificate,
        "revocation_time": revoked_at,
        "revocation_time_utc": format_time(revoked_at),
        "issuer_id": issuer_id,
    }


def build_placeholder(serial: int, not_after: int) -> bytes:
    """Build a self-signed certificate for a revocation whose own certificate is not available.

    The target needs a certificate in each revocation, reads only its serial number and expiry, and never serves it.
    """
    key = Ed25519PrivateKey.generate()
    expiry = datetime.fromtimestamp(not_after, UTC)
    builder = x509.CertificateBuilder(_PLACEHOLDER_NAME, _PLACEHOLDER_NAME, key.public_key(), serial, expiry, expiry)
    return builder.sign(key, None).public_bytes(Encoding.DER)
