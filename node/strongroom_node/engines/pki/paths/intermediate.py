"""Sign other CAs: the CSRs of intermediates, and self-issued roots."""

from typing import Final

import msgspec
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki import responses
from strongroom_node.engines.pki.ca_profile import FIELDS as CA_FIELDS
from strongroom_node.engines.pki.ca_profile import (
    add_subject_key_id,
    build_ca_role,
    build_ca_template,
    list_ca_warnings,
    reuse_subject_encoding,
)
from strongroom_node.engines.pki.cert_request import CSR_FIELD, FIELDS, load_csr, parse_certificate_request
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.formats import FIELDS as FORMAT_FIELDS
from strongroom_node.engines.pki.formats import (
    build_certificate_data,
    convert_to_keystore,
    format_certificates,
    list_keystore_warnings,
    parse_format,
)
from strongroom_node.engines.pki.inventory import build_storage_entries, extract_indexed_names, put_certificate
from strongroom_node.engines.pki.issuance import (
    SigningIssuer,
    evaluate_against_role,
    require_unrevoked_issuer,
    select_issuer,
)
from strongroom_node.engines.pki.paths.form_sections import FORM_SECTIONS
from strongroom_node.engines.pki.paths.root import list_issuer_certificates
from strongroom_node.engines.pki.paths.urls import NO_AIA_WARNING
from strongroom_node.engines.pki.pem_input import CERTIFICATE_LABELS, require_pem_block
from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.x509.algorithms import RSASignatureOptions
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate, parse_certificate
from strongroom_node.engines.pki.x509.csr import CSR
from strongroom_node.engines.pki.x509.der import DERInvalid
from strongroom_node.engines.pki.x509.keypair import encode_public_der, get_key_spec
from strongroom_node.engines.pki.x509.serials import generate_serial
from strongroom_node.engines.pki.x509.template import (
    ISSUER_EXTENSIONS,
    ApprovedRequest,
    CertificateTemplate,
    encode_url_extensions,
)
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Ignored, Text
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_ZERO_PATH_LENGTH_WARNING: Final = (
    "Max path length of the signed certificate is zero. This certificate cannot be used to issue intermediate CA "
    "certificates."
)
_OUTLIVES_ISSUER_WARNING: Final = (
    "The expiration time for the signed certificate is after the CA's expiration time. If the new certificate is not "
    "treated as a root, validation paths with the certificate past the issuing CA's expiration time will fail."
)
_TRUNCATED_WARNING: Final = "the signed intermediary CA certificate's notAfter was truncated to the issuer's notAfter"
_CSR_CONSTRAINTS_WARNING: Final = "The CSR's name constraints were not copied, because use_csr_values is not set."
_NAME_FIELDS: Final = ("common_name", "alt_names", "ip_sans", "uri_sans")
"""Fields that have no effect with `use_csr_values`."""


async def sign_intermediate(engine: PKIEngine, request: Request) -> Response | None:
    """Sign the CSR of an intermediate CA."""
    output_format, keystore_options = parse_format(request)
    csr = await load_csr(engine, request.get("csr", ""))
    signing_issuer, role = await select_issuer(engine, request), build_ca_role(request)
    issuer, verbatim_csr = signing_issuer.issuer, csr if request.get("use_csr_values", False) else None
    if issuer.path_length == 0:
        raise BadRequest("signing certificate has a max path length of zero, and cannot issue further CA certificates")
    approved = await _check_intermediate(engine, request, role, csr, signing_issuer)
    template, path_length = await engine.system.run_blocking(
        build_ca_template, request, role, approved, signing_issuer.urls, issuer.path_length, verbatim_csr
    )
    if verbatim_csr is None:
        template = reuse_subject_encoding(template, csr.key, list_issuer_certificates(engine), csr)
    add_subject_key_id(template.extensions, request.get("skid", ""))
    engine.require_active()
    options = RSASignatureOptions(request.get("signature_bits"), request.get("use_pss", False))
    issued = await engine.run_steps(
        signing_issuer.signer.key,
        signing_issuer.signer.sign_certificate(template, generate_serial(signing_issuer.now), csr.key, options),
    )
    data = build_certificate_data(issued, issuer.pem, format_certificates(signing_issuer.chain), output_format)
    if keystore_options is not None:
        await convert_to_keystore(engine, data, keystore_options, None)
    entries = build_storage_entries(
        issued, signing_issuer.issuer_id, extract_indexed_names(ParsedCertificate(issued.der))
    )
    with engine.view.transaction() as tx:
        require_unrevoked_issuer(tx, signing_issuer.issuer_id)
        put_certificate(tx, entries)
    await tx.commit()
    certificate_data = build_certificate_data(issued, issuer.pem, (), "der" if output_format == "der" else "pem")[
        "certificate"
    ]
    data["ca_chain"] = [certificate_data, *data["ca_chain"]]
    ignored_fields = [name for name in _NAME_FIELDS if verbatim_csr is not None and request.get(name)]
    warnings = {
        _OUTLIVES_ISSUER_WARNING: template.not_after > issuer.not_after,
        _TRUNCATED_WARNING: template.not_after == issuer.not_after,
        NO_AIA_WARNING: signing_issuer.urls.lacks_aia_urls,
        _ZERO_PATH_LENGTH_WARNING: path_length == 0,
        _CSR_CONSTRAINTS_WARNING: verbatim_csr is None and ExtensionOID.NAME_CONSTRAINTS in csr.extensions,
        f"{', '.join(ignored_fields)} had no effect, because use_csr_values is set": bool(ignored_fields),
    }
    applicable_warnings = [text for text, applies in warnings.items() if applies]
    applicable_warnings += list_keystore_warnings(keystore_options)
    return Response(data=data, warnings=[*applicable_warnings, *list_ca_warnings(request, role, approved)])


async def _check_intermediate(
    engine: PKIEngine, request: Request, role: Role, csr: CSR, signing_issuer: SigningIssuer
) -> ApprovedRequest:
    """Check the names and the validity period of an intermediate. Raises BadRequest."""
    is_verbatim = bool(request.get("use_csr_values", False))
    role = msgspec.structs.replace(role, use_csr_common_name=not request.get("common_name", ""))
    cert_request = parse_certificate_request(request, role, csr, is_verbatim=is_verbatim)
    # As in Vault, user IDs come only from the request, never from the CSR.
    cert_request = msgspec.structs.replace(cert_request, user_ids=tuple(request.get("user_ids", ())))
    if is_verbatim:
        cert_request = msgspec.structs.replace(cert_request, names=(), addresses=(), uris=())
    limits = engine.get_validity_limits(signing_issuer.issuer)
    if limits.leaf_not_after_behavior != "always_enforce_err" and not request.get(
        "enforce_leaf_not_after_behavior", False
    ):
        limits = msgspec.structs.replace(limits, leaf_not_after_behavior="truncate")
    decision = await evaluate_against_role(engine, role, cert_request, "", limits, signing_issuer.now)
    if not isinstance(decision, ApprovedRequest):
        first_violation = decision[0]
        raise BadRequest(*first_violation)
    return decision


async def sign_self_issued(engine: PKIEngine, request: Request) -> Response | None:
    """Cross-sign a root CA. Its subject, validity, key identifier and constraints are kept."""
    root = await engine.system.run_blocking(_parse_root, request.get("certificate", ""))
    signing_issuer = await select_issuer(engine, request)
    issuer = signing_issuer.issuer
    if request.get("require_matching_certificate_algorithms", False):
        key_types = [get_key_spec(certificate.public_key()).type for certificate in (root, issuer.certificate)]
        if key_types[0] != key_types[1]:
            raise BadRequest(
                f"the certificate's key type ({key_types[0]}) does not match the issuer's key type ({key_types[1]})"
            )
    copied_extensions = {
        oid: extension.encode() for oid, extension in root.extensions.items() if oid not in ISSUER_EXTENSIONS
    }
    template = CertificateTemplate(
        subject=root.subject.encoded,
        not_before=int(root.not_valid_before_utc.timestamp()),
        not_after=int(root.not_valid_after_utc.timestamp()),
        extensions={**copied_extensions, **encode_url_extensions(signing_issuer.urls)},
    )
    signing_steps = signing_issuer.signer.sign_certificate(
        template, root.serial_number, encode_public_der(root.public_key()), RSASignatureOptions()
    )
    issued = await engine.run_steps(signing_issuer.signer.key, signing_steps)
    require_unrevoked_issuer(engine.view, signing_issuer.issuer_id)
    return Response(data={"certificate": encode_pem("CERTIFICATE", issued.der), "issuing_ca": issuer.pem})


def _parse_root(text: str) -> ParsedCertificate:
    error_text = "certificate could not be PEM-decoded"
    block = require_pem_block(text, "certificate", CERTIFICATE_LABELS, error_text)
    try:
        certificate = parse_certificate(block.der)
        get_key_spec(certificate.public_key())
    except DERInvalid as error:
        raise BadRequest(f"{error_text}: {error}") from None
    if not certificate.is_ca:
        raise BadRequest("given certificate is not a CA certificate")
    if certificate.subject != certificate.issuer:
        raise BadRequest("given certificate is not self-issued")
    return certificate


_INTERMEDIATE_FIELDS: Final[dict[str, Field]] = {
    **FIELDS,
    **CA_FIELDS,
    **FORMAT_FIELDS,
    "csr": CSR_FIELD,
    "skid": Text("Subject key identifier in hexadecimal, to match an existing certificate.", max_length=256),
    "enforce_leaf_not_after_behavior": Bool(
        "Whether the issuer's `leaf_not_after_behavior` applies. Otherwise the validity is truncated to the issuer's."
    ),
    "issuer_name": Ignored(
        "the signed certificate is not imported; set the issuer's name on the mount that holds its key"
    ),
    "use_csr_values": Bool("Whether to copy the subject and extensions from the CSR."),
    "issuer_ref": Text(
        "Signing issuer: `default`, its ID or its name.", default="default", values_from="issuers", label="Issuer"
    ),
}
_SELF_ISSUED_FIELDS: Final[dict[str, Field]] = {
    "certificate": Text("The self-issued CA certificate in PEM.", required=True, syntax="file"),
    "require_matching_certificate_algorithms": Bool("Whether the certificate's key type must match the issuer's."),
    "issuer_ref": Text(
        "Signing issuer: `default`, its ID or its name.", default="default", values_from="issuers", label="Issuer"
    ),
}

PATHS = (
    *(
        Path(
            pattern,
            fields=_INTERMEDIATE_FIELDS,
            update=sign_intermediate,
            response_fields=responses.SIGNED,
            write_exposure=Exposure.CERTIFICATE,
            help="Sign the CSR of an intermediate.",
            form_sections=FORM_SECTIONS,
        )
        for pattern in ("root/sign-intermediate", "issuer/{issuer_ref}/sign-intermediate")
    ),
    *(
        Path(
            pattern,
            fields=_SELF_ISSUED_FIELDS,
            update=sign_self_issued,
            sudo=True,
            response_fields=responses.SIGNED,
            write_exposure=Exposure.CERTIFICATE,
            help="Cross-sign a self-issued root CA.",
        )
        for pattern in ("root/sign-self-issued", "issuer/{issuer_ref}/sign-self-issued")
    ),
)
