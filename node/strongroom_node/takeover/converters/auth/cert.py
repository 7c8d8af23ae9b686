"""The cert auth method."""

from functools import partial
from typing import Any, Final

from cryptography import x509

from strongroom_node.auth.cert import config, roles
from strongroom_node.auth.cert.login import KEY_IDS_FIELD, PUBLIC_KEY_HASH_FIELD, hash_public_key
from strongroom_node.auth.cert.records import CONFIG, CRLS, ROLES, Config, Role, StoredCRL, encode_serial
from strongroom_node.auth.cert.trust import explain_unusable_ca
from strongroom_node.differences import logins
from strongroom_node.sdk.crypto.certificates import is_ca_certificate, read_certificates
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import GO_STRUCT_FIELD_NAMES, read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_ROLE_FIELDS: Final = {
    "allowed_common_names": "AllowedCommonNames",
    "allowed_dns_sans": "AllowedDNSSANs",
    "allowed_email_sans": "AllowedEmailSANs",
    "allowed_metadata_extensions": "AllowedMetadataExtensions",
    "allowed_names": "AllowedNames",
    "allowed_organizational_units": "AllowedOrganizationalUnits",
    "allowed_organizations": "AllowedOrganizations",
    "allowed_uri_sans": "AllowedURISANs",
    "certificate": "Certificate",
    "display_name": "DisplayName",
    "name": "Name",
    "ocsp_ca_certificates": "OcspCaCertificates",
    "ocsp_enabled": "OcspEnabled",
    "ocsp_fail_open": "OcspFailOpen",
    "ocsp_query_all_servers": "OcspQueryAllServers",
    "ocsp_servers_override": "OcspServersOverride",
    "ocsp_this_update_max_age": "OcspThisUpdateMaxAge",
    "required_extensions": "RequiredExtensions",
}


def convert(mount: SourceMount) -> None:
    """Convert the configuration, the roles and the CRLs."""
    convert_config(mount, "config", CONFIG, _read_config)
    convert_records(mount, "cert/", "certs/", "roles", ROLES, _read_role)
    convert_records(mount, "crls/", "crls/", "crls", CRLS, _read_crl, is_essential=True)


def _read_config(item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    fields.ignore("role_cache_size")
    if fields.boolean("enable_metadata_on_failures"):
        item.report_change("enable_metadata_on_failures has no effect: a failed login returns no metadata")
    names = ("disable_binding", "enable_identity_alias_metadata", "ocsp_cache_size")
    return apply_record(corrections, fields, config.PATHS, "config", partial(config.update_config, None), *names)


def _read_role(item: Item, fields: JSONFields, corrections: Corrections) -> Role:
    token = read_token_params(corrections, fields, stored_as=GO_STRUCT_FIELD_NAMES)
    retries = fields.integer("OcspMaxRetries") if fields.has("OcspMaxRetries") else None
    build = partial(roles.update_role, Role(certificate="", token=token))
    role = apply_record(
        corrections, fields, roles.PATHS, "certs/{name}", build, stored_as=_ROLE_FIELDS, ocsp_max_retries=retries
    )
    certificates = read_certificates(role.certificate)
    if is_ca_certificate(certificates[0]):  # otherwise Vault trusts only the first certificate, and not as a CA
        for number, certificate in enumerate(certificates, 1):
            if reason := explain_unusable_ca(certificate):
                item.report_change(f"the clients of its CA certificate {number} cannot log in, because that {reason}")
        responders = read_certificates(role.ocsp_ca_certificates) if role.ocsp_ca_certificates else ()
        if any(is_ca_certificate(responder) and responder not in certificates for responder in responders):
            corrections.report_difference(logins.OCSP_CA)
    return role


def _read_crl(_item: Item, fields: JSONFields, _corrections: Corrections) -> StoredCRL:
    """Return a CRL without an issuer, which Vault does not store. As in Vault, it applies to every CA."""
    distribution_point = fields.object("cdp")
    return StoredCRL(
        issuer=b"",
        serials=frozenset(encode_serial(int(number)) for number in fields.object_map("serials")),
        url=distribution_point.text("url"),
        next_update=distribution_point.time("valid_until"),
    )


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return what identifies the client: its public key if it is stored, as in OpenBao, or else its key IDs."""
    key_ids = [login.internal.data(name).hex(":") for name in ("subject_key_id", "authority_key_id")]
    if certificate := login.internal.data("certificate"):
        return {PUBLIC_KEY_HASH_FIELD: hash_public_key(x509.load_der_x509_certificate(certificate))}
    return {KEY_IDS_FIELD: key_ids}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
