"""Create, read and update roles of the cert auth method."""

from typing import Final

import msgspec
from cryptography import x509

from strongroom_node.auth.cert.records import ROLES, Role
from strongroom_node.auth.cert.trust import allows_client_auth, complete_pinned_chain
from strongroom_node.sdk.crypto.certificates import is_ca_certificate, read_certificates
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, Name, StringList, Text
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params

CERTIFICATES_MAX: Final = 64
"""Maximum number of certificates in each PEM bundle of a role. Every login searches the trusted certificates."""

_FIELDS: Final[dict[str, Field]] = {
    "certificate": Text("Trusted CA certificates, or a single client certificate, in PEM.", common=True, syntax="file"),
    "display_name": Text("Display name of tokens. Default: the role's name."),
    "allowed_names": StringList("Patterns for the common name, DNS SANs or email SANs; at least one must match."),
    "allowed_common_names": StringList("Patterns for the common name."),
    "allowed_dns_sans": StringList("Patterns for DNS SANs; at least one SAN must match."),
    "allowed_email_sans": StringList("Patterns for email SANs; at least one SAN must match."),
    "allowed_uri_sans": StringList("Patterns for URI SANs; at least one SAN must match."),
    "allowed_organizational_units": StringList("Patterns for organizational units; at least one unit must match."),
    "allowed_organizations": StringList("Patterns for organizations; at least one organization must match."),
    "required_extensions": StringList("Required extensions, as oid:pattern or hex:oid:pattern."),
    "allowed_metadata_extensions": StringList("OIDs of extensions to add to the token's metadata."),
    "ocsp_enabled": Bool("Check the certificate's revocation status with OCSP."),
    "ocsp_fail_open": Bool("Allow logins if no OCSP server responds."),
    "ocsp_query_all_servers": Bool("Query all OCSP servers, and require that they agree."),
    "ocsp_servers_override": StringList("URLs of OCSP servers to use instead of those in the certificate."),
    "ocsp_ca_certificates": Text("Additional certificates that may sign OCSP responses, in PEM.", syntax="file"),
    "ocsp_max_retries": Int("Maximum retries of a failed OCSP request, within a 5-second timeout per server."),
    "ocsp_this_update_max_age": Duration(
        "Reject an OCSP response whose thisUpdate is older than this; 0 for no limit."
    ),
    "lease": Duration("Use token_ttl.", deprecated=True),
}


def _validate_role(role: Role) -> None:
    """Raise BadRequest if a certificate is malformed, or if the role's OCSP check could never run.

    Vault stores roles with such a check, so a takeover does too.
    """
    first, *others = _parse_certificates(role.certificate, "failed to parse certificate")
    if role.ocsp_ca_certificates:
        others += _parse_certificates(role.ocsp_ca_certificates, "failed to parse ocsp_ca_certificates")
    if role.ocsp_enabled and not is_ca_certificate(first) and len(complete_pinned_chain(first, tuple(others))) == 1:
        raise BadRequest(
            "ocsp_enabled cannot apply without the client certificate's issuer, so a revoked certificate would log "
            "in: append the issuer to certificate, or set ocsp_enabled=false"
        )


def update_role(old_role: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest if the result is invalid."""
    role = old_role or Role(certificate="")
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


def _parse_certificates(pem: str, error_message: str) -> tuple[x509.Certificate, ...]:
    try:
        certificates = read_certificates(pem)
    except ValueError:
        raise BadRequest(error_message) from None
    if len(certificates) > CERTIFICATES_MAX:
        raise BadRequest(f"a PEM bundle can contain at most {CERTIFICATES_MAX} certificates")
    return certificates


RECORD_CHECK: Final = RecordCheck("certs/", ROLES, _validate_role)

PATHS = ROLES.paths(
    "certs/{name}",
    fields={
        "name": Name("Name of the role."),
        **_FIELDS,
        **TOKEN_FIELDS,
        **{name: DEPRECATED_TOKEN_FIELDS[name] for name in ("bound_cidrs", "max_ttl", "period", "policies", "ttl")},
    },
    describe=Role.describe,
    build_record=RECORD_CHECK.wrap_builder(update_role),
    help="Manage roles, which define the certificates that may log in.",
    list_help="List roles.",
    title="Trusted certificate",
    form_sections={"Constraints": "allowed_* required_*", "OCSP": "ocsp_*"},
)
