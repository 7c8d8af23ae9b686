"""Certificate revocation: by an operator, by the holder of the private key, or by revoking its lease."""

from typing import Final

import structlog

from strongroom_node.engines.pki import records, responses
from strongroom_node.engines.pki.crl_publisher import (
    REVOKED_PREFIX,
)
from strongroom_node.engines.pki.engine import (
    CERTIFICATE_PREFIX,
    ISSUER_DIRECTORY,
    LoadedIssuer,
    PKIEngine,
    find_issuer,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.issuer_store import put_issuer
from strongroom_node.engines.pki.parent_revocation import mark_issuer_revoked, propagate_revocation
from strongroom_node.engines.pki.paths.issuers import describe_issuer
from strongroom_node.engines.pki.pem_input import CERTIFICATE_LABELS, require_pem_block, require_pem_field
from strongroom_node.engines.pki.records import RevocationRecord
from strongroom_node.engines.pki.revocation import (
    SERIAL_CONFLICT,
    IssuerMissing,
    ensure_on_crl,
    find_signing_issuer,
    find_stored_certificate,
    record_revocation,
    revoke_certificate,
)
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate, parse_certificate
from strongroom_node.engines.pki.x509.der import DERInvalid
from strongroom_node.engines.pki.x509.serials import format_serial_key, parse_serial
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

_KEY_REQUIRED: Final = "Must have private key to revoke via the /revoke-with-key path"
_KEY_MISMATCH: Final = "provided private key does not match certificate's public key"
_ISSUER_DELETED: Final = (
    "The certificate's issuer was deleted, so no CRL can list it. It will be revoked when you import that issuer again."
)
DEFERRED_REVOCATION_PREFIX: Final = "deferred-revocation/"

_log = structlog.get_logger("pki")


async def revoke(engine: PKIEngine, request: Request) -> Response | None:
    """Revoke a certificate, identified by its serial number or given in PEM if it was not stored."""
    certificate, issuer_id = await _find_certificate(engine, request)
    return await _revoke_or_defer(engine, certificate, issuer_id)


async def revoke_with_key(engine: PKIEngine, request: Request) -> Response | None:
    """Revoke a certificate for a caller who proves possession of its private key."""
    certificate, issuer_id = await _find_certificate(engine, request)
    try:
        blocks = [
            block
            for block in parse_pem_blocks(request.get("private_key", ""))
            if block.label in keypair.PRIVATE_KEY_PEM_LABELS
        ]
    except ValueError:
        blocks = []
    if len(blocks) != 1:
        if text := request.get("private_key", ""):
            # Raises a more specific error if the text is not PEM, or holds something other than a private key.
            require_pem_block(text, "private_key", keypair.PRIVATE_KEY_PEM_LABELS, _KEY_REQUIRED)
        raise BadRequest(f"{_KEY_REQUIRED}.")
    private_key = keypair.parse_private_key(blocks[0])
    try:
        is_same_key = private_key.public_key() == certificate.public_key()
    except DERInvalid:
        is_same_key = False
    if not is_same_key:
        raise BadRequest(_KEY_MISMATCH)
    # Equal public keys prove nothing: a forged private key can embed any certificate's public key.
    await engine.run(private_key, keypair.validate_key_pair, private_key)  # in a thread if the key is slow
    return await _revoke_or_defer(engine, certificate, issuer_id)


async def _revoke_or_defer(engine: PKIEngine, certificate: ParsedCertificate, issuer_id: str) -> Response | None:
    """Revoke a certificate. If its issuer was deleted, defer the revocation so that `terraform destroy` succeeds."""
    try:
        return await revoke_certificate(engine, certificate, issuer_id)
    except IssuerMissing:
        with engine.view.transaction() as tx:
            tx.put(DEFERRED_REVOCATION_PREFIX + format_serial_key(certificate.serial_number), b"")
        await tx.commit()
        return Response(warnings=[_ISSUER_DELETED])


async def complete_deferred_revocations(engine: PKIEngine, *, waits_for_crl: bool = True) -> list[str]:
    """Complete the deferred revocations of certificates whose issuer has been imported again. Return warnings."""
    warnings: list[str] = []
    async for serial in iter_time_sliced(engine.view.list_page(DEFERRED_REVOCATION_PREFIX)):
        try:
            if stored := find_stored_certificate(engine, int(serial, 16)):
                await revoke_certificate(engine, *stored, waits_for_crl=waits_for_crl)
        except IssuerMissing:
            continue
        except BadRequest as error:
            warnings.append(f"the deferred revocation of {format_serial(int(serial, 16))} failed: {error}")
        with engine.view.transaction() as tx:
            tx.delete(DEFERRED_REVOCATION_PREFIX + serial)
        await tx.commit()
    return warnings


async def _find_certificate(engine: PKIEngine, request: Request) -> tuple[ParsedCertificate, str]:
    """Return the certificate that a request names, and the id of its issuer. Raises BadRequest."""
    serial_text, text = str(request.get("serial_number", "")), str(request.get("certificate", ""))
    if not serial_text and not text:
        raise BadRequest("The serial number or certificate to revoke must be provided.")
    if serial_text and text:
        raise BadRequest("Must provide either the certificate or the serial to revoke; not both.")
    if serial_text:
        serial = parse_serial(serial_text)
        match = None if serial is None else find_stored_certificate(engine, serial)
        if match is None:
            raise BadRequest(f"certificate with serial {serial_text[:64]} not found.")
        return match
    text = require_pem_field(request, "certificate", "certificate data")
    block = require_pem_block(text, "certificate", CERTIFICATE_LABELS, "certificate contains no PEM data")
    try:
        certificate = await engine.system.run_blocking(parse_certificate, block.der)
    except DERInvalid as error:
        raise BadRequest(f"certificate cannot be read: {error}") from None
    if (match := find_stored_certificate(engine, certificate.serial_number)) and match[0] == certificate:
        return match
    issuer_id = await find_signing_issuer(engine, certificate)
    request.stores_input = not engine.view.get_modify_index(
        CERTIFICATE_PREFIX + format_serial_key(certificate.serial_number)
    )
    return certificate, issuer_id


async def revoke_issuer(engine: PKIEngine, request: Request) -> Response | None:
    """Revoke an issuer: it can no longer issue, and its parent CA lists it on a CRL if that CA is in this mount."""
    with engine.view.transaction() as tx:
        issuer_names = load_directory(tx, ISSUER_DIRECTORY)
        issuer_id = find_issuer(issuer_names, request.fields["issuer_ref"])
        issuer = load_issuer(tx, issuer_id)
        revoked_at = issuer.stored.revoked_at or engine.now()
        if not issuer.stored.revoked_at:
            put_issuer(tx, issuer_id, mark_issuer_revoked(issuer.stored, revoked_at))
        parent_ca_id, warnings = _revoke_with_parent(tx, issuer, revoked_at)
        propagate_revocation(engine, tx, issuer.certificate)
    await tx.commit()
    if parent_ca_id:
        warnings += await ensure_on_crl(
            engine, parent_ca_id, issuer.not_after, format_serial_key(issuer.certificate.serial_number)
        )
    return Response(data=describe_issuer(engine, issuer_id), warnings=warnings)


def _revoke_with_parent(tx: Transaction, issuer: LoadedIssuer, now: int) -> tuple[str, list[str]]:
    """Record an issuer's revocation with its parent CA. Return that CA's ID ("" if not possible) and warnings."""
    if len(issuer.stored.chain) < 2:
        return "", ["The CA that signed this issuer is not in this mount: revoke the certificate at that CA too."]
    parent_id, serial = issuer.stored.chain[1], issuer.certificate.serial_number
    ca_id = load_issuer(tx, parent_id).ca_id
    existing_revocation = tx.get_cached(REVOKED_PREFIX + format_serial_key(serial), records.decode_revocation)
    if existing_revocation is None:
        record_revocation(
            tx, serial, RevocationRecord(ca_id=ca_id, time=now, not_after=issuer.not_after, issuer=parent_id)
        )
    elif existing_revocation.ca_id != ca_id:
        return "", [SERIAL_CONFLICT]
    return ca_id, []


async def revoke_lease(engine: PKIEngine, request: Request) -> Response | None:
    """Revoke the certificate of a lease, unless it has expired or its CA was deleted."""
    serial = parse_serial(str(request.secret_data.get("serial_number", "")))
    stored = None if serial is None else find_stored_certificate(engine, serial)
    if stored is None or int(stored[0].not_valid_after_utc.timestamp()) <= engine.now():
        return None
    try:
        await revoke_certificate(engine, *stored)
    except IssuerMissing:
        # No CRL can list the certificate, and a lease that cannot be revoked would block the unmount.
        serial_number = format_serial(stored[0].serial_number)
        _log.warning("leased certificate not revoked, its issuer was deleted", serial_number=serial_number)
    return None


LEASE: Final = SecretType("pki", revoke=revoke_lease, is_local=True)

_FIELDS: Final[dict[str, Field]] = {
    "serial_number": Text("Serial number of a stored certificate."),
    "certificate": Text("The certificate in PEM. It does not have to be stored in this mount.", syntax="file"),
}

PATHS = (
    Path(
        "revoke",
        fields=_FIELDS,
        update=revoke,
        response_fields=responses.REVOCATION,
        frees_storage=True,
        help="Revoke a certificate.",
    ),
    Path(
        "revoke-with-key",
        fields={**_FIELDS, "private_key": Text("The certificate's private key in PEM.", secret=True, syntax="file")},
        update=revoke_with_key,
        response_fields=responses.REVOCATION,
        frees_storage=True,
        help="Revoke a certificate with its private key.",
    ),
    Path(
        "issuer/{issuer_ref}/revoke",
        fields={"issuer_ref": Text("`default`, or the issuer's id or name.", values_from="issuers", label="Issuer")},
        update=revoke_issuer,
        response_fields=responses.ISSUER,
        frees_storage=True,
        help="Revoke an issuer.",
    ),
)
