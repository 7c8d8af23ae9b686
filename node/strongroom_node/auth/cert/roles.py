"""Create, read and update roles of the cert auth method."""

from typing import Final

import msgspec
from cryptography import x509

from strongroom_node.auth.cert.records import ROLES, Role
from strongroom_node.auth.cert.trust import allows_client_auth
from strongroom_node.sdk.certificates import is_ca_certificate, read_certificates
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, Name, StringList, Text
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token_fields import REPLACED_FIELDS, TOKEN_FIELDS, parse_token_params

CERTIFICATES_MAX: Final = 64
"""Limit per role. Every login searches these certificates."""

_FIELDS: Final[dict[str, Field]] = {
    "certificate": Text("Authorities whose certificates may log in, or one client's own certificate, in PEM."),
    "display_name": Text("What tokens are called; the role's name unless given."),
    "allowed_names": StringList("Patterns for the common name, or a DNS or email name; one has to match."),
    "allowed_common_names": StringList("Patterns for the common name."),
    "allowed_dns_sans": StringList("Patterns for DNS names; one name has to match one."),
    "allowed_email_sans": StringList("Patterns for email addresses; one address has to match one."),
    "allowed_uri_sans": StringList("Patterns for URIs; one URI has to match one."),
    "allowed_organizational_units": StringList("Patterns for organisational units; one unit has to match one."),
    "allowed_organizations": StringList("Patterns for organizations; at least one organization must match."),
    "required_extensions": StringList("Extensions that must be there, as number:pattern or hex:number:pattern."),
    "allowed_metadata_extensions": StringList("Numbers of extensions that become metadata of the token."),
    "ocsp_enabled": Bool("Ask the authority's OCSP server whether the certificate was revoked."),
    "ocsp_fail_open": Bool("Let clients in while no OCSP server answers."),
    "ocsp_query_all_servers": Bool("Ask every OCSP server; all of them have to agree."),
    "ocsp_servers_override": StringList("Addresses of OCSP servers, in place of those that certificates name."),
    "ocsp_ca_certificates": Text("Further certificates that OCSP answers may be signed with, in PEM."),
    "ocsp_max_retries": Int("How often a failed OCSP request is retried, within 5 seconds for each server."),
    "ocsp_this_update_max_age": Duration("Reject an OCSP response whose thisUpdate is older than this; 0 for any age."),
    "lease": Duration("Use token_ttl.", deprecated=True),
}


def _update_role(before: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest if the result is invalid."""
    role = before or Role(certificate="")
    token = role.token
    if request.has("lease"):
        token = msgspec.structs.replace(token, ttl=request.fields["lease"])
    role = apply_request_fields(role, request, token=parse_token_params(request, token))
    if role.ocsp_max_retries < 0:
        raise BadRequest("ocsp_max_retries cannot be negative")
    role = msgspec.structs.replace(role, display_name=role.display_name or request.fields["name"])
    _validate_certificates(role)
    return role


def _validate_certificates(role: Role) -> None:
    """Raise BadRequest for certificates that are malformed or could never be used to log in."""
    certificates = _parse_certificates(role.certificate, "failed to parse certificate")
    if role.ocsp_ca_certificates:
        _parse_certificates(role.ocsp_ca_certificates, "failed to parse ocsp_ca_certificates")
    if not is_ca_certificate(certificates[0]) and not allows_client_auth(certificates[0]):
        raise BadRequest("nonCA certificates should have TLS client authentication set as an extended key usage")


def _parse_certificates(pem: str, refusal: str) -> tuple[x509.Certificate, ...]:
    try:
        certificates = read_certificates(pem)
    except ValueError:
        raise BadRequest(refusal) from None
    if len(certificates) > CERTIFICATES_MAX:
        raise BadRequest(f"more than {CERTIFICATES_MAX} certificates")
    return certificates


PATHS = ROLES.paths(
    "certs/{name}",
    fields={
        "name": Name("Name of the role."),
        **_FIELDS,
        **TOKEN_FIELDS,
        **{name: REPLACED_FIELDS[name] for name in ("bound_cidrs", "max_ttl", "period", "policies", "ttl")},
    },
    describe=Role.describe,
    decide=_update_role,
    help="Manage whose certificates may log in.",
    list_help="List roles.",
)
