"""What callers ask for, in a request or in a CSR, brought into the one form that `decide` takes."""

from typing import Any, Final

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtensionOID, NameOID, SignatureAlgorithmOID

from strongroom_node.engines.pki import der
from strongroom_node.engines.pki.constraints import Asked
from strongroom_node.engines.pki.contents import CSR
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.keypair import HASHES, kind_of, public_as_written
from strongroom_node.engines.pki.lifetimes import Wish
from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.together import Steps
from strongroom_node.sdk.certificates import UNREADABLE, pem_blocks
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, StringList, Text
from strongroom_node.sdk.keys import load_subject_key
from strongroom_node.sdk.request import Request

CSR_BYTES_MAX: Final = 64 << 10
_PEM_CHARACTERS_MIN: Final = 75
"""Vault's bound: first and last line of PEM alone have 54."""
_GLOB: Final = "*"
_ECDSA: Final = {
    SignatureAlgorithmOID.ECDSA_WITH_SHA256: ec.ECDSA(HASHES[256]),
    SignatureAlgorithmOID.ECDSA_WITH_SHA384: ec.ECDSA(HASHES[384]),
    SignatureAlgorithmOID.ECDSA_WITH_SHA512: ec.ECDSA(HASHES[512]),
}

FIELDS: Final[dict[str, Field]] = {
    "common_name": Text("Common name of the subject, and one of the alternative names if it is a host or an address."),
    "alt_names": Text("Further host names and email addresses, with commas."),
    "ip_sans": StringList("IP addresses."),
    "uri_sans": StringList("URIs."),
    "other_sans": StringList("Other names, as <oid>;UTF8:<value>."),
    "serial_number": Text("Serial number in the subject, as of a device; not that of the certificate."),
    "user_ids": StringList("User ids in the subject."),
    "exclude_cn_from_sans": Bool("Whether the common name stands in the subject only."),
    "ttl": Duration("How long the certificate lasts; the role's time if not given."),
    "not_before": Text("When it begins, as 2030-01-31T00:00:00Z."),
    "not_after": Text("When it ends, in place of `ttl`."),
}


def pem_text(request: Request, field: str, what: str) -> str:
    """A field that has PEM. Raises BadRequest for what is too short for it, such as the path of a file."""
    text = str(request.get(field, ""))
    if len(text) < _PEM_CHARACTERS_MIN:
        raise BadRequest(
            f"provided {what} was too short; perhaps a path was passed to the API rather than the contents of a PEM "
            "file"
        )
    return text


def read_csr(text: str) -> Steps[CSR]:
    """A CSR whose sender has the key. Raises BadRequest."""
    data = _csr_der(text)
    try:
        csr = x509.load_der_x509_csr(data)
        signed = der.part(data, 0)  # the library would write it anew
        written = der.part(signed, 2)
        yield
        public: Any = load_subject_key(csr)
        kind = kind_of(public)
        yield
        made = CSR(csr.subject, csr.extensions, kind, public_as_written(public, kind, written))
        yield
        is_signed = _is_signed(csr, public if kind.type == "ec" else None, signed)
    except KeyError as error:
        raise BadRequest(f"certificate request could not be parsed: unknown TLS feature {error}") from None
    except UNREADABLE as error:
        raise BadRequest(f"certificate request could not be parsed: {str(error)[:200]}") from None
    if not is_signed:
        raise BadRequest("request signature invalid")
    return made


def _csr_der(text: str) -> bytes:
    if not text:
        raise BadRequest('"csr" is empty')
    if len(text) > CSR_BYTES_MAX:
        raise BadRequest(f"the csr is larger than {CSR_BYTES_MAX} bytes")
    try:
        return pem_blocks(text)[0].der
    except (ValueError, IndexError):
        raise BadRequest("csr contains no data") from None


def _is_signed(csr: x509.CertificateSigningRequest, elliptic: ec.EllipticCurvePublicKey | None, signed: bytes) -> bool:
    """Whether the sender has the key. The library would read an elliptic one again, for a fifth of the whole price."""
    way = _ECDSA.get(csr.signature_algorithm_oid)
    if way is None or elliptic is None:
        return csr.is_signature_valid
    try:
        elliptic.verify(csr.signature, signed, way)
    except InvalidSignature:
        return False
    return True


def asked_for(request: Request, role: Role, csr: CSR | None = None, *, is_verbatim: bool = False) -> Asked:
    """What a request asks for; `is_verbatim` if the CSR's subject is taken over. Raises BadRequest."""
    given = request.fields  # none of these has a default
    common_name, serial_number = given.get("common_name") or "", given.get("serial_number") or ""
    user_ids = given.get("user_ids") or ()
    if csr is not None:
        written = _subject_of(csr)
        if role.use_csr_common_name and NameOID.COMMON_NAME in written:
            common_name = written[NameOID.COMMON_NAME][-1] or common_name
        if not serial_number and NameOID.SERIAL_NUMBER in written:
            serial_number = written[NameOID.SERIAL_NUMBER][-1]
        user_ids = user_ids or written.get(NameOID.USER_ID, ())
    names = alternative_names(csr) if csr is not None and role.use_csr_sans else _given_names(given)
    return Asked(
        common_name=common_name,
        serial_number=serial_number,
        names=names.names,
        others=(*(given.get("other_sans") or ()), *names.others),
        addresses=names.addresses,
        uris=names.uris,
        user_ids=tuple(user_ids),
        times=Wish(int(given.get("ttl") or 0), given.get("not_before") or "", given.get("not_after") or ""),
        key=None if csr is None else csr.kind,
        exclude_common_name=bool(given.get("exclude_cn_from_sans")),
        source=names.source,
        keeps_subject=is_verbatim,
    )


def _given_names(given: dict[str, Any]) -> Asked:
    """The alternative names of a request that those of a CSR may take the place of."""
    names = filter(None, map(str.strip, (given.get("alt_names") or "").split(",")))
    addresses, uris = given.get("ip_sans") or (), given.get("uri_sans") or ()
    return Asked(names=tuple(dict.fromkeys(names)), addresses=tuple(addresses), uris=tuple(uris))


def _subject_of(csr: CSR) -> dict[x509.ObjectIdentifier, list[str]]:
    """What the subject says, by kind. Of several, Go reads the last."""
    found: dict[x509.ObjectIdentifier, list[str]] = {}
    for each in csr.subject:
        found.setdefault(each.oid, []).append(str(each.value))
    return found


def alternative_names(csr: CSR) -> Asked:
    """The alternative names of a CSR. Raises BadRequest for a kind that nothing here looks at."""
    names: list[str] = []
    emails, addresses, uris, others = [], [], [], []
    for extension in csr.extensions:
        for each in extension.value if extension.oid == ExtensionOID.SUBJECT_ALTERNATIVE_NAME else ():
            if type(each) is x509.DNSName:
                names.append(each.value)
            elif type(each) is x509.RFC822Name:
                emails.append(each.value)
            elif type(each) is x509.IPAddress:
                addresses.append(str(each.value))
            elif type(each) is x509.UniformResourceIdentifier:
                uris.append(each.value)
            elif type(each) is x509.OtherName:
                others.append(_read_other_name(each))
            else:
                raise BadRequest(f"the CSR has an alternative name of a kind that is not issued: {type(each).__name__}")
    return Asked(
        names=(*names, *emails), addresses=tuple(addresses), uris=tuple(uris), others=tuple(others), source="CSR"
    )


def _read_other_name(name: x509.OtherName) -> str:
    """Such a name as requests write it. Raises BadRequest for what is no text."""
    try:
        element = asn1.decode_der(asn1.TLV, name.value)
        text = bytes(element.data).decode() if element.tag_bytes[0] == 0x0C else ""  # UTF8String
    except ValueError:
        text = ""
    if not text:
        raise BadRequest("could not parse requested other SAN: only texts in UTF-8 are supported")
    return f"{name.type_id.dotted_string};UTF8:{text}"


def filled_role(engine: PKIEngine, request: Request, role: Role) -> Role:
    """The role with its templates filled in for the caller; a pattern without a value is left out.

    A value is part of a pattern then. Callers may choose theirs, so one with a * does not count, unless the role's
    author wants that.
    """
    if not (role.allowed_domains_template or role.allowed_uri_sans_template):
        return role
    entity = "" if request.auth is None else request.auth.entity_id
    refused = "" if role.allow_globs_in_identity_templates else _GLOB
    changes = {}
    for field, is_templated in (
        ("allowed_domains", role.allowed_domains_template),
        ("allowed_uri_sans", role.allowed_uri_sans_template),
    ):
        if is_templated:
            texts = (engine.system.fill_template(text, entity, refused) for text in getattr(role, field))
            changes[field] = tuple(text for text in texts if text)
    return msgspec.structs.replace(role, **changes)
