"""Revoke an issuer when its parent CA, in any PKI mount of the namespace, revokes its certificate.

The issuer's own record is changed, so issuing reads no other mount, and the revocation outlasts the parent's mount.
"""

from collections.abc import Iterable

import msgspec
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX
from strongroom_node.engines.pki.engine import (
    ISSUER_DIRECTORY,
    ISSUER_PREFIX,
    ISSUING_CERTIFICATES,
    LoadedIssuer,
    PKIEngine,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.issuer_store import put_issuer
from strongroom_node.engines.pki.records import Issuer
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.der import DERInvalid
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.sdk.crypto.x509 import RSA_EXPONENT_BITS_MAX
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


def mark_issuer_revoked(issuer: Issuer, revoked_at: int) -> Issuer:
    """Return an issuer's record as revoked, so that it can no longer issue."""
    usage = tuple(allowed_usage for allowed_usage in issuer.usage if allowed_usage != ISSUING_CERTIFICATES)
    return msgspec.structs.replace(issuer, revoked_at=revoked_at, usage=usage)


def propagate_revocation(engine: PKIEngine, tx: Transaction, certificate: ParsedCertificate) -> None:
    """Revoke the issuers in all mounts that have a certificate which this mount has revoked. Idempotent."""
    if not certificate.is_ca or not (revoked_at := _find_revocation_time(tx, certificate)):
        return
    for mount_tx in _list_mount_transactions(engine, tx):
        for issuer_id in load_directory(mount_tx, ISSUER_DIRECTORY).names:
            issuer = records.decode_issuer(mount_tx.get(ISSUER_PREFIX + issuer_id) or b"")  # not parsed or cached
            if issuer.certificate == certificate.der and not issuer.revoked_at:
                put_issuer(mount_tx, issuer_id, mark_issuer_revoked(issuer, revoked_at))


def adopt_revocations(engine: PKIEngine, tx: Transaction, issuer_ids: Iterable[str]) -> list[str]:
    """Revoke the imported issuers whose certificate a mount has already revoked. Return a warning for each."""
    mount_transactions = _list_mount_transactions(engine, tx)
    warnings = []
    for issuer_id in issuer_ids:
        issuer = load_issuer(tx, issuer_id)
        times = (_find_revocation_time(mount_tx, issuer.certificate) for mount_tx in mount_transactions)
        if revoked_at := max(times, default=0):
            put_issuer(tx, issuer_id, mark_issuer_revoked(issuer.stored, issuer.stored.revoked_at or revoked_at))
            warnings.append(f"The certificate of issuer {issuer_id} was revoked by its CA, so it cannot issue.")
    return warnings


def is_certificate_revoked(view: StorageView, der: bytes) -> bool:
    """Return whether the mount with this storage has revoked a certificate as its CA."""
    try:
        return bool(_find_revocation_time(view, ParsedCertificate(der)))
    except DERInvalid:  # a mount revokes only what it can parse
        return False


def _list_mount_transactions(engine: PKIEngine, tx: Transaction) -> list[Transaction]:
    return [tx.for_view(view) for view in engine.system._list_views_of_type()]  # noqa: SLF001 -- not for plugins


def _find_revocation_time(store: StorageView | Transaction, certificate: ParsedCertificate) -> int:
    """Return when a mount revoked a certificate as its CA, or 0."""
    packed = store.get(REVOKED_PREFIX + format_serial_key(certificate.serial_number))
    if packed is None:
        return 0
    revocation = records.decode_revocation(packed)
    issuers = (load_issuer(store, issuer_id) for issuer_id in load_directory(store, ISSUER_DIRECTORY).names)
    is_revoked = any(issuer.ca_id == revocation.ca_id and _is_parent(issuer, certificate) for issuer in issuers)
    return revocation.time if is_revoked else 0


def _is_parent(issuer: LoadedIssuer, certificate: ParsedCertificate) -> bool:
    """Return whether an issuer has the key that signed a certificate. Otherwise any mount could stop another's CA.

    A CA's certificate is public, and an RSA key with a large exponent can be constructed to fit a given signature.
    """
    key = issuer.certificate.public_key()
    if isinstance(key, RSAPublicKey) and key.public_numbers().e.bit_length() > RSA_EXPONENT_BITS_MAX:
        return False
    return bool(issuer.stored.key) and certificate.is_signed_by(issuer.certificate)
