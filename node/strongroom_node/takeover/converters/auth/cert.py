"""The cert auth method."""

from typing import Any, Final

from cryptography import x509

from strongroom_node.auth.cert import config, roles
from strongroom_node.auth.cert.login import KEY_IDS_FIELD, PUBLIC_KEY_HASH_FIELD, hash_public_key
from strongroom_node.auth.cert.records import CONFIG, CRLS, ROLES, Config, Role, StoredCRL, encode_serial
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import build_request_from_record, convert_config, convert_records
from strongroom_node.takeover.converters.auth.token_fields import GO_STRUCT_FIELD_NAMES, read_token_params
from strongroom_node.takeover.errors import omit_on_error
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


def _read_config(item: Item, fields: JSONFields) -> Config:
    fields.ignore("role_cache_size")
    if fields.boolean("enable_metadata_on_failures"):
        item.report_change("enable_metadata_on_failures has no effect: a failed login returns no metadata")
    names = ("disable_binding", "enable_identity_alias_metadata", "ocsp_cache_size")
    return config.update_config(None, build_request_from_record(fields, config.PATHS, "config", *names))


def _read_role(_item: Item, fields: JSONFields) -> Role:
    token = read_token_params(fields, stored_as=GO_STRUCT_FIELD_NAMES)
    retries = fields.integer("OcspMaxRetries") if fields.has("OcspMaxRetries") else None
    request = build_request_from_record(
        fields, roles.PATHS, "certs/{name}", stored_as=_ROLE_FIELDS, ocsp_max_retries=retries
    )
    with omit_on_error(f"its certificates cannot be parsed, or their number exceeds {roles.CERTIFICATES_MAX}"):
        return roles.update_role(Role(certificate="", token=token), request)


def _read_crl(_item: Item, fields: JSONFields) -> StoredCRL:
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
