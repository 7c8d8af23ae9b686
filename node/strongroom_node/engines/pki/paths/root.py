"""CA generation: self-signed roots, and CSRs for intermediates that another CA signs."""

from typing import Any, Final

from cryptography import x509
from cryptography.x509.oid import ExtensionOID
from msgspec.structs import replace

from strongroom_node.engines.pki import responses
from strongroom_node.engines.pki.ca_profile import FIELDS as CA_FIELDS
from strongroom_node.engines.pki.ca_profile import (
    build_ca_role,
    build_ca_template,
    build_csr_template,
    list_ca_warnings,
    reuse_subject_encoding,
)
from strongroom_node.engines.pki.cert_request import FIELDS, parse_certificate_request
from strongroom_node.engines.pki.crl_publisher import publish_missing_crls
from strongroom_node.engines.pki.engine import ISSUER_DIRECTORY, KEY_DIRECTORY, PKIEngine, load_directory
from strongroom_node.engines.pki.formats import CSR_FIELDS as CSR_FORMAT_FIELDS
from strongroom_node.engines.pki.formats import FIELDS as FORMAT_FIELDS
from strongroom_node.engines.pki.formats import (
    add_private_key,
    build_certificate_data,
    check_csr_format,
    convert_to_keystore,
    list_keystore_warnings,
    parse_format,
    strip_pem_armor,
)
from strongroom_node.engines.pki.inventory import build_storage_entries, extract_indexed_names, put_certificate
from strongroom_node.engines.pki.issuance import evaluate_against_role
from strongroom_node.engines.pki.issuer_store import add_issuer, add_key, check_name
from strongroom_node.engines.pki.paths.form_sections import FORM_SECTIONS
from strongroom_node.engines.pki.paths.keys import (
    KEY_FIELDS,
    MANAGED_KEY_FIELDS,
    create_ca_key,
    list_message_limit_warnings,
    list_unused_key_field_warnings,
)
from strongroom_node.engines.pki.paths.urls import NO_AIA_WARNING
from strongroom_node.engines.pki.records import CertificateURLs, Role
from strongroom_node.engines.pki.url_templates import expand_urls
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.algorithms import RSASignatureOptions
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.keypair import ExternalKey, SigningKey
from strongroom_node.engines.pki.x509.serials import generate_serial
from strongroom_node.engines.pki.x509.signer import CASigner
from strongroom_node.engines.pki.x509.subjects import EMPTY_NAME, DistinguishedName
from strongroom_node.engines.pki.x509.template import ApprovedRequest, CertificateTemplate
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_KEY_SOURCES: Final = ("internal", "exported", "existing", "kms")
_CROSS_SIGN: Final = "intermediate/cross-sign"
_ROOT_TTL_SECONDS_MAX: Final = 36_525 * 86_400
"""A century, which keeps the expiry within the dates that a certificate can hold."""


def _get_key_source(request: Request) -> str:
    """Return the key source, which is the path's `exported` segment. ACLs match the path, so the body cannot set it."""
    return "existing" if request.relative == _CROSS_SIGN else str(request.fields["exported"])


async def _generate_or_load_key(engine: PKIEngine, request: Request) -> SigningKey:
    """Generate the key of a new CA, or return an existing or external one. Raises RequestError."""
    source = _get_key_source(request)
    if source not in _KEY_SOURCES:
        raise BadRequest('the "exported" path parameter must be "internal", "existing", exported" or "kms"')
    return await create_ca_key(engine, request, source)


async def _approve_ca_request(engine: PKIEngine, request: Request, role: Role) -> ApprovedRequest:
    limits = engine.get_validity_limits()
    if request.get("ttl") and not engine.mount.config.max_lease_ttl:  # the server's maximum is meant for leases
        limits = replace(limits, ttl_max=max(limits.ttl_max, _ROOT_TTL_SECONDS_MAX))
    decision = await evaluate_against_role(
        engine, role, parse_certificate_request(request, role), "", limits, engine.now()
    )
    if not isinstance(decision, ApprovedRequest):
        first_violation = decision[0]
        raise BadRequest(*first_violation)
    return decision


def list_issuer_certificates(engine: PKIEngine) -> list[ParsedCertificate]:
    """Return the certificates of the mount's issuers."""
    return [engine.get_issuer(issuer_id).certificate for issuer_id in engine.get_issuer_directory().names]


def _create_signer(template: CertificateTemplate, key: SigningKey) -> CASigner:
    key_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
    return CASigner(DistinguishedName(template.subject), key, key_id)


def _list_key_warnings(request: Request, key: SigningKey) -> list[str]:
    return [*list_unused_key_field_warnings(request, _get_key_source(request)), *list_message_limit_warnings(key)]


def _resolve_root_urls(engine: PKIEngine) -> CertificateURLs:
    """Return the mount's AIA and CRL URLs for a new root, or no URLs if a URL template cannot be expanded.

    A template that uses the issuer ID cannot be expanded, because a new root has no ID yet.
    """
    try:
        return expand_urls(engine.get_mount_urls(), "", engine.get_cluster_config())
    except BadRequest:
        return CertificateURLs()


async def generate_root(engine: PKIEngine, request: Request) -> Response | None:
    """Generate a self-signed root CA."""
    output_format, keystore_options = parse_format(request)
    role = build_ca_role(request)
    issuer_name = check_name(engine.get_issuer_directory(), ISSUER_DIRECTORY, _choose_issuer_name(engine, request))
    approved, urls = await _approve_ca_request(engine, request, role), _resolve_root_urls(engine)
    template, _ = await engine.system.run_blocking(build_ca_template, request, role, approved, urls)
    key = await _generate_or_load_key(engine, request)
    key_der = keypair.encode_public_der(key.public_key())
    template = reuse_subject_encoding(template, key_der, list_issuer_certificates(engine))
    signer = _create_signer(template, key)
    options = _parse_signing_options(request, signer)
    issued = await engine.run_steps(
        key, signer.sign_certificate(template, generate_serial(engine.now()), key_der, options)
    )
    data = build_certificate_data(issued, encode_pem("CERTIFICATE", issued.der), (), output_format)
    _add_private_key_if_exported(data, request, key, output_format)
    if keystore_options is not None:
        await convert_to_keystore(engine, data, keystore_options, _get_exported_key(request, key))
    certificate = ParsedCertificate(issued.der)
    with engine.view.transaction() as tx:
        key_id, _ = add_key(tx, key, request.get("key_name", ""))
        issuer_id, _ = add_issuer(tx, certificate, issuer_name, signer.get_algorithm(options).name)
        put_certificate(tx, build_storage_entries(issued, issuer_id, extract_indexed_names(certificate)))
        key_name = load_directory(tx, KEY_DIRECTORY).names[key_id]
    await tx.commit()
    warnings = await publish_missing_crls(engine, key_id)
    data |= {"issuer_id": issuer_id, "issuer_name": issuer_name, "key_id": key_id, "key_name": key_name}
    warnings += [*list_ca_warnings(request, role, approved), *_list_key_warnings(request, key)]
    response = Response(data=data, warnings=[*warnings, *list_keystore_warnings(keystore_options)])
    _add_root_warnings(response, template, urls)
    return response


def _choose_issuer_name(engine: PKIEngine, request: Request) -> str:
    """Return the name of a new root. A rotated root defaults to `next`, unless that name is taken."""
    name = str(request.get("issuer_name", ""))
    is_rotation = request.relative.startswith("root/rotate/")
    return "next" if is_rotation and not name and engine.get_issuer_directory().find("next") is None else name


def _get_exported_key(request: Request, key: SigningKey) -> keypair.PrivateKey | None:
    """Return the private key only if the path exports it."""
    return key if _get_key_source(request) == "exported" and not isinstance(key, ExternalKey) else None


def _add_private_key_if_exported(data: dict[str, Any], request: Request, key: SigningKey, output_format: str) -> None:
    """Add the new private key to a response if the path exports it."""
    if (exported_key := _get_exported_key(request, key)) is not None:
        block = keypair.encode_key_block(exported_key, request.get("private_key_format"))
        add_private_key(data, block, keypair.get_key_type(key), output_format)


def _add_root_warnings(response: Response, template: CertificateTemplate, urls: CertificateURLs) -> None:
    if template.subject == EMPTY_NAME.encoded:
        response.warn(
            "This issuer certificate has no subject; many clients will reject the certificates that it issues."
        )
    if urls.lacks_aia_urls:
        response.warn(NO_AIA_WARNING)


def _parse_signing_options(request: Request, signer: CASigner) -> RSASignatureOptions:
    return RSASignatureOptions(
        keypair.validate_hash_bits(signer.key_spec.type, request.get("signature_bits")), request.get("use_pss", False)
    )


async def generate_csr(engine: PKIEngine, request: Request) -> Response | None:
    """Generate the CSR of an intermediate CA, for another CA to sign."""
    output_format, role = check_csr_format(request.get("format")), build_ca_role(request)
    approved = await _approve_ca_request(engine, request, role)
    template = await engine.system.run_blocking(build_csr_template, request, role, approved)
    key = await _generate_or_load_key(engine, request)
    key_der = keypair.encode_public_der(key.public_key())
    template = reuse_subject_encoding(template, key_der, list_issuer_certificates(engine))
    signer = _create_signer(template, key)
    csr = await engine.run_steps(key, signer.sign_csr(template.extensions, _parse_signing_options(request, signer)))
    with engine.view.transaction() as tx:
        key_id, _ = add_key(tx, key, request.get("key_name", ""))
    await tx.commit()
    text = encode_pem("CERTIFICATE REQUEST", csr)
    data: dict[str, Any] = {"certificate": text}
    _add_private_key_if_exported(data, request, key, output_format)
    csr_text = data.pop("certificate")
    response = Response(
        data={"csr": strip_pem_armor(text) if output_format == "der" else csr_text, "key_id": key_id, **data}
    )
    response.warnings += [*list_ca_warnings(request, role, approved), *_list_key_warnings(request, key)]
    if ExtensionOID.NAME_CONSTRAINTS in template.extensions or request.get("max_path_length", -1) >= 0:
        response.warn(
            "The constraints in the CSR are not applied automatically: sign it with use_csr_values=true, "
            "or set them again in the signing request."
        )
    if engine.get_mount_urls().lacks_aia_urls:
        response.warn(
            f"{NO_AIA_WARNING} Since this certificate is an intermediate, it might be useful to regenerate this "
            "certificate after fixing this problem for the root mount."
        )
    return response


_NEW_KEY_FIELDS: Final[dict[str, Field]] = {
    **KEY_FIELDS,
    **FIELDS,
    **CA_FIELDS,
    **CSR_FORMAT_FIELDS,
    "exported": Text(
        "`internal`, `exported` to return the private key once, `existing` to use the key of `key_ref`, or `kms` to "
        "use that of `external_key_ref`.",
        choices=_KEY_SOURCES,
        label="Private key",
    ),
    "key_ref": Text(
        "Existing key to use: `default`, its ID or its name.", default="default", values_from="keys", label="Key"
    ),
    **MANAGED_KEY_FIELDS,
}
_ROOT_FIELDS: Final[dict[str, Field]] = {
    **_NEW_KEY_FIELDS,
    **FORMAT_FIELDS,
    "ttl": Duration(
        "TTL of the CA, up to a max lease TTL that is set on the mount. The CA must outlive the certificates that it "
        "issues, so the default, the mount's default lease TTL, is usually too short.",
        common=True,
    ),
    "issuer_name": Text("Name of the issuer.", common=True),
}
_CSR_FIELDS: Final[dict[str, Field]] = {
    **_NEW_KEY_FIELDS,
    "add_basic_constraints": Bool("Whether to add CA basic constraints to the CSR, which some signing CAs require."),
}


def _declare_root_path(pattern: str, *, title: str = "", ui_hidden: bool = False) -> Path:
    return Path(
        pattern,
        fields=_ROOT_FIELDS,
        update=generate_root,
        response_fields=responses.ROOT,
        write_exposure=responses.classify_key_generation,
        help="Generate a root CA.",
        title=title,
        ui_hidden=ui_hidden,
        shown_once=True,
        form_sections=FORM_SECTIONS,
    )


def _declare_csr_path(pattern: str, *, ui_hidden: bool = False) -> Path:
    return Path(
        pattern,
        fields=_CSR_FIELDS,
        update=generate_csr,
        response_fields=responses.CSR,
        write_exposure=responses.classify_key_generation,
        help="Generate a CSR for an intermediate CA.",
        title="Generate an intermediate CSR",
        ui_hidden=ui_hidden,
        shown_once=True,
        form_sections=FORM_SECTIONS,
    )


PATHS = (
    _declare_root_path("root/generate/{exported}"),
    _declare_root_path("root/rotate/{exported}", title="Generate the next root CA"),
    _declare_root_path("issuers/generate/root/{exported}", ui_hidden=True),
    _declare_csr_path("intermediate/generate/{exported}"),
    _declare_csr_path("issuers/generate/intermediate/{exported}", ui_hidden=True),
    Path(
        _CROSS_SIGN,
        fields={
            **_CSR_FIELDS,
            "exported": Ignored("this path always uses the existing key of key_ref", default="existing"),
        },
        update=generate_csr,
        response_fields=responses.CSR,
        write_exposure=responses.classify_key_generation,
        help="Generate a CSR for an existing key, for another CA to cross-sign.",
        title="Generate a CSR for cross-signing",
        form_sections=FORM_SECTIONS,
    ),
)
