"""The Nomad engine."""

from functools import partial
from typing import Final
from uuid import UUID

from strongroom_node.engines.nomad import config, credentials, roles
from strongroom_node.engines.nomad.config import LEASE_CONFIG, LeaseConfig
from strongroom_node.engines.nomad.engine import ACCESS_CONFIG
from strongroom_node.engines.nomad.roles import ROLES
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.items import Item

_ACCESS_STRING_FIELDS: Final = ("address", "token", "ca_cert", "client_cert", "client_key")


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    if record := mount.get("config/access"):
        with mount.item("config/access", is_essential=True) as item:
            fields = item.read_json(record)
            access = {name: fields.text(name) for name in _ACCESS_STRING_FIELDS}
            data = {**access, "max_token_name_length": fields.integer("max_token_name_length")}
            build = partial(config.update_config, None)
            access_config = Corrections(mount, item).apply_request(config.PATHS, "config/access", data, build)
            ACCESS_CONFIG.put(item.tx, "", None, access_config)
    if record := mount.get("config/lease"):
        with mount.item("config/lease", is_essential=True) as item:  # without it, tokens would live longer
            fields = item.read_json(record)
            LEASE_CONFIG.put(
                item.tx, "", None, LeaseConfig(ttl=fields.seconds("ttl"), max_ttl=fields.seconds("max_ttl"))
            )
    for record in mount.scan("role/"):
        with mount.item(f"role/{record.name}", "roles") as item:
            fields = item.read_json(record)
            values = {
                "policies": fields.texts("policies"),
                "type": fields.text("type") or None,
                "global": fields.boolean("global"),
            }
            corrections = Corrections(mount, item, "replace")
            role = corrections.apply_request(roles.PATHS, "role/{name}", values, partial(roles.update_role, None))
            ROLES.put(item.tx, ROLES.key(build_request(roles.PATHS, "role/{name}", {"name": record.name})), None, role)


def convert_lease(_mount: SourceMount, _item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a token."""
    return ConvertedLease(credentials.TOKEN.name, {"accessor_id": str(UUID(lease.internal.text("accessor_id")))})


CONVERTER: Final = MountConverter(convert, convert_lease, reuse_inputs=())
