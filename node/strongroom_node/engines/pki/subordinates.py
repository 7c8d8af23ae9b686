"""Authorities that are signed here for others: intermediates, and roots that change hands."""

from typing import Final

import msgspec
from cryptography import x509
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki.addresses import MISSING
from strongroom_node.engines.pki.answers import FIELDS as FORMAT_FIELDS
from strongroom_node.engines.pki.answers import certificate_data, check_format, texts_of
from strongroom_node.engines.pki.asking import FIELDS, asked_for, read_csr
from strongroom_node.engines.pki.certifying import issuing_by, require_issuing
from strongroom_node.engines.pki.constraints import Allowed, decide
from strongroom_node.engines.pki.contents import Contents, address_extensions, authority_contents
from strongroom_node.engines.pki.der import extension
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.generating import AUTHORITY_FIELDS, SUBJECT_FIELDS, authority_role, path_length
from strongroom_node.engines.pki.inventory import entries_of, names_of, put_certificate
from strongroom_node.engines.pki.keypair import kind_of, public_der
from strongroom_node.engines.pki.serials import new_serial
from strongroom_node.engines.pki.signing import SigningWay, read_back
from strongroom_node.sdk.certificates import UNREADABLE, is_authority, pem, pem_blocks, readable
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Text
from strongroom_node.sdk.keys import load_subject_key
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_NO_BELOW: Final = (
    "Max path length of the signed certificate is zero. This certificate cannot be used to issue intermediate CA "
    "certificates."
)
_OUTLIVES: Final = (
    "The expiration time for the signed certificate is after the CA's expiration time. If the new certificate is not "
    "treated as a root, validation paths with the certificate past the issuing CA's expiration time will fail."
)
_OURS: Final = frozenset(
    {
        ExtensionOID.SUBJECT_KEY_IDENTIFIER,
        ExtensionOID.AUTHORITY_KEY_IDENTIFIER,
        ExtensionOID.AUTHORITY_INFORMATION_ACCESS,
        ExtensionOID.CRL_DISTRIBUTION_POINTS,
        ExtensionOID.FRESHEST_CRL,
    }
)


async def sign_intermediate(engine: PKIEngine, request: Request) -> Response | None:
    """A certificate for an authority below this one."""
    form, csr = check_format(request.get("format")), await engine.together.follow(read_csr(request.get("csr", "")))
    by = issuing_by(engine, request.get("issuer_ref"))
    name, issuer = by.name, by.issuer
    if issuer.path_length == 0:
        raise BadRequest("signing certificate has a max path length of zero, and cannot issue further CA certificates")
    role = authority_role(request)
    role = msgspec.structs.replace(role, use_csr_common_name=not request.get("common_name", ""))
    limits = engine.limits(issuer)
    if limits.behavior != "always_enforce_err":
        limits = msgspec.structs.replace(limits, behavior="permit")
    taken_over = csr if request.get("use_csr_values", False) else None
    found = decide(role, asked_for(request, role, csr, is_verbatim=taken_over is not None), "", limits, by.now)
    if not isinstance(found, Allowed):
        raise BadRequest(*found[0])
    below = None if issuer.path_length is None else issuer.path_length - 1
    depth = path_length(request, below)
    permitted = tuple(request.get("permitted_dns_domains", ()))
    contents = authority_contents(role, found, by.addresses, depth, permitted, taken_over)
    engine.require_active()
    way = SigningWay(request.get("signature_bits"), request.get("use_pss", False))
    made = await engine.follow(by.signer.private, by.signer.certificate(contents, new_serial(by.now), csr.key, way))
    entries = entries_of(made, name, names_of(read_back(made)))
    with engine.view.transaction() as tx:
        require_issuing(tx, name)
        put_certificate(tx, entries)
    await tx.commit()
    above = texts_of(by.way)
    data = certificate_data(made, issuer.text, above, form)
    own = certificate_data(made, issuer.text, (), "der" if form == "der" else "pem")["certificate"]
    data["ca_chain"] = [own, *data["ca_chain"]]
    warnings = (
        (_OUTLIVES, contents.ends > issuer.ends),
        (MISSING, by.addresses.is_empty),
        (_NO_BELOW, depth == 0),
    )
    return Response(data=data, warnings=[*(text for text, is_so in warnings if is_so), *found.warnings])


async def sign_self_issued(engine: PKIEngine, request: Request) -> Response | None:
    """A root of others, signed by this authority: whoever trusts this one trusts it too."""
    root = _read_root(request.get("certificate", ""))
    by = issuing_by(engine, request.get("issuer_ref"))
    issuer = by.issuer
    if request.get("require_matching_certificate_algorithms", False):
        kinds = [kind_of(certificate.public_key()).type for certificate in (root, issuer.certificate)]
        if kinds[0] != kinds[1]:
            raise BadRequest(f"the certificate's key is of type {kinds[0]}, the issuer's of type {kinds[1]}")
    contents = Contents(
        subject=root.subject.public_bytes(),
        begins=int(root.not_valid_before_utc.timestamp()),
        ends=int(root.not_valid_after_utc.timestamp()),
        extensions={
            **{
                each.oid: extension(each.value, critical=each.critical)
                for each in root.extensions
                if each.oid not in _OURS
            },
            **address_extensions(by.addresses),
        },
    )
    key = public_der(root.public_key())  # type: ignore[arg-type]  # its kind is known
    signing = by.signer.certificate(contents, root.serial_number, key, SigningWay())
    made = await engine.follow(by.signer.private, signing)
    return Response(data={"certificate": pem("CERTIFICATE", made.der), "issuing_ca": issuer.text})


def _read_root(text: str) -> x509.Certificate:
    try:
        blocks = pem_blocks(text)
        certificate = readable(x509.load_der_x509_certificate(blocks[0].der))
        kind_of(load_subject_key(certificate))
    except (*UNREADABLE, IndexError):
        raise BadRequest("certificate could not be PEM-decoded") from None
    if not is_authority(certificate):
        raise BadRequest("given certificate is not a CA certificate")
    if certificate.subject != certificate.issuer:
        raise BadRequest("given certificate is not self-issued")
    return certificate


_INTERMEDIATE: Final[dict[str, Field]] = {
    **FIELDS,
    **SUBJECT_FIELDS,
    **AUTHORITY_FIELDS,
    **FORMAT_FIELDS,
    "csr": Text("The CSR in PEM.", required=True),
    "use_csr_values": Bool("Whether subject and extensions are those of the CSR."),
    "issuer_ref": Text("The issuer that signs: `default`, its id or its name.", default="default"),
}
_SELF_ISSUED: Final[dict[str, Field]] = {
    "certificate": Text("The root in PEM.", required=True),
    "require_matching_certificate_algorithms": Bool("Whether its key must be of the issuer's type."),
    "issuer_ref": Text("The issuer that signs: `default`, its id or its name.", default="default"),
}

PATHS = (
    *(
        Path(pattern, fields=_INTERMEDIATE, update=sign_intermediate, help="Sign the CSR of an intermediate.")
        for pattern in ("root/sign-intermediate", "issuer/{issuer_ref}/sign-intermediate")
    ),
    *(
        Path(pattern, fields=_SELF_ISSUED, update=sign_self_issued, sudo=True, help="Sign a root of others.")
        for pattern in ("root/sign-self-issued", "issuer/{issuer_ref}/sign-self-issued")
    ),
)
