"""Convert a Consul secrets engine mount and its leases from Vault's storage."""

from functools import partial
from typing import Any, Final
from uuid import UUID

from strongroom_node.engines.consul import config, credentials, roles
from strongroom_node.engines.consul.engine import ACCESS_CONFIG
from strongroom_node.engines.consul.roles import ROLES, Role
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    if record := mount.get("config/access"):
        with mount.item("config/access", is_essential=True) as item:
            fields = item.read_json(record)
            data = {name: fields.text(name) for name in config.FIELDS}
            corrections = Corrections(mount, item, "replace")
            access = corrections.apply_request(config.PATHS, "config/access", data, config.parse_config)
            ACCESS_CONFIG.put(item.tx, "", None, access)
    for record in mount.scan("policy/"):
        with mount.item(f"roles/{record.name}", "roles") as item:
            corrections = Corrections(mount, item, "replace")
            values = _read_role_fields(corrections, item.read_json(record))
            role = corrections.apply_request(roles.PATHS, "roles/{name}", values, partial(roles.build_role, None))
            ROLES.put(item.tx, ROLES.key(build_request(roles.PATHS, "roles/{name}", {"name": record.name})), None, role)


def _read_role_fields(corrections: Corrections, fields: JSONFields) -> dict[str, Any]:
    if fields.text("token_type") == "management":  # if converted, the role would issue unrestricted tokens
        raise corrections.build_omission("token_type", "requires the ACL system that Consul 1.11 removed", "client")
    return {
        **{name: fields.text(name) for name in ("policy", "token_type", "consul_namespace", "partition")},
        **{name: fields.texts(name) for name in ("policies", "consul_roles", "service_identities", "node_identities")},
        "local": fields.boolean("local"),
        "ttl": fields.seconds("lease"),
        "max_ttl": fields.seconds("max_ttl"),
    }


def convert_lease(mount: SourceMount, _item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a Consul token. Vault stores the token's accessor in the lease's `token` field."""
    if lease.internal.text("version") != "token":
        raise Omitted("it is a token of the legacy ACL system, removed in Consul 1.11")
    role_name = lease.internal.text("role")
    role = ROLES.get(mount.view, role_name) or Role()
    internal = {
        "accessor": str(UUID(lease.internal.text("token"))),
        "role": role_name,
        "ns": lease.data.get("consul_namespace", role.consul_namespace),  # a renewed lease has no `data`
        "partition": lease.data.get("partition", role.partition),
    }
    return ConvertedLease(credentials.TOKEN.name, internal)


CONVERTER: Final = MountConverter(convert, convert_lease)
