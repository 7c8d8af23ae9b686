"""The roles of a PKI mount."""

from ipaddress import ip_address, ip_network

from msgspec.structs import replace

from strongroom_node.differences import engines
from strongroom_node.engines.pki.engine import ROLES
from strongroom_node.engines.pki.paths.roles import validate_role
from strongroom_node.engines.pki.records import Role
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.structs import is_true_or_absent, read_struct
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields


def convert_roles(mount: SourceMount) -> None:
    """Convert the roles, and omit OpenBao's CEL roles."""
    for record in mount.scan("role/"):
        with mount.item(f"roles/{record.name}", "roles") as item:
            role = _read_role(item.read_json(record))
            if not is_name(record.name):
                raise Omitted("its name is invalid")
            corrections = Corrections(mount, item, "patch")
            role = replace(role, ttl=int(corrections.cap("ttl", role.ttl, "max_ttl", role.max_ttl)))
            role = corrections.validate_struct(role, validate_role, tolerated=("not_after",))
            if role.allow_any_name or any(domain.endswith((".", "*")) for domain in role.allowed_domains):
                corrections.report_difference(engines.PKI_TRAILING_DOT)
            if role.is_not_after_limited_by_max_ttl:
                corrections.report_difference(engines.PKI_NOT_AFTER)
            ROLES.put(item.tx, record.name, None, role)
    for record in mount.scan("cel/role/"):
        mount.omit(f"cel/roles/{record.name}", "CEL roles are not supported", record)


def _read_role(fields: JSONFields) -> Role:
    fields.ignore("no_store_metadata")  # Strongroom stores no certificate metadata
    domains = _read_list(fields, "allowed_domains")
    if (base_domain := fields.text("allowed_base_domain")) and base_domain not in domains:
        domains += (base_domain,)
    return read_struct(
        fields,
        Role,
        allow_backdating=fields.text("not_before_bound") == "permit",  # only OpenBao accepts `not_before`
        allow_bare_domains=bool(fields.raw("allow_bare_domains", "allow_base_domain")),
        allow_not_after_beyond_max_ttl=False,  # OpenBao stores `permit` even if nobody has chosen it
        allow_wildcard_certificates=is_true_or_absent(fields, "allow_wildcard_certificates"),
        allowed_domains=domains,
        allowed_ip_sans_cidr=tuple(map(_read_network, fields.objects("allowed_ip_sans_cidr"))),
        ext_key_usage=fields.texts("extended_key_usage_list"),
        generate_lease=is_true_or_absent(fields, "generate_lease"),
        issuer_ref=fields.text("issuer"),
        key_bits=fields.integer("key_bits"),
        key_usage=_read_list(fields, "key_usage"),
        max_ttl=int(fields.seconds("max_ttl_duration", "max_ttl", "lease_max")),
        not_after_bound=fields.text("not_after_bound") or "permit",
        not_before_bound=fields.text("not_before_bound") or "permit",
        not_before_duration=int(fields.seconds("not_before_duration")),
        organization=_read_list(fields, "organization"),
        ou=_read_list(fields, "ou"),
        serial_number_source=fields.text("serial_number_source") or "json-csr",
        signature_bits=fields.integer("signature_bits"),
        ttl=int(fields.seconds("ttl_duration", "ttl", "lease")),
        unused_key_bits=0,  # set by `validate_role` if the key type has no configurable size
    )


def _read_list(fields: JSONFields, name: str) -> tuple[str, ...]:
    """Read a list. As in Vault, its legacy form, a comma-separated string, takes precedence."""
    values = fields.texts(f"{name}_list")
    legacy = fields.text(name)
    return tuple(legacy.split(",")) if legacy else values


def _read_network(fields: JSONFields) -> str:
    """Convert a Go `net.IPNet` to CIDR notation.

    Go writes an IPv4-mapped address as IPv4 but keeps its 128-bit mask, so only the mask's last 32 bits apply to it.
    """
    address = ip_address(fields.text("IP"))
    mask = int.from_bytes(fields.data("Mask"))
    length = (mask % (1 << address.max_prefixlen)).bit_count()
    return str(ip_network((address, length), strict=False))
