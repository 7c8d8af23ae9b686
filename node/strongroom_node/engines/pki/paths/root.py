"""CA generation: self-signed roots, and CSRs for intermediates that another CA signs."""

from typing import Any, Final

from cryptography import x509
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki import responses
from strongroom_node.engines.pki.ca_profile import FIELDS as CA_FIELDS
from strongroom_node.engines.pki.ca_profile import (
    build_ca_contents,
    build_ca_role,
    build_csr_contents,
    keep_existing_subject,
    list_ca_warnings,
)
from strongroom_node.engines.pki.cert_request import FIELDS, collect_names
from strongroom_node.engines.pki.crl_publisher import publish_missing
from strongroom_node.engines.pki.engine import ISSUER_DIRECTORY, KEY_DIRECTORY, PKIEngine, directory
from strongroom_node.engines.pki.formats import FIELDS as FORMAT_FIELDS
from strongroom_node.engines.pki.formats import add_private_key, as_der, certificate_data, check_format
from strongroom_node.engines.pki.inventory import entries_of, names_of, put_certificate
from strongroom_node.engines.pki.issuance import evaluate_role
from strongroom_node.engines.pki.issuer_store import add_issuer, add_key, check_name
from strongroom_node.engines.pki.paths.keys import KEY_FIELDS, NO_KMS, found_key, make_key
from strongroom_node.engines.pki.paths.urls import MISSING, filled
from strongroom_node.engines.pki.records import Addresses, Role
from strongroom_node.engines.pki.role_policy import Allowed, KeyKind
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.certificate import Certificate
from strongroom_node.engines.pki.x509.keypair import Private
from strongroom_node.engines.pki.x509.serials import new_serial
from strongroom_node.engines.pki.x509.signer import Signer, SigningWay
from strongroom_node.engines.pki.x509.subjects import EMPTY_NAME, DistinguishedName
from strongroom_node.engines.pki.x509.template import Contents
from strongroom_node.sdk.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Ignored, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_KINDS: Final = ("internal", "exported", "existing", "kms")
_CROSS_SIGN: Final = "intermediate/cross-sign"


def _get_key_source(request: Request) -> str:
    """Return the path's `exported` segment. Policies control it, so it never comes from the body."""
    return "existing" if request.relative == _CROSS_SIGN else str(request.fields["exported"])


async def _select_key(engine: PKIEngine, request: Request) -> Private:
    """Generate the key of a new CA, or return an existing one. Raises BadRequest."""
    exported = _get_key_source(request)
    if exported not in _KINDS:
        raise BadRequest('the "exported" path parameter must be "internal", "existing", exported" or "kms"')
    if exported == "kms":
        raise BadRequest(NO_KMS)
    if exported == "existing":
        return found_key(engine, request.get("key_ref"))[1].private
    kind = keypair.wanted_kind(request.get("key_type"), request.get("key_bits"))
    if kind.type == "any":
        raise BadRequest("unknown key type any")
    check_name(engine.keys(), KEY_DIRECTORY, request.get("key_name", ""))
    engine.require_active()
    return await make_key(engine, kind)


async def _check_names(engine: PKIEngine, request: Request, role: Role) -> Allowed:
    decision = await evaluate_role(engine, role, collect_names(request, role), "", engine.limits(), engine.now())
    if not isinstance(decision, Allowed):
        raise BadRequest(*decision[0])
    return decision


def list_issuer_certificates(engine: PKIEngine) -> list[Certificate]:
    """Return the certificates of the mount's issuers."""
    return [engine.issuer(issuer_id).certificate for issuer_id in engine.issuers().names]


def _create_signer(contents: Contents, private: Private) -> Signer:
    key_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(private.public_key())
    return Signer(DistinguishedName(contents.subject), private, key_id)


def _list_key_warnings(request: Request) -> list[str]:
    is_existing = _get_key_source(request) == "existing"
    unused = [name for name in ("key_type", "key_bits", "key_name") if is_existing and request.fields.get(name)]
    return [f"{', '.join(unused)} had no effect, because an existing key was used"] if unused else []


def _resolve_root_urls(engine: PKIEngine) -> Addresses:
    """Return the mount's URLs for a new root, or none if a template has no value, as `{{issuer_id}}` does here."""
    try:
        return filled(engine.mount_addresses(), "", engine.cluster())
    except BadRequest:
        return Addresses()


async def generate_root(engine: PKIEngine, request: Request) -> Response | None:
    """Generate a self-signed root CA."""
    form, role = check_format(request.get("format")), build_ca_role(request)
    name = check_name(engine.issuers(), ISSUER_DIRECTORY, _choose_issuer_name(engine, request))
    allowed, addresses = await _check_names(engine, request, role), _resolve_root_urls(engine)
    contents, _ = await engine.system.run_blocking(build_ca_contents, request, role, allowed, addresses)
    private = await _select_key(engine, request)
    way, key_der = _parse_signing_options(request, private), keypair.public_der(private.public_key())
    contents = keep_existing_subject(contents, key_der, list_issuer_certificates(engine))
    signing = _create_signer(contents, private).certificate(contents, new_serial(engine.now()), key_der, way)
    made = await engine.follow(private, signing)
    certificate = Certificate(made.der)
    with engine.view.transaction() as tx:
        key, _ = add_key(tx, private, request.get("key_name", ""))
        issuer, _ = add_issuer(tx, certificate, name, _name_signature_algorithm(private, way))
        put_certificate(tx, entries_of(made, issuer, names_of(certificate)))
        key_name = directory(tx, KEY_DIRECTORY).names[key]
    await tx.commit()
    await publish_missing(engine)
    data = certificate_data(made, encode_pem("CERTIFICATE", made.der), (), form)
    _add_exported(data, request, private, form)
    data |= {"issuer_id": issuer, "issuer_name": name, "key_id": key, "key_name": key_name}
    response = Response(data=data, warnings=[*list_ca_warnings(request, role, allowed), *_list_key_warnings(request)])
    _add_root_warnings(response, contents, addresses)
    return response


def _choose_issuer_name(engine: PKIEngine, request: Request) -> str:
    """Return the name of a new root. A rotated root defaults to `next`, unless that name is taken."""
    name = str(request.get("issuer_name", ""))
    is_rotation = request.relative.startswith("root/rotate/")
    return "next" if is_rotation and not name and engine.issuers().find("next") is None else name


def _add_exported(data: dict[str, Any], request: Request, private: keypair.Private, form: str) -> None:
    """Add the new private key to a response if the path exports it."""
    if _get_key_source(request) == "exported":
        block = keypair.key_block(private, request.get("private_key_format"))
        add_private_key(data, block, keypair.kind_of(private).type, form)


def _add_root_warnings(response: Response, contents: Contents, addresses: Addresses) -> None:
    if contents.subject == EMPTY_NAME.encoded:
        response.warn("This issuer certificate has no subject; many clients will refuse what it issues.")
    if addresses.is_empty:
        response.warn(MISSING)


def _parse_signing_options(request: Request, private: Private) -> SigningWay:
    kind = keypair.kind_of(private)
    return SigningWay(keypair.wanted_hash_bits(kind.type, request.get("signature_bits")), request.get("use_pss", False))


def _name_signature_algorithm(private: Private, way: SigningWay) -> str:
    """Return the name of the root's signature algorithm, which its CRLs will also use."""
    kind: KeyKind = keypair.kind_of(private)
    if kind.type == "rsa":
        return f"SHA{way.hash_bits or 256}WithRSA{'PSS' if way.use_pss else ''}"
    return "Ed25519" if kind.type == "ed25519" else f"ECDSAWithSHA{min(max(kind.bits, 256), 512)}"


async def generate_csr(engine: PKIEngine, request: Request) -> Response | None:
    """Generate the CSR of an intermediate CA, for another CA to sign."""
    form, role = check_format(request.get("format")), build_ca_role(request)
    allowed = await _check_names(engine, request, role)
    contents = await engine.system.run_blocking(build_csr_contents, request, role, allowed)
    private = await _select_key(engine, request)
    key_der = keypair.public_der(private.public_key())
    contents = keep_existing_subject(contents, key_der, list_issuer_certificates(engine))
    csr = await engine.run(
        private,
        _create_signer(contents, private).sign_csr,
        contents.extensions,
        _parse_signing_options(request, private),
    )
    with engine.view.transaction() as tx:
        key, _ = add_key(tx, private, request.get("key_name", ""))
    await tx.commit()
    text = encode_pem("CERTIFICATE REQUEST", csr)
    data: dict[str, Any] = {"certificate": text}
    _add_exported(data, request, private, form)
    shown = data.pop("certificate")
    response = Response(data={"csr": as_der(text) if form == "der" else shown, "key_id": key, **data})
    response.warnings += [*list_ca_warnings(request, role, allowed), *_list_key_warnings(request)]
    if ExtensionOID.NAME_CONSTRAINTS in contents.extensions or request.get("max_path_length", -1) >= 0:
        response.warn("The CSR only requests its constraints: sign it with use_csr_values=true, or repeat them there.")
    if engine.mount_addresses().is_empty:
        response.warn(
            f"{MISSING} Since this certificate is an intermediate, it might be useful to regenerate this certificate "
            "after fixing this problem for the root mount."
        )
    return response


_NEW_KEY: Final[dict[str, Field]] = {
    **KEY_FIELDS,
    **FIELDS,
    **CA_FIELDS,
    **FORMAT_FIELDS,
    "exported": Text(
        "`internal`, `exported` to be shown the private key once, or `existing` for the key of `key_ref`.",
        choices=("internal", "exported", "existing"),
    ),
    "key_ref": Text("The key that is used: `default`, its id or its name.", default="default"),
    "managed_key_id": Ignored("managed keys are a feature of Vault Enterprise"),
    "managed_key_name": Ignored("managed keys are a feature of Vault Enterprise"),
}
_ROOT: Final[dict[str, Field]] = {**_NEW_KEY, "issuer_name": Text("Name of the issuer.", common=True)}
_CSR: Final[dict[str, Field]] = {
    **_NEW_KEY,
    "add_basic_constraints": Bool("Whether the CSR says that it is for an authority, as some servers want it."),
}

PATHS = (
    *(
        Path(pattern, fields=_ROOT, update=generate_root, answer=responses.ROOT, help="Make a root.")
        for pattern in ("root/generate/{exported}", "root/rotate/{exported}", "issuers/generate/root/{exported}")
    ),
    *(
        Path(pattern, fields=_CSR, update=generate_csr, answer=responses.CSR, help="Make a CSR for an intermediate.")
        for pattern in (
            "intermediate/generate/{exported}",
            "issuers/generate/intermediate/{exported}",
        )
    ),
    Path(
        _CROSS_SIGN,
        fields={**_CSR, "exported": Ignored("this path always uses the existing key of key_ref", default="existing")},
        update=generate_csr,
        answer=responses.CSR,
        help="Generate a CSR for an existing key, for another CA to cross-sign.",
    ),
)
