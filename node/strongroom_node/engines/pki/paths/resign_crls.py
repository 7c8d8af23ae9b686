"""CRLs with entries supplied by the caller: merged from other clusters of the same CA, or arbitrary.

Nothing is stored, and the mount's own CRLs are not affected.
"""

from collections.abc import Callable
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from strongroom_node.engines.pki import responses
from strongroom_node.engines.pki.crl_publisher import RevocationSigner, get_revocation_signer
from strongroom_node.engines.pki.engine import CRL_SIGNING, PKIEngine
from strongroom_node.engines.pki.paths.crl import CRL_PEM_LABEL
from strongroom_node.engines.pki.pem_input import CRL_LABELS, require_pem_block
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.crl_builder import IncrementalSigner
from strongroom_node.engines.pki.x509.der import encode_signed, get_member, replace_member
from strongroom_node.engines.pki.x509.serials import parse_serial
from strongroom_node.engines.pki.x509.signer import to_datetime
from strongroom_node.engines.pki.x509.validity import IssuanceRejected, format_timestamp, parse_timestamp
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, encode_pem, parse_pem_blocks
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, AnyValue, Field, Int, StringList, Text
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64, encode_base64
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

ENTRIES_MAX: Final = 100_000
"""Maximum entries per CRL. A CRL of that size takes more than a second to build in a thread."""

_ALGORITHM_MEMBER_INDEX: Final = 1
_ISSUER_MEMBER_INDEX: Final = 2
"""Field positions in the ASN.1 SEQUENCE TBSCertList.

The issuer name is set after encoding, because the library would re-encode it.
"""

CRLEntries = dict[int, x509.RevokedCertificate]
Extensions = list[x509.Extension[x509.ExtensionType]]

_GENERATED_EXTENSIONS: Final = frozenset(
    kind.oid
    for kind in (x509.AuthorityKeyIdentifier, x509.CRLNumber, x509.DeltaCRLIndicator, x509.IssuingDistributionPoint)
)


async def resign_crls(engine: PKIEngine, request: Request) -> Response | None:
    """Merge several CRLs, all signed by the issuer's key, into one newly signed CRL."""
    issuer = engine.get_issuer(engine.find_issuer(request.fields["issuer_ref"])).certificate
    return await _handle_signing_request(engine, request, _merge_crls, issuer, request.get("crls") or [])


def _merge_crls(issuer: ParsedCertificate, texts: list[str]) -> tuple[CRLEntries, Extensions, list[str]]:
    """Merge the CRLs' entries and collect warnings. Raises BadRequest.

    If a serial number occurs more than once, the earliest revocation time is used.
    """
    crl_entries: CRLEntries = {}
    warnings = []
    for number, text in enumerate(texts):
        require_pem_block(text, "crls", CRL_LABELS, f"failed decoding crl {number}")
        try:
            (block,) = parse_pem_blocks(text)
            crl = x509.load_der_x509_crl(block.der)
            is_signed_by_issuer = crl.is_signature_valid(issuer.public_key())
            entries = list(crl)
        except PARSE_ERRORS:
            raise BadRequest(f"failed decoding crl {number}: it is not a single PEM block with a CRL") from None
        if not is_signed_by_issuer:
            raise BadRequest(f"CRL index: {number} was not signed by requested issuer")
        _check_entry_count(len(crl_entries) + len(entries))
        for entry in entries:
            existing = crl_entries.setdefault(entry.serial_number, entry)
            if existing.revocation_date_utc != entry.revocation_date_utc:
                serial = format_serial(entry.serial_number)
                warnings.append(
                    f"Duplicate serial {serial} with different revocation times detected, using oldest revocation time"
                )
                crl_entries[entry.serial_number] = min(
                    existing, entry, key=lambda candidate: candidate.revocation_date_utc
                )
    return crl_entries, [], warnings


async def sign_revocation_list(engine: PKIEngine, request: Request) -> Response | None:
    """Sign a CRL with arbitrary entries and extensions from the request."""
    return await _handle_signing_request(
        engine, request, _parse_entries, request.get("revoked_certs"), request.get("extensions")
    )


def _parse_entries(certificates: object, raw_extensions: object) -> tuple[CRLEntries, Extensions, list[str]]:
    """Parse the CRL entries and extensions of a request. Raises BadRequest."""
    crl_entries: CRLEntries = {}
    raw_entries = _require_objects(certificates, "revoked_certs")
    _check_entry_count(len(raw_entries))
    for number, raw_entry in enumerate(raw_entries):
        serial = parse_serial(str(raw_entry.get("serial_number", "")))
        if serial is None:
            raise BadRequest(
                f"failed parsing serial_number from entry {number}: it must have at most 40 hexadecimal digits"
            )
        if serial in crl_entries:
            raise BadRequest(f"duplicate serial number: {format_serial(serial)}, entry {number}")
        time = raw_entry.get("revocation_time", "")
        try:
            text = format_timestamp(time) if isinstance(time, int) else str(time)
            revoked_at = parse_timestamp(text, "revocation_time")  # the library fails on years before 1950
            crl_entries[serial] = x509.RevokedCertificateBuilder(
                serial, to_datetime(revoked_at).replace(tzinfo=None), _parse_extensions(raw_entry.get("extensions"))
            ).build()
        except IssuanceRejected as rejection:
            raise BadRequest(
                f"failed parsing revocation_time from entry {number}: {rejection.violation.text}"
            ) from None
        except (ValueError, OverflowError, OSError) as error:
            raise BadRequest(f"entry {number} cannot be encoded: {error}") from None
    return crl_entries, _parse_extensions(raw_extensions), []


def _require_objects(value: object, field: str) -> list[dict[str, Any]]:
    if value is None:
        return []
    if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
        raise BadRequest(f"{field} must be a list of objects")
    return value


def _parse_extensions(value: object) -> Extensions:
    """Parse extensions given as `id`, `critical` and `value` (base64 of DER)."""
    parsed: dict[x509.ObjectIdentifier, x509.Extension[x509.ExtensionType]] = {}
    for raw_extension in _require_objects(value, "extensions"):
        try:
            oid = x509.ObjectIdentifier(str(raw_extension.get("id", "")))
            content = decode_base64(str(raw_extension.get("value", "")))
        except ValueError, Base64Invalid:
            raise BadRequest("an extension requires an id, such as 1.2.3.4, and a value in base64") from None
        if oid in _GENERATED_EXTENSIONS:
            raise BadRequest(f"the extension {oid.dotted_string} is reserved: it is added to the CRL automatically")
        if oid in parsed:
            raise BadRequest(f"duplicate extension id: {oid.dotted_string}")
        is_critical = str(raw_extension.get("critical", "")).lower() in {"true", "1", "t"}
        parsed[oid] = x509.Extension(oid, is_critical, x509.UnrecognizedExtension(oid, content))
    return list(parsed.values())


def _check_entry_count(count: int) -> None:
    if count > ENTRIES_MAX:
        raise BadRequest(f"a CRL signed through this endpoint can have at most {ENTRIES_MAX} entries")


async def _handle_signing_request(
    engine: PKIEngine,
    request: Request,
    parse_entries: Callable[..., tuple[CRLEntries, Extensions, list[str]]],
    *inputs: object,
) -> Response:
    """Validate the common fields, then read the entries and sign the CRL off the event loop."""
    output_format = str(request.get("format")).lower()
    if output_format not in {"pem", "der"}:
        raise BadRequest(f"unknown format value of {output_format[:64]}")
    number, base_crl_number = request.get("crl_number", 0), request.get("delta_crl_base_number")
    if number < 0:
        raise BadRequest("crl_number parameter must be 0 or greater")
    if base_crl_number < -1:
        raise BadRequest("delta_crl_base_number parameter must be -1 or greater")
    try:
        validity_seconds = int(parse_duration(str(request.get("next_update"))))
    except DurationInvalid as error:
        raise BadRequest(f"invalid value for next_update: {error}") from None
    if validity_seconds <= 0:
        raise BadRequest("next_update parameter must be greater than 0")
    revocation_signer = get_revocation_signer(engine, engine.find_issuer(request.fields["issuer_ref"]), CRL_SIGNING)
    generated_extensions: list[x509.ExtensionType] = [revocation_signer.signer.key_id, x509.CRLNumber(number)]
    if base_crl_number >= 0:
        generated_extensions.append(x509.DeltaCRLIndicator(base_crl_number))
    now = engine.now()
    body, incremental_signer, warnings = await engine.system.run_long(
        _prepare_crl, revocation_signer, generated_extensions, (now, now + validity_seconds), parse_entries, inputs
    )
    signing_steps = incremental_signer.sign()
    signature = await engine.run_steps(revocation_signer.signer.key, signing_steps)
    der = encode_signed(body, get_member(body, _ALGORITHM_MEMBER_INDEX), signature)
    return Response(
        data={"crl": encode_base64(der) if output_format == "der" else encode_pem(CRL_PEM_LABEL, der) + "\n"},
        warnings=warnings,
    )


def _prepare_crl(
    revocation_signer: RevocationSigner,
    generated_extensions: list[x509.ExtensionType],
    times: tuple[int, int],
    parse_entries: Callable[..., tuple[CRLEntries, Extensions, list[str]]],
    inputs: tuple[object, ...],
) -> tuple[bytes, IncrementalSigner, list[str]]:
    """Encode and hash the TBSCertList, and return it with its signer and any warnings. Raises BadRequest."""
    entries, extra_extensions, warnings = parse_entries(*inputs)
    extensions = [
        x509.Extension(extension.oid, isinstance(extension, x509.DeltaCRLIndicator), extension)
        for extension in generated_extensions
    ]
    this_update, next_update = (to_datetime(seconds).replace(tzinfo=None) for seconds in times)
    builder = x509.CertificateRevocationListBuilder(
        x509.Name([]), this_update, next_update, [*extensions, *extra_extensions], list(entries.values())
    )
    signer, options = revocation_signer
    # The library encodes a CRL only when it signs it. The issuer's key may be external, so a throwaway key signs here.
    body = builder.sign(Ed25519PrivateKey.generate(), None).tbs_certlist_bytes
    body = replace_member(body, _ALGORITHM_MEMBER_INDEX, signer.get_algorithm(options).identifier)
    body = replace_member(body, _ISSUER_MEMBER_INDEX, signer.name.public_bytes())
    incremental_signer = IncrementalSigner(signer, options)
    incremental_signer.update(body)
    return body, incremental_signer, warnings


_COMMON_FIELDS: Final[dict[str, Field]] = {
    "issuer_ref": Text("`default`, or the issuer's id or name.", values_from="issuers", label="Issuer"),
    "crl_number": Int("The CRL number."),
    "delta_crl_base_number": Int("Number of the base CRL for a delta CRL; -1 for a complete CRL.", default=-1),
    "next_update": Text("Validity period of the CRL.", default="72h"),
    "format": Text("Output format: pem, or der for base64-encoded DER.", default="pem", options=("pem", "der")),
}

PATHS = (
    Path(
        "issuer/{issuer_ref}/resign-crls",
        fields={
            **_COMMON_FIELDS,
            "crls": StringList("CRLs in PEM, signed by this issuer's key.", max_length=BULK_LENGTH_MAX),
        },
        update=resign_crls,
        where=Where.ANY_NODE,
        response_fields=responses.CRL,
        help="Combine the CRLs of several clusters.",
        title="Combine CRLs",
        ui_shown_if=({"key_id": True},),
    ),
    Path(
        "issuer/{issuer_ref}/sign-revocation-list",
        fields={
            **_COMMON_FIELDS,
            "revoked_certs": AnyValue(
                "Revoked certificates, each with serial_number, revocation_time and extensions.",
                max_length=BULK_LENGTH_MAX,
                max_items=ENTRIES_MAX,
            ),
            "extensions": AnyValue("Additional CRL extensions: id, critical, and value in base64."),
        },
        update=sign_revocation_list,
        where=Where.ANY_NODE,
        response_fields=responses.CRL,
        help="Sign a CRL with arbitrary entries.",
        title="Sign a CRL",
        ui_shown_if=({"key_id": True},),
    ),
)
