"""The SSH engine: its issuers, its roles, and the leases of OTPs. Vault has one issuer, and OpenBao several."""

from typing import Any, Final

import msgspec

from strongroom_node.differences import engines
from strongroom_node.engines.ssh.engine import ROLES, ZERO_ADDRESS_ROLES, OTPRole, SigningRole
from strongroom_node.engines.ssh.issuer_store import (
    DEFAULT_ISSUER,
    DEFAULT_REFERENCE,
    OTHER_ISSUERS,
    Issuer,
    StoredCA,
    get_default_issuer,
)
from strongroom_node.engines.ssh.keypair import encode_private_key
from strongroom_node.engines.ssh.otp import OTP_PREFIX, OTPRecord
from strongroom_node.handback.context import HandbackConverter, HandbackMount, VaultSecret
from strongroom_node.handback.converters.identity.references import rewrite_role_templates
from strongroom_node.handback.converters.route_names import require_routable_name
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.lease_index.lease import Lease
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.records import Record

NOT_RETURNED: Final = (OTPRecord,)
"""The target finds an OTP by a salted hash, which cannot be computed from our hash."""

_VAULT_ROLE_VERSION: Final = 3
_OPENBAO_ROLE_VERSION: Final = 4
_TEMPLATE_FLAGS: Final = ("allowed_users_template", "allowed_domains_template", "default_user_template")

_ISSUER: Final = Layout(
    StoredCA,
    copied="name public=public_key",
    custom="private inherited_id",
    unsupported={"external_key_ref": "its external_key_ref names a key in an HSM or KMS"},
)
_SIGNING_ROLE: Final = Layout(
    SigningRole,
    copied="""algorithm_signer allow_bare_domains allow_host_certificates allow_subdomains allow_user_certificates
    allow_user_key_ids allowed_critical_options allowed_domains allowed_domains_template allowed_extensions
    allowed_user_key_lengths=allowed_user_key_types_lengths allowed_users allowed_users_template
    default_critical_options default_extensions default_extensions_template default_user default_user_template
    key_id_format allow_empty_principals issuer_ref""",
    durations="not_before_duration",
    custom="ttl max_ttl",
)
_OTP_ROLE: Final = Layout(
    OTPRole, copied="allowed_users cidr_list default_user exclude_cidr_list port allowed_users_template"
)


def convert(mount: HandbackMount) -> None:
    """Convert the issuers, the roles and the zero-address list of a mount."""
    if record := mount.get(DEFAULT_ISSUER.prefix):
        with mount.item("config/ca", "issuers") as item:
            _convert_issuer(mount, item, record, is_default=True)
    for record in mount.scan(OTHER_ISSUERS.prefix):
        with mount.item(f"issuer/{record.name}", "issuers") as item:
            _convert_issuer(mount, item, record, is_default=False)
    version = {"role_version": _OPENBAO_ROLE_VERSION if mount.handback.is_openbao else _VAULT_ROLE_VERSION}
    for record in mount.scan(ROLES.prefix):
        with mount.item(f"roles/{record.name}", "roles") as item:
            role = item.check(ROLES.decode(item.read(record)))
            require_routable_name(mount.handback, item, record.name, allows_at=True)
            if isinstance(role, OTPRole):
                fields = _OTP_ROLE.encode(role) | {"key_type": "otp"}
            else:
                fields = _encode_signing_role(mount, item, role)
            item.put(f"roles/{record.name}", rewrite_role_templates(mount.namespace, item, fields) | version)
    if record := mount.get(ZERO_ADDRESS_ROLES.prefix):
        with mount.item("config/zeroaddress") as item:
            _convert_zero_address_roles(mount, item, msgspec.msgpack.decode(item.read(record), type=list[str]))
    if next(mount.scan(OTP_PREFIX), None):
        mount.report_change("creds/", "OTPs that were not used yet stop working, because only their hashes are stored")
        mount.discard(OTP_PREFIX)


def _convert_issuer(mount: HandbackMount, item: HandbackItem, record: Record, *, is_default: bool) -> None:
    issuer = Issuer(item.read(record))
    stored = item.check(issuer.stored)
    private_text = encode_private_key(issuer.private)
    if mount.handback.is_openbao:
        fields = {"id": issuer.id, "private_key": private_text, "version": 1}
        item.put(f"config/issuer/{issuer.id}", _ISSUER.encode(stored) | fields)
        if is_default:
            item.put("config/issuers", {"default": issuer.id})
        return
    if not is_default:
        raise Omitted("Vault has only the default issuer")
    item.put("config/ca_private_key", {"key": private_text})
    item.put("config/ca_public_key", {"key": stored.public})
    if stored.name:
        item.report_change("Vault ignores its issuer_name")


def _encode_signing_role(mount: HandbackMount, item: HandbackItem, role: SigningRole) -> dict[str, Any]:
    if not mount.handback.is_openbao:
        default = get_default_issuer(mount.view)
        if role.issuer_ref not in {DEFAULT_REFERENCE, *((default.id, default.stored.name) if default else ())}:
            raise Omitted("Vault cannot enforce its issuer_ref, and would sign with the default issuer")
    if flags := [name for name in _TEMPLATE_FLAGS if getattr(role, name)]:
        mount.handback.report_difference(engines.SSH_TEMPLATE_COMMA, item, flags=", ".join(flags))
    if role.allow_host_certificates and role.allowed_domains_template:
        mount.handback.report_difference(engines.SSH_TEMPLATE_WILDCARD, item)
    ttls = {name: f"{getattr(role, name)}s" for name in ("ttl", "max_ttl")}
    return _SIGNING_ROLE.encode(role) | ttls | {"key_type": "ca"}


def _convert_zero_address_roles(mount: HandbackMount, item: HandbackItem, names: list[str]) -> None:
    returned_names = []
    for name in names:
        role = ROLES.get(mount.view, name)
        if isinstance(role, OTPRole) and role.exclude_cidr_list:
            mount.handback.report_difference(engines.SSH_ZERO_ADDRESS, item, name=name)
        else:
            returned_names.append(name)
    item.put("config/zeroaddress", {"roles": returned_names})


def convert_lease(_mount: HandbackMount, _item: HandbackItem, _lease: Lease) -> VaultSecret:
    """Convert the lease of an OTP, so that a client can still look it up and revoke it."""
    return VaultSecret("secret_otp_type", {"otp": ""})


CONVERTER: Final = HandbackConverter(convert, convert_lease=convert_lease)
