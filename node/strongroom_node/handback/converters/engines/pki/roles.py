"""The roles of a PKI mount."""

from ipaddress import ip_network
from typing import Any, Final

from strongroom_node.differences import engines
from strongroom_node.engines.pki.engine import ROLES
from strongroom_node.engines.pki.records import Role
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.engines.missing_fields import require_defaults
from strongroom_node.handback.converters.identity.references import rewrite_role_templates
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.errors import Omitted

_ROLE: Final = Layout(
    Role,
    copied="""allow_any_name allow_bare_domains allow_glob_domains allow_globs_in_identity_templates allow_ip_sans
    allow_localhost allow_subdomains allow_token_displayname allow_wildcard_certificates
    allowed_domains=allowed_domains_list allowed_domains_template allowed_other_sans allowed_serial_numbers
    allowed_uri_sans allowed_uri_sans_template allowed_user_ids basic_constraints_valid_for_non_ca client_flag
    cn_validations code_signing_flag country email_protection_flag enforce_hostnames
    ext_key_usage=extended_key_usage_list ext_key_usage_oids generate_lease issuer_ref=issuer key_type
    key_usage=key_usage_list locality no_store not_after not_after_bound not_before organization=organization_list
    ou=ou_list policy_identifiers postal_code province require_cn server_flag signature_bits street_address
    use_csr_common_name use_csr_sans use_pss serial_number_source""",
    durations="max_ttl=max_ttl_duration ttl=ttl_duration not_before_duration",
    custom="""allowed_ip_sans_cidr key_bits unused_key_bits not_before_bound allow_backdating
    allow_not_after_beyond_max_ttl""",
)


def convert_roles(mount: HandbackMount) -> None:
    """Convert the roles, and omit those with a restriction that the target lacks."""
    for record in mount.scan(ROLES.prefix):
        with mount.item(f"roles/{record.name}", "roles") as item:
            role = item.decode(record, _ROLE)
            if mount.handback.is_openbao:
                require_defaults(mount, role, "serial_number_source")
            else:
                _check_for_vault(mount, item, role)
            if (role.allow_subdomains or role.allow_glob_domains) and not role.allow_any_name:
                mount.handback.report_difference(engines.PKI_HOST_CASE, item)
            if role.is_not_after_limited_by_max_ttl:
                mount.handback.report_difference(engines.PKI_NOT_AFTER, item)
            item.put(f"role/{record.name}", rewrite_role_templates(mount.namespace, item, _encode_role(role)))


def _check_for_vault(mount: HandbackMount, item: HandbackItem, role: Role) -> None:
    if role.key_type == "mldsa":
        raise Omitted("Vault has no key_type mldsa")
    require_defaults(mount, role, "allowed_ip_sans_cidr", "not_after_bound", "not_before")
    has_globbed_templates = role.allowed_uri_sans_template or (
        role.allowed_domains_template and role.allow_glob_domains
    )
    if has_globbed_templates and not role.allow_globs_in_identity_templates:
        mount.handback.report_difference(engines.PKI_TEMPLATE_GLOB, item)
    if role.allow_backdating:
        item.report_change("Vault ignores its allow_backdating, and a request's not_before")


def _encode_role(role: Role) -> dict[str, Any]:
    # OpenBao's `permit` allows any backdating, which here also needs `allow_backdating`.
    is_backdating_limited = role.not_before_bound == "permit" and not role.allow_backdating
    networks = (ip_network(text, strict=False) for text in role.allowed_ip_sans_cidr)
    return _ROLE.encode(role) | {
        "allowed_ip_sans_cidr": [{"IP": str(net.network_address), "Mask": net.netmask.packed} for net in networks],
        "key_bits": role.unused_key_bits or role.key_bits,
        "not_before_bound": "duration" if is_backdating_limited else role.not_before_bound,
    }
