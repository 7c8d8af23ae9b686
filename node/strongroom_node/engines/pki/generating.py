"""Authorities that are made here: roots, and CSRs for intermediates that somebody else signs."""

from typing import Any, Final

from cryptography import x509

from strongroom_node.engines.pki import keypair
from strongroom_node.engines.pki.addresses import MISSING, filled
from strongroom_node.engines.pki.answers import FIELDS as FORMAT_FIELDS
from strongroom_node.engines.pki.answers import add_private_key, as_der, certificate_data, check_format
from strongroom_node.engines.pki.asking import FIELDS, asked_for
from strongroom_node.engines.pki.constraints import Allowed, KeyKind, decide
from strongroom_node.engines.pki.contents import (
    NOBODY,
    Contents,
    authority_contents,
    general_names,
    subject,
)
from strongroom_node.engines.pki.engine import ISSUER_DIRECTORY, KEY_DIRECTORY, PKIEngine, directory
from strongroom_node.engines.pki.inventory import entries_of, names_of, put_certificate
from strongroom_node.engines.pki.keypair import Private
from strongroom_node.engines.pki.keys import KEY_FIELDS, NO_KMS, found_key, make_key
from strongroom_node.engines.pki.publishing import publish_missing
from strongroom_node.engines.pki.records import Addresses, Role
from strongroom_node.engines.pki.registering import add_issuer, add_key, check_name
from strongroom_node.engines.pki.serials import new_serial
from strongroom_node.engines.pki.signing import Signer, SigningWay, signing_options
from strongroom_node.sdk.certificates import der_of, pem
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

SUBJECT_FIELDS: Final[dict[str, Field]] = {
    "organization": StringList("O of the subject."),
    "ou": StringList("OU of the subject."),
    "country": StringList("C of the subject: two letters."),
    "locality": StringList("L of the subject."),
    "province": StringList("ST of the subject."),
    "street_address": StringList("Street of the subject."),
    "postal_code": StringList("Postal code of the subject."),
}
AUTHORITY_FIELDS: Final[dict[str, Field]] = {
    "max_path_length": Int("How many authorities may stand below this one; any number if negative."),
    "permitted_dns_domains": StringList("The only domains for which it may issue."),
    "key_usage": StringList("What its key is for beside signing certificates and lists."),
    "ext_key_usage": StringList("What certificates below it are for, by name; anything if empty."),
    "ext_key_usage_oids": StringList("The same, by OID."),
    "not_before_duration": Duration("How long before now the certificate begins.", default=30),
    "signature_bits": Int("Bits of the hash with which an RSA key signs; 0 for the usual ones.", default=0),
    "use_pss": Bool("Whether an RSA key signs with PSS."),
}
_KINDS: Final = ("internal", "exported", "existing", "kms")


def authority_role(request: Request, **more: Any) -> Role:
    """A role that allows everything: whoever makes authorities says what they are called."""
    subject_fields: dict[str, Any] = {name: tuple(request.get(name, ())) for name in SUBJECT_FIELDS}
    return Role(
        allow_any_name=True,
        allowed_other_sans=("*",),
        allowed_serial_numbers=("*",),
        allowed_uri_sans=("*",),
        allowed_user_ids=("*",),
        client_flag=False,
        cn_validations=("disabled",),
        enforce_hostnames=False,
        ext_key_usage=tuple(request.get("ext_key_usage", ())),
        ext_key_usage_oids=tuple(request.get("ext_key_usage_oids", ())),
        key_type="any",
        key_usage=tuple(request.get("key_usage", ())),
        not_before_duration=int(request.get("not_before_duration", 30)),
        require_cn=False,
        server_flag=False,
        use_csr_sans=False,
        **subject_fields,
        **more,
    )


def path_length(request: Request, usual: int | None) -> int | None:
    """How many authorities may stand below; None for any number."""
    asked = request.get("max_path_length", usual)
    return None if asked is None or asked < 0 else int(asked)


async def _key(engine: PKIEngine, request: Request) -> Private:
    """The key of a new authority: a new one, or one that is here. Raises BadRequest."""
    exported = request.fields.get("exported", "existing")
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


def _decided(engine: PKIEngine, request: Request, role: Role) -> Allowed:
    found = decide(role, asked_for(request, role), "", engine.limits(), engine.now())
    if not isinstance(found, Allowed):
        raise BadRequest(*found[0])
    return found


def _root_addresses(engine: PKIEngine) -> Addresses:
    """The mount's addresses for a root, whose id is not known yet: those with `{{issuer_id}}` are left out."""
    try:
        return filled(engine.mount_addresses(), "", engine.cluster())
    except BadRequest:
        return Addresses()


async def generate_root(engine: PKIEngine, request: Request) -> Response | None:
    """A root: an authority that signs itself."""
    form, role = check_format(request.get("format")), authority_role(request)
    name = check_name(engine.issuers(), ISSUER_DIRECTORY, _issuer_name(engine, request))
    found = _decided(engine, request, role)
    private = await _key(engine, request)
    way = _way(request, private)
    addresses, permitted = _root_addresses(engine), tuple(request.get("permitted_dns_domains", ()))
    contents = authority_contents(role, found, addresses, path_length(request, None), permitted, None)
    public = private.public_key()
    signer = Signer(subject(role, found), private, x509.AuthorityKeyIdentifier.from_issuer_public_key(public))
    key_der = keypair.public_der(public)
    made = await engine.follow(private, signer.certificate(contents, new_serial(engine.now()), key_der, way))
    certificate = x509.load_der_x509_certificate(made.der)
    with engine.view.transaction() as tx:
        key, _ = add_key(tx, private, request.get("key_name", ""))
        issuer, _ = add_issuer(tx, certificate, name, _algorithm(private, way))
        put_certificate(tx, entries_of(made, issuer, names_of(certificate)))
        key_name = directory(tx, KEY_DIRECTORY).names[key]
    await tx.commit()
    await publish_missing(engine)
    data = certificate_data(made, pem("CERTIFICATE", made.der), (), form)
    _add_exported(data, request, private, form)
    data |= {"issuer_id": issuer, "issuer_name": name, "key_id": key, "key_name": key_name}
    response = Response(data=data, warnings=list(found.warnings))
    _warn(response, contents, addresses)
    return response


def _issuer_name(engine: PKIEngine, request: Request) -> str:
    """The name of a new root; one that is to follow another is `next`, unless that is taken."""
    name = str(request.get("issuer_name", ""))
    is_rotation = request.relative.startswith("root/rotate/")
    return "next" if is_rotation and not name and engine.issuers().find("next") is None else name


def _add_exported(data: dict[str, Any], request: Request, private: keypair.Private, form: str) -> None:
    """Show the new key to who asked for it."""
    if request.fields.get("exported") == "exported":
        block = keypair.key_block(private, request.get("private_key_format"))
        add_private_key(data, block, keypair.kind_of(private).type, form)


def _warn(response: Response, contents: Contents, addresses: Addresses) -> None:
    if contents.subject == NOBODY:
        response.warn("This issuer certificate has no subject; many clients will refuse what it issues.")
    if addresses.is_empty:
        response.warn(MISSING)


def _way(request: Request, private: Private) -> SigningWay:
    kind = keypair.kind_of(private)
    return SigningWay(keypair.wanted_hash_bits(kind.type, request.get("signature_bits")), request.get("use_pss", False))


def _algorithm(private: Private, way: SigningWay) -> str:
    """How the root was signed, which is how its lists will be."""
    kind: KeyKind = keypair.kind_of(private)
    if kind.type == "rsa":
        return f"SHA{way.hash_bits or 256}WithRSA{'PSS' if way.use_pss else ''}"
    return "Ed25519" if kind.type == "ed25519" else f"ECDSAWithSHA{min(max(kind.bits, 256), 512)}"


async def generate_csr(engine: PKIEngine, request: Request) -> Response | None:
    """A CSR, with which another authority makes an intermediate of this mount."""
    form, role = check_format(request.get("format")), authority_role(request)
    found = _decided(engine, request, role)
    private = await _key(engine, request)
    names = general_names(found)
    extensions: list[tuple[x509.ExtensionType, bool]] = [(x509.SubjectAlternativeName(names), False)] if names else []
    if request.get("add_basic_constraints", False):
        extensions.append((x509.BasicConstraints(ca=True, path_length=None), True))
    builder = x509.CertificateSigningRequestBuilder(
        subject_name=subject(role, found),
        extensions=[x509.Extension(each.oid, critical, each) for each, critical in extensions],
    )
    options = signing_options(private, _way(request, private))
    csr = await engine.run(private, lambda: builder.sign(private, **options))
    with engine.view.transaction() as tx:
        key, _ = add_key(tx, private, request.get("key_name", ""))
    await tx.commit()
    text = pem("CERTIFICATE REQUEST", der_of(csr))
    data: dict[str, Any] = {"certificate": text}
    _add_exported(data, request, private, form)
    shown = data.pop("certificate")
    response = Response(data={"csr": as_der(text) if form == "der" else shown, "key_id": key, **data})
    if engine.mount_addresses().is_empty:
        response.warn(
            f"{MISSING} Since this certificate is an intermediate, it might be useful to regenerate this certificate "
            "after fixing this problem for the root mount."
        )
    return response


_NEW_KEY: Final[dict[str, Field]] = {
    **KEY_FIELDS,
    **FIELDS,
    **SUBJECT_FIELDS,
    **AUTHORITY_FIELDS,
    **FORMAT_FIELDS,
    "exported": Text(
        "`internal`, `exported` to be shown the private key once, or `existing` for the key of `key_ref`."
    ),
    "key_ref": Text("The key that is used: `default`, its id or its name.", default="default"),
}
_ROOT: Final[dict[str, Field]] = {**_NEW_KEY, "issuer_name": Text("Name of the issuer.")}
_CSR: Final[dict[str, Field]] = {
    **_NEW_KEY,
    "add_basic_constraints": Bool("Whether the CSR says that it is for an authority, as some servers want it."),
}

PATHS = (
    *(
        Path(pattern, fields=_ROOT, update=generate_root, help="Make a root.")
        for pattern in ("root/generate/{exported}", "root/rotate/{exported}", "issuers/generate/root/{exported}")
    ),
    *(
        Path(pattern, fields=_CSR, update=generate_csr, help="Make a CSR for an intermediate.")
        for pattern in (
            "intermediate/generate/{exported}",
            "issuers/generate/intermediate/{exported}",
            "intermediate/cross-sign",
        )
    ),
)
