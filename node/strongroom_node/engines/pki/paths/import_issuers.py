"""Import of CA certificates and keys from PEM."""

from typing import Final

from strongroom_node.engines.pki import responses
from strongroom_node.engines.pki.crl_publisher import publish_missing_crls
from strongroom_node.engines.pki.engine import PKIEngine, load_issuer
from strongroom_node.engines.pki.issuer_store import (
    add_issuers,
    add_keys,
    list_crl_sign_warnings,
    precompute_chain_signatures,
)
from strongroom_node.engines.pki.parent_revocation import adopt_revocations
from strongroom_node.engines.pki.paths.revoke import complete_deferred_revocations
from strongroom_node.engines.pki.paths.urls import NO_AIA_WARNING
from strongroom_node.engines.pki.pem_input import (
    CERTIFICATE_LABELS,
    describe_label,
    explain_missing_pem,
    require_pem_field,
)
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate, parse_certificate
from strongroom_node.engines.pki.x509.der import DERInvalid
from strongroom_node.engines.pki.x509.keypair import PrivateKey
from strongroom_node.sdk.crypto.certificates import Block, encode_pem, parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_uuid

BUNDLE_BYTES_MAX: Final = 1 << 20
PEM_BLOCKS_MAX: Final = 64
"""Maximum certificates and keys in one bundle. Validating a key takes one signature, up to 40 ms in a thread."""

_IMPORT_DESCRIPTION: Final = "data for import"
_IGNORED_LABELS: Final = ("CRL", "X509 CRL", "EC PARAMETERS", "EC PARAMS")


def parse_bundle(text: str) -> tuple[list[ParsedCertificate], list[PrivateKey]]:
    """Parse a PEM bundle into CA certificates and private keys. Raises BadRequest."""
    if len(text) > BUNDLE_BYTES_MAX:
        raise BadRequest(f"the bundle is larger than {BUNDLE_BYTES_MAX} bytes")
    try:
        blocks = [block for block in parse_pem_blocks(text) if block.label not in _IGNORED_LABELS]
    except ValueError:
        cause = explain_missing_pem(text, "the bundle")
        raise BadRequest(f"error when parsing the bundle: invalid PEM data: {cause}") from None
    if not 0 < len(blocks) <= PEM_BLOCKS_MAX:
        raise BadRequest(f"a bundle must have 1 to {PEM_BLOCKS_MAX} certificates and keys, not {len(blocks)}")
    certificates = [
        _parse_ca_certificate(block_index, block) for block_index, block in enumerate(blocks) if _is_certificate(block)
    ]
    return certificates, [keypair.parse_ca_key(block) for block in blocks if not _is_certificate(block)]


def _is_certificate(block: Block) -> bool:
    if block.label in CERTIFICATE_LABELS:
        return True
    if block.label in keypair.PRIVATE_KEY_PEM_LABELS:
        return False
    if block.label == "ENCRYPTED PRIVATE KEY":
        raise BadRequest("the bundle has a private key that is encrypted with a password; decrypt it first")
    raise BadRequest(
        "the bundle contains a PEM block that is neither a certificate nor a private key: "
        f"{describe_label(block.label) or 'a block'} ({block.label})"
    )


def _parse_ca_certificate(block_index: int, block: Block) -> ParsedCertificate:
    try:
        certificate = parse_certificate(block.der)
        keypair.get_key_spec(certificate.public_key())
    except DERInvalid as error:
        raise BadRequest(f"Error parsing issuer {block_index}: {str(error)[:200]}") from None
    if not certificate.is_ca:
        pem = encode_pem("CERTIFICATE", block.der)
        raise BadRequest(f"Error parsing issuer {block_index}: Refusing to import non-CA certificate\n{pem}\n")
    return certificate


async def import_bundle(engine: PKIEngine, request: Request) -> Response | None:
    """Import certificates and keys."""
    return await _import_pem(engine, require_pem_field(request, "pem_bundle", _IMPORT_DESCRIPTION), with_keys=True)


async def import_certificates(engine: PKIEngine, request: Request) -> Response | None:
    """Import certificates only."""
    return await _import_pem(engine, require_pem_field(request, "pem_bundle", _IMPORT_DESCRIPTION), with_keys=False)


async def set_signed(engine: PKIEngine, request: Request) -> Response | None:
    """Import the certificate that another CA issued for this mount's CSR."""
    return await _import_pem(engine, require_pem_field(request, "certificate", _IMPORT_DESCRIPTION), with_keys=False)


async def _import_pem(engine: PKIEngine, text: str, *, with_keys: bool) -> Response:
    engine.require_active()
    certificates, private_keys = await engine.system.run_long(parse_bundle, text)
    if private_keys and not with_keys:
        raise BadRequest("private keys found in the PEM bundle but not allowed by the path; use /issuers/import/bundle")
    certificates_by_id = {random_uuid(): certificate for certificate in certificates}
    signature_checks = await precompute_chain_signatures(engine, certificates_by_id)
    with engine.view.transaction() as tx:
        keys = add_keys(tx, private_keys)
        issuers = add_issuers(tx, certificates_by_id, signature_checks)
        mapping = {record_id: load_issuer(tx, record_id).stored.key for record_id in issuers}
        warnings = adopt_revocations(engine, tx, issuers)
    await tx.commit()
    warnings += await publish_missing_crls(engine, *keys, *mapping.values())
    response = Response(
        data={
            "imported_issuers": [record_id for record_id, is_new in issuers.items() if is_new] or None,
            "existing_issuers": [record_id for record_id, is_new in issuers.items() if not is_new] or None,
            "imported_keys": [record_id for record_id, is_new in keys.items() if is_new] or None,
            "existing_keys": [record_id for record_id, is_new in keys.items() if not is_new] or None,
            "mapping": mapping,
        },
        warnings=warnings,
    )
    response.warnings += await complete_deferred_revocations(engine)
    response.warnings += list_crl_sign_warnings(engine, {*keys, *mapping.values()})
    if engine.get_mount_urls().lacks_aia_urls:
        response.warn(NO_AIA_WARNING)
    return response


_BUNDLE: Final[dict[str, Field]] = {
    "pem_bundle": Text("Certificates and private keys in PEM.", secret=True, syntax="file")
}

PATHS = (
    Path("config/ca", fields=_BUNDLE, update=import_bundle, response_fields=responses.IMPORTED, help="Import a CA."),
    Path(
        "issuers/import/bundle",
        fields=_BUNDLE,
        update=import_bundle,
        response_fields=responses.IMPORTED,
        help="Import certificates and keys.",
    ),
    Path(
        "issuers/import/cert",
        fields={"pem_bundle": Text("Certificates in PEM.", syntax="file")},
        update=import_certificates,
        response_fields=responses.IMPORTED,
        help="Import certificates.",
    ),
    Path(
        "intermediate/set-signed",
        fields={
            "certificate": Text(
                "Certificates in PEM: the signed intermediate certificate first, then its CA chain.", syntax="file"
            )
        },
        update=set_signed,
        response_fields=responses.IMPORTED,
        help="Import the signed certificate of an intermediate.",
        title="Import a signed intermediate",
    ),
)
