"""The database engine: connections, roles, static roles and the leases of users."""

from typing import Final

from strongroom_node.engines.database.plugins.mongodb_statements import RoleGrant, UserStatement
from strongroom_node.engines.database.records import USERS_PREFIX
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.engines.database.connections import convert_connections
from strongroom_node.handback.converters.engines.database.leases import convert_lease
from strongroom_node.handback.converters.engines.database.roles import convert_roles

NOT_RETURNED: Final = (RoleGrant, UserStatement)
"""Parsed statements, which are stored as text."""


def convert(mount: HandbackMount) -> None:
    """Convert the connections, and then the roles whose connections were not omitted."""
    convert_connections(mount)
    convert_roles(mount)
    mount.discard(USERS_PREFIX)


CONVERTER: Final = HandbackConverter(convert, convert_lease=convert_lease)
