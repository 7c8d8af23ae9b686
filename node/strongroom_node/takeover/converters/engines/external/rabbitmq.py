"""The RabbitMQ engine."""

from typing import Final

import msgspec

from strongroom_node.engines.rabbitmq import config, credentials
from strongroom_node.engines.rabbitmq.engine import CONNECTION, LEASE, ROLES, RabbitMQLeaseConfig
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.items import Item

_CONNECTION_FIELDS: Final = ("connection_uri", "username", "password", "password_policy", "username_template")


def convert(mount: SourceMount) -> None:
    """Convert the connection, the lease TTLs and the roles."""
    if record := mount.get("config/connection"):
        with mount.item("config/connection", is_essential=True) as item:
            fields = item.read_json(record)
            data = {name: fields.text(name) for name in _CONNECTION_FIELDS}
            with omit_on_error("its connection_uri or username_template is invalid"):
                connection = config.parse_connection(build_request(config.PATHS, "config/connection", data))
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
            data |= {"name": record.name, "tags": fields.text("tags")}
            request = build_request(config.PATHS, "roles/{name}", data)
            ROLES.put(item.tx, ROLES.key(request), None, config.build_role(None, request))


def convert_lease(_mount: SourceMount, _item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a user."""
    if not (username := lease.internal.text("username")):
        raise Omitted("the lease has no username")
    return ConvertedLease(credentials.USER.name, {"username": username})


CONVERTER: Final = MountConverter(convert, convert_lease)
