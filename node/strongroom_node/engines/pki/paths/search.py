"""Listing and search of issued certificates: by serial number, name, issuer, role, expiry and renewal status."""

from collections.abc import Iterator
from typing import Any, Final

from cryptography import x509

from strongroom_node.engines.pki import records, responses
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX, PKIEngine
from strongroom_node.engines.pki.inventory import EXPIRY_INDEX, NAME_INDEX, build_name_prefix, extract_indexed_names
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.serials import MINUTE_PREFIX_DIGITS, format_serial_key, parse_serial
from strongroom_node.engines.pki.x509.validity import IssuanceRejected, format_timestamp, parse_timestamp
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Int, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.names.hosts import is_hostname, parse_ip_address
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing

LISTED_SERIALS_MAX: Final = 50_000
"""Maximum serial numbers per response: 3 MB."""
DETAILS_MAX: Final = 1_000
"""Maximum certificates described per response, and maximum index entries scanned per search page."""
SCAN_KEYS_MAX: Final = 128
"""Number of index entries per storage read. One read is enough for most search pages."""
REPLACEMENT_CANDIDATES_MAX: Final = 100
"""How many of a host name's most recent certificates the `unreplaced` filter examines as possible replacements."""


async def list_certificates(engine: PKIEngine, request: Request) -> Response | None:
    """List the serial numbers of all stored certificates."""
    return await _list_serials(engine, request, CERTIFICATE_PREFIX, LISTED_SERIALS_MAX)


async def list_revoked(engine: PKIEngine, request: Request) -> Response | None:
    """List the serial numbers of revoked certificates."""
    return await _list_serials(engine, request, REVOKED_PREFIX, LISTED_SERIALS_MAX)


async def list_details(engine: PKIEngine, request: Request) -> Response | None:
    """List the stored certificates like `certs`, with the details of each."""
    response = await _list_serials(engine, request, CERTIFICATE_PREFIX, DETAILS_MAX)
    serials = [] if response is None or response.data is None else response.data.get("keys", [])
    details = {
        text: _load_details(engine, format_serial_key(parse_serial(text) or 0))
        async for text in iter_time_sliced(serials, cost=5)
    }
    if response is not None and details:
        response.data = {"keys": serials, "key_info": {text: detail for text, detail in details.items() if detail}}
    return response


async def _list_serials(engine: PKIEngine, request: Request, prefix: str, keys_max: int) -> Response | None:
    after, limit = request.page
    start = parse_serial(after) if after else None
    if after and start is None:
        raise BadRequest("after is not a valid serial number")
    page_size = keys_max if limit < 0 else min(limit, keys_max)
    keys = engine.view.list_page(prefix, "" if start is None else format_serial_key(start), page_size + 1)
    response = listing([format_serial(int(key, 16)) async for key in iter_time_sliced(keys[:page_size], cost=0.2)])
    if response is not None and len(keys) > page_size and page_size == keys_max:
        response.warn(
            f"the list is truncated to {keys_max} entries: "
            f"continue with after={format_serial(int(keys[page_size - 1], 16))}"
        )
    return response


def _load_details(engine: PKIEngine, serial: str) -> dict[str, Any] | None:
    packed = engine.view.get(CERTIFICATE_PREFIX + serial)
    if packed is None:
        return None
    stored = records.decode_certificate(packed)
    return _describe_certificate(engine, serial, stored, ParsedCertificate(stored.certificate))


def _describe_certificate(
    engine: PKIEngine, serial: str, stored: records.StoredCertificate, certificate: ParsedCertificate
) -> dict[str, Any]:
    return {
        "common_name": certificate.subject.get(x509.NameOID.COMMON_NAME),
        "names": extract_indexed_names(certificate),
        "not_before": format_timestamp(int(certificate.not_valid_before_utc.timestamp())),
        "not_after": format_timestamp(int(certificate.not_valid_after_utc.timestamp())),
        "issuer_id": stored.issuer,
        "role": stored.role,
        "requester": stored.requester,
        "revoked": _is_revoked(engine, serial),
    }


# --- searching


async def search(engine: PKIEngine, request: Request) -> Response | None:
    """Return a page of matching certificates. If the search is incomplete, `after` is the cursor to continue from."""
    now, limit = engine.now(), min(max(1, request.get("limit")), DETAILS_MAX)
    expires_before = _parse_time_field(request, "ends_before")
    issuer_id = engine.find_issuer(request.fields["issuer"]) if request.has("issuer") else ""
    results: dict[str, dict[str, Any]] = {}
    next_cursor, seen_serials, latest_serials_by_name = "", set[str](), dict[str, list[str]]()
    for scanned_count, cursor in enumerate(_scan_index(engine, request, now)):
        if len(results) == limit or scanned_count == DETAILS_MAX:
            break
        next_cursor, serial = cursor, cursor.rpartition("/")[2]
        packed = None if serial in seen_serials else engine.view.get(CERTIFICATE_PREFIX + serial)
        seen_serials.add(serial)
        if packed is None:
            continue
        stored = records.decode_certificate(packed)
        if (issuer_id and stored.issuer != issuer_id) or (
            request.has("role") and stored.role != request.fields["role"]
        ):
            continue
        certificate = ParsedCertificate(stored.certificate)
        not_after = int(certificate.not_valid_after_utc.timestamp())
        expires_too_late = bool(expires_before) and not_after >= expires_before
        if expires_too_late and not request.has("name"):
            next_cursor = ""
            break  # the remaining certificates expire even later
        if expires_too_late or not_after < now:
            continue
        if request.get("unreplaced", False) and (
            _is_revoked(engine, serial)
            or _has_replacement_certificate(engine, certificate, not_after, latest_serials_by_name)
        ):
            continue
        results[format_serial(int(serial, 16))] = _describe_certificate(engine, serial, stored, certificate)
    else:
        next_cursor = ""
    return Response(data={"keys": list(results), "key_info": results, "after": next_cursor})


def _is_revoked(engine: PKIEngine, serial: str) -> bool:
    return engine.view.get_modify_index(REVOKED_PREFIX + serial) > 0


def _parse_time_field(request: Request, field: str) -> int:
    """Parse an RFC 3339 query field into Unix seconds, or 0 if it is absent. Raises BadRequest."""
    text = str(request.get(field, ""))
    try:
        return parse_timestamp(text, field) if text else 0
    except IssuanceRejected as error:
        raise BadRequest(error.violation.text) from None


def _scan_index(engine: PKIEngine, request: Request, now: int) -> Iterator[str]:
    """Yield the index keys to scan: those under the requested name, or else those of unexpired certificates.

    A certificate can appear several times under a name. Without a name, the keys are ordered by expiry.
    """
    after = str(request.get("after", ""))
    prefix = EXPIRY_INDEX.rstrip("/")
    if request.has("name"):
        name = request.fields["name"].lower().rstrip(".")
        if parse_ip_address(name) is None and not is_hostname(name):
            raise BadRequest("name is neither a host name nor an IP address")
        prefix = NAME_INDEX + build_name_prefix(name)
    else:
        after = after or f"{now:010x}"
    while keys := engine.view.walk(prefix, after, SCAN_KEYS_MAX):
        yield from keys
        after = keys[-1]


def _has_replacement_certificate(
    engine: PKIEngine, certificate: ParsedCertificate, not_after: int, latest_serials_by_name: dict[str, list[str]]
) -> bool:
    """Return whether an unrevoked certificate that expires later covers all names of this one.

    `latest_serials_by_name` caches the most recent serial numbers for each name.
    """
    names = extract_indexed_names(certificate)
    if not names:
        return False
    own_serial = format_serial_key(certificate.serial_number)
    # A serial number starts with its issue time. Comparing only the minute allows for clock skew between nodes.
    earliest_serial_prefix = own_serial[:MINUTE_PREFIX_DIGITS]
    prefix = f"{NAME_INDEX}{build_name_prefix(names[0])}/"
    if prefix not in latest_serials_by_name:
        serials = [name for name in engine.view.list_page(prefix) if not name.endswith("/")]  # skip subdomains
        latest_serials_by_name[prefix] = serials[: -REPLACEMENT_CANDIDATES_MAX - 1 : -1]
    for serial in latest_serials_by_name[prefix]:
        if serial < earliest_serial_prefix:
            break
        if serial == own_serial or _is_revoked(engine, serial):
            continue
        if all(engine.view.get_modify_index(f"{NAME_INDEX}{build_name_prefix(name)}/{serial}") for name in names[1:]):
            other = records.decode_certificate(engine.view.get(CERTIFICATE_PREFIX + serial) or b"")
            if ParsedCertificate(other.certificate).not_valid_after_utc.timestamp() > not_after:
                return True
    return False


_PAGE_FIELDS: Final[dict[str, Field]] = {
    "after": Text("List only certificates with a greater serial number.", query=True),
    "limit": Int("Maximum number of serial numbers to list; 0 or less lists all.", default=-1, query=True),
}

PATHS = (
    Path(
        "certs", fields=_PAGE_FIELDS, list=list_certificates, help="List the stored certificates.", title="Certificates"
    ),
    Path(
        "certs/detailed",
        fields=_PAGE_FIELDS,
        list=list_details,
        reaches=(Equivalent(Operation.LIST, "certs/"),),
        help="List the stored certificates with their details.",
        title="Certificate details",
    ),
    Path(
        "certs/revoked",
        fields=_PAGE_FIELDS,
        list=list_revoked,
        help="List the revoked certificates.",
        title="Revoked certificates",
    ),
    Path(
        "inventory",
        fields={
            "name": Text("Only certificates for this host name, its subdomains, or this IP address.", query=True),
            "ends_before": Text(
                "Only certificates that expire before this time, such as 2030-01-31T00:00:00Z.", query=True
            ),
            "issuer": Text("Only certificates from this issuer.", query=True),
            "role": Text("Only certificates from this role.", query=True, values_from="roles"),
            "unreplaced": Bool(
                "Only unrevoked certificates that have not been replaced by a later one for the same names.", query=True
            ),
            "after": Text("Cursor to continue from: `after` of the previous response.", query=True),
            "limit": Int("Maximum number of results.", default=100, query=True),
        },
        read=search,
        response_fields=responses.INVENTORY,
        reaches=(Equivalent(Operation.LIST, "certs/", applies_to=Operation.READ),),
        help="Search the unexpired certificates.",
        title="Unexpired certificates",
    ),
)
