"""Revoke a certificate and publish the revocation in its CA's CRL. Used by the API, leases and ACME."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.crl_publisher import (
    CRL_PREFIX,
    REVOKED_PREFIX,
    build_pending_key,
    catch_external_key_error,
    find_revocation_signer,
    publish_crl,
    publish_if_pending,
    put_pending_entry,
)
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX, ISSUER_PREFIX, PKIEngine
from strongroom_node.engines.pki.inventory import build_storage_entries, extract_indexed_names, put_certificate
from strongroom_node.engines.pki.issuer_store import NO_CRL_SIGN_WARNING, has_crl_sign, put_issuer
from strongroom_node.engines.pki.parent_revocation import mark_issuer_revoked, propagate_revocation
from strongroom_node.engines.pki.records import RevocationRecord
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.crl_builder import encode_entry
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.engines.pki.x509.signer import to_issued_certificate
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable, RequestError
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

_ALREADY_EXPIRED: Final = (
    "certificate with serial {} already expired; refusing to add to CRL. Enable 'AllowExpiredCertRevocation' to allow "
    "revoking expired certificates."
)
SERIAL_CONFLICT: Final = (
    "a certificate from another CA with the same serial number is already revoked, and a mount "
    "stores one revocation per serial number: this certificate was not revoked; import its issuer into a "
    "separate mount"
)
_NO_CRL_SIGNER_WARNING: Final = (
    "The certificate is revoked and OCSP reports it as revoked, but no issuer of its CA can sign a CRL."
)


class IssuerMissing(BadRequest):
    """No issuer of the mount signed the certificate."""


def find_stored_certificate(engine: PKIEngine, serial: int) -> tuple[ParsedCertificate, str] | None:
    """Return the stored certificate with this serial number and the ID of its issuer, or None."""
    packed = engine.view.get(CERTIFICATE_PREFIX + format_serial_key(serial))
    if packed is None:
        return None
    stored = records.decode_certificate(packed)
    certificate = ParsedCertificate(stored.certificate)
    return certificate, stored.issuer


async def find_signing_issuer(engine: PKIEngine, certificate: ParsedCertificate) -> str:
    """Return the id of the issuer that signed a certificate. Raises IssuerMissing if the mount has none."""
    issuers = {issuer_id: engine.get_issuer(issuer_id).certificate for issuer_id in engine.get_issuer_directory().names}
    # Runs in a thread: if all issuers have the same subject, the signature is verified against each of them.
    signers = (issuer_id for issuer_id, issuer in issuers.items() if certificate.is_signed_by(issuer))
    if issuer_id := await engine.system.run_blocking(next, signers, ""):
        return str(issuer_id)
    raise IssuerMissing(
        "unable to verify signature on presented cert from any present issuer in this mount; certificates from "
        "previous CAs will need to have their issuing CA and key re-imported if revocation is necessary"
    )


async def revoke_certificate(
    engine: PKIEngine, certificate: ParsedCertificate, issuer_id: str, reason: int = 0, *, waits_for_crl: bool = True
) -> Response | None:
    """Revoke a certificate and, unless `auto_rebuild` is set, wait for a CRL that lists it. Idempotent."""
    serial, config, now = format_serial_key(certificate.serial_number), engine.get_crl_config(), engine.now()
    not_after = int(certificate.not_valid_after_utc.timestamp())
    # If the certificate's issuer was deleted, use another issuer of the same CA (same subject and key).
    signer_id = (
        issuer_id
        if issuer_id in engine.get_issuer_directory().names
        else await find_signing_issuer(engine, certificate)
    )
    signer = engine.get_issuer(signer_id)
    if certificate in {engine.get_issuer(other_id).certificate for other_id in engine.get_issuer_directory().names}:
        raise BadRequest(
            f"adding issuer (id: {issuer_id}) to its own CRL is not allowed; use issuer/{{issuer_ref}}/revoke"
        )
    with engine.view.transaction() as tx:
        revocation = tx.get_cached(REVOKED_PREFIX + serial, records.decode_revocation)
        if revocation is None:
            if not_after < now and not config.allow_expired_cert_revocation and not engine.is_time_disputed:
                return Response(warnings=[_ALREADY_EXPIRED.format(format_serial(certificate.serial_number))])
            revocation = RevocationRecord(
                ca_id=signer.ca_id, time=now, not_after=not_after, issuer=issuer_id, reason=reason
            )
            record_revocation(tx, certificate.serial_number, revocation)
            if tx.get(CERTIFICATE_PREFIX + serial) is None:
                put_certificate(
                    tx,
                    build_storage_entries(
                        to_issued_certificate(certificate), issuer_id, extract_indexed_names(certificate)
                    ),
                )
        elif not revocation.ca_id and find_stored_certificate(engine, certificate.serial_number) == (
            certificate,
            "",
        ):
            revocation = msgspec.structs.replace(revocation, ca_id=signer.ca_id, issuer=signer_id)
            record_revocation(tx, certificate.serial_number, revocation)
        elif revocation.ca_id != signer.ca_id:
            raise BadRequest(SERIAL_CONFLICT)
        propagate_revocation(engine, tx, certificate)
    await tx.commit()
    response = Response(data={**describe_revocation(revocation), "state": "revoked"})
    if waits_for_crl:
        response.warnings += await ensure_on_crl(engine, signer.ca_id, not_after, serial)
    if not has_crl_sign(signer.certificate):
        response.warn(NO_CRL_SIGN_WARNING.format(signer_id))
    return response


def record_revocation(tx: Transaction, serial_number: int, revocation: RevocationRecord) -> None:
    """Store a revocation under its serial number, and as a pending entry for the next CRL."""
    serial = format_serial_key(serial_number)
    tx.put(REVOKED_PREFIX + serial, records.encode(revocation))
    put_pending_entry(
        tx,
        revocation.ca_id,
        revocation.not_after,
        serial,
        encode_entry(serial_number, revocation.time, revocation.reason),
    )


def export_issuer_revocation(packed: bytes) -> int:
    """Return when a stored issuer was revoked, or 0 if it was not, or if the record is of a mount of another type."""
    try:
        return records.decode_issuer(packed).revoked_at
    except msgspec.DecodeError:
        return 0


async def repeat_issuer_revocations(engine: PKIEngine, revocation_times: Mapping[str, int]) -> None:
    """Revoke the issuers, by ID, that another copy of this mount has revoked, if this one has them. Idempotent."""
    for issuer_id, revoked_at in revocation_times.items():
        with engine.view.transaction() as tx:
            packed = tx.get(ISSUER_PREFIX + issuer_id)
            if packed is not None and not (issuer := records.decode_issuer(packed)).revoked_at:
                put_issuer(tx, issuer_id, mark_issuer_revoked(issuer, revoked_at))
        await tx.commit()


def export_revocation(read: Callable[[str], bytes | None], serial: str) -> tuple[bytes, bytes] | None:
    """Return a mount's stored revocation and the certificate's DER, or b"" for it, for `repeat_revocations`.

    `read` returns a record of the mount. Return None if there is no revocation, as in a mount of another type.
    """
    try:
        revocation = records.decode_revocation(read(REVOKED_PREFIX + serial) or b"")
        packed = read(CERTIFICATE_PREFIX + serial)
        return records.encode(revocation), records.decode_certificate(packed).certificate if packed else b""
    except msgspec.DecodeError:
        return None


def import_revocation(
    tx: Transaction, serial: str, revocation: RevocationRecord, der: bytes
) -> ParsedCertificate | None:
    """Store an exported revocation and its certificate, unless the mount has them. Return the certificate, if any."""
    if tx.get(REVOKED_PREFIX + serial) is None:
        record_revocation(tx, int(serial, 16), revocation)
    certificate = ParsedCertificate(der) if der else None
    if certificate is not None and tx.get(CERTIFICATE_PREFIX + serial) is None:
        names = extract_indexed_names(certificate)
        put_certificate(tx, build_storage_entries(to_issued_certificate(certificate), revocation.issuer, names))
    return certificate


async def repeat_revocations(engine: PKIEngine, exported: Iterable[tuple[str, bytes, bytes]]) -> None:
    """Store the revocations that another copy of this mount has made, with their original times. Idempotent.

    Each is a serial number's key, followed by the result of `export_revocation`. The CRLs are rebuilt even with
    `auto_rebuild`, because clients may already have a CRL with these entries. `refresh_crls` rebuilds those of external
    keys, so that no HSM is needed here.
    """
    pending_keys = []
    async for serial, packed, der in iter_time_sliced(exported):
        revocation = records.decode_revocation(packed)
        with engine.view.transaction() as tx:
            if (certificate := import_revocation(tx, serial, revocation, der)) is not None:
                propagate_revocation(engine, tx, certificate)
        await tx.commit()
        pending_keys.append((revocation.ca_id, build_pending_key(revocation.ca_id, revocation.not_after, serial)))
    for ca_id, key in pending_keys:
        if engine.view.get_modify_index(key):
            with suppress(RequestError):  # the entry stays pending
                signer = find_revocation_signer(engine, ca_id)
                if signer is not None and not signer.signer.is_external:
                    await publish_if_pending(engine, ca_id, key)


def export_crl_number(packed: bytes) -> int:
    """Return the number of a stored complete or delta CRL, or 0 if the record is of a mount of another type."""
    for decode in (records.decode_crl_manifest, records.decode_delta_crl):
        with suppress(msgspec.DecodeError):
            return decode(packed).number
    return 0


async def supersede_crl(engine: PKIEngine, ca_id: str, number: int) -> None:
    """Publish a CRL with a number above one that another copy of this mount has used. Idempotent.

    A client may ignore a CRL whose number does not increase (RFC 5280, section 5.2.3). The current CRL is marked as
    due, so that `refresh_crls` rebuilds it if its key is external or cannot sign now.
    """
    key = f"{CRL_PREFIX}{ca_id}/head"
    async with engine.crl_publish_locks[ca_id]:
        with engine.view.transaction() as tx:
            manifest = tx.get_cached(key, records.decode_crl_manifest)
            if manifest is None or manifest.number > number:
                return
            due_manifest = msgspec.structs.replace(manifest, number=number, next_update=manifest.this_update)
            tx.put(key, records.encode(due_manifest))
        await tx.commit()
        with suppress(RequestError):
            signer = find_revocation_signer(engine, ca_id)
            if signer is not None and not signer.signer.is_external:
                await publish_crl(engine, ca_id)


async def ensure_on_crl(engine: PKIEngine, ca_id: str, not_after: int, serial: str) -> list[str]:
    """Wait until a CRL lists the entry, unless `auto_rebuild` is set. Return a warning if none can be signed now.

    This also runs for a repeated revocation: the first request may have failed, or its node may have stopped, before
    the CRL was rebuilt.
    """
    key = build_pending_key(ca_id, not_after, serial)
    if engine.get_crl_config().auto_rebuild or not engine.view.get_modify_index(key):  # 0: the entry is not pending
        return []
    if find_revocation_signer(engine, ca_id) is None:
        return [_NO_CRL_SIGNER_WARNING]
    error = await catch_external_key_error(engine, ca_id, publish_if_pending(engine, ca_id, key))
    if error is None:
        return []
    if isinstance(error, BadRequest | ObjectUnusable):  # waiting does not help
        return [f"The certificate is revoked, but the CRL is not updated until an operator resolves this: {error}"]
    return [f"The certificate is revoked, and the CRL will list it once the issuer's signing key is available: {error}"]


def describe_revocation(revocation: RevocationRecord) -> dict[str, Any]:
    """Return the revocation time fields of a response."""
    return {"revocation_time": revocation.time, "revocation_time_rfc3339": format_timestamp(revocation.time)}
