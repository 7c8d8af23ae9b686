"""The cert auth method."""

from typing import Any, Final

from strongroom_node.auth.cert.records import CRLS, REVOCATION_MARKER_KEY, ROLES, Config, Role, StoredCRL
from strongroom_node.differences import logins
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.auth.token_fields import encode_token_params
from strongroom_node.handback.go_values import format_time
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.crypto.certificates import is_ca_certificate, read_certificates
from strongroom_node.takeover.converters.auth.token_fields import GO_STRUCT_FIELD_NAMES
from strongroom_node.takeover.errors import Omitted

_CONFIG: Final = Layout(Config, copied="disable_binding enable_identity_alias_metadata ocsp_cache_size")
_ROLE: Final = Layout(
    Role,
    copied="certificate=Certificate display_name=DisplayName allowed_names=AllowedNames "
    "allowed_common_names=AllowedCommonNames allowed_dns_sans=AllowedDNSSANs allowed_email_sans=AllowedEmailSANs "
    "allowed_uri_sans=AllowedURISANs allowed_organizational_units=AllowedOrganizationalUnits "
    "allowed_organizations=AllowedOrganizations required_extensions=RequiredExtensions "
    "allowed_metadata_extensions=AllowedMetadataExtensions ocsp_enabled=OcspEnabled ocsp_fail_open=OcspFailOpen "
    "ocsp_query_all_servers=OcspQueryAllServers ocsp_servers_override=OcspServersOverride "
    "ocsp_ca_certificates=OcspCaCertificates ocsp_max_retries=OcspMaxRetries",
    durations="ocsp_this_update_max_age=OcspThisUpdateMaxAge",
    custom="token",
)
_CRL: Final = Layout(
    StoredCRL, custom="issuer serials url next_update", ignored="normalized_issuer this_update is_unverified"
)


def convert(mount: HandbackMount) -> None:
    """Convert the configuration, the roles and the CRLs. Without one of its CRLs, the mount does not return."""
    if (record := mount.get("config")) is not None:
        with mount.item("config", is_essential=True) as item:
            item.put("config", _CONFIG.encode(item.decode(record, _CONFIG)))
    for record in mount.scan(ROLES.prefix):
        with mount.item(f"certs/{record.name}", "roles") as item:
            item.put(f"cert/{record.name}", _encode_role(mount, item, record.name, item.decode(record, _ROLE)))
    for record in mount.scan(CRLS.prefix):
        with mount.item(f"crls/{record.name}", "crls", is_essential=True) as item:
            item.put(f"crls/{record.name}", _encode_crl(mount, item, item.decode(record, _CRL)))
    mount.discard(REVOCATION_MARKER_KEY)


def _encode_role(mount: HandbackMount, item: HandbackItem, name: str, role: Role) -> dict[str, Any]:
    fields = _ROLE.encode(role) | encode_token_params(mount, item, role.token, GO_STRUCT_FIELD_NAMES) | {"Name": name}
    if mount.handback.is_openbao:
        if role.allowed_organizations:
            raise Omitted("OpenBao cannot enforce its allowed_organizations")
        if role.ocsp_enabled and role.ocsp_this_update_max_age:
            raise Omitted("OpenBao cannot enforce its ocsp_this_update_max_age")
        if role.ocsp_this_update_max_age or role.ocsp_max_retries != Role(certificate="").ocsp_max_retries:
            item.report_change("OpenBao has no ocsp_max_retries or ocsp_this_update_max_age")
    if _has_other_ocsp_ca(role):
        mount.handback.report_difference(logins.OCSP_CA, item)
    return fields


def _has_other_ocsp_ca(role: Role) -> bool:
    """Return whether a CA is only in `ocsp_ca_certificates`. The target adds those to the role's trusted CAs."""
    trusted = read_certificates(role.certificate)
    responders = read_certificates(role.ocsp_ca_certificates) if role.ocsp_ca_certificates else ()
    return is_ca_certificate(trusted[0]) and any(
        is_ca_certificate(responder) and responder not in trusted for responder in responders
    )


def _encode_crl(mount: HandbackMount, item: HandbackItem, crl: StoredCRL) -> dict[str, Any]:
    if crl.issuer and crl.serials:
        mount.handback.report_difference(logins.CRL_ISSUER, item)
    return {
        "cdp": {"url": crl.url, "valid_until": format_time(crl.next_update)} if crl.url else None,
        "serials": {str(int.from_bytes(serial)): {} for serial in crl.serials},
    }


CONVERTER: Final = HandbackConverter(convert)
