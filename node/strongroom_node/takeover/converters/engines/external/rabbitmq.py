"""The RabbitMQ engine."""

from functools import partial
from typing import Final

import msgspec

from strongroom_node.engines.rabbitmq import config, credentials
from strongroom_node.engines.rabbitmq.engine import CONNECTION, LEASE, ROLES, RabbitMQLeaseConfig
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.items import Item

_CONNECTION_FIELDS: Final = ("connection_uri", "username", "password", "password_policy", "username_template")


def convert(mount: SourceMount) -> None:
    """Convert the connection, the lease TTLs and the roles."""
    if record := mount.get("config/connection"):
        with mount.item("config/connection", is_essential=True) as item:
            fields = item.read_json(record)
            data = {name: fields.text(name) for name in _CONNECTION_FIELDS}
            connection = Corrections(mount, item, "replace").apply_request(
                config.PATHS, "config/connection", data, config.parse_connection, tolerated=("username_template",)
            )
            CONNECTION.put(item.tx, "", None, connection)
    if record := mount.get("config/lease"):
        with mount.item("config/lease", is_essential=True) as item:
            fields = item.read_json(record)
            lease_config = RabbitMQLeaseConfig(
                ttl=fields.seconds("ttl", "TTL"), max_ttl=fields.seconds("max_ttl", "MaxTTL")
            )
            LEASE.put(item.tx, "", None, lease_config)
    for record in mount.scan("role/"):
        with mount.item(f"roles/{record.name}", "roles") as item:
            fields = item.read_json(record)
            data = {name: msgspec.json.encode(fields.raw(name) or {}).decode() for name in ("vhosts", "vhost_topics")}
            data["tags"] = fields.text("tags")
            corrections = Corrections(mount, item, "replace")
            role = corrections.apply_request(config.PATHS, "roles/{name}", data, partial(config.build_role, None))
            ROLES.put(
                item.tx, ROLES.key(build_request(config.PATHS, "roles/{name}", {"name": record.name})), None, role
            )


def convert_lease(_mount: SourceMount, _item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a user."""
    if not (username := lease.internal.text("username")):
        raise Omitted("the lease has no username")
    return ConvertedLease(credentials.USER.name, {"username": username})


CONVERTER: Final = MountConverter(convert, convert_lease, reuse_inputs=())
