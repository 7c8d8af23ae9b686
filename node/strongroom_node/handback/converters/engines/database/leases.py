"""The leases of database users."""

from typing import Final

from strongroom_node.engines.database.records import (
    CONFIGS,
    DELETED_CONFIGS,
    ROLES,
    build_user_key,
)
from strongroom_node.handback.context import HandbackMount, VaultSecret
from strongroom_node.handback.converters.engines.database.connections import require_returned
from strongroom_node.handback.go_values import encode_json
from strongroom_node.handback.items import HandbackItem
from strongroom_node.lease_index.lease import Lease
from strongroom_node.takeover.converters.engines.external.database import list_hosts
from strongroom_node.takeover.errors import Obsolete, Omitted

_MONGODB_DEFAULT_DATABASE: Final = "admin"


def convert_lease(mount: HandbackMount, item: HandbackItem, lease: Lease) -> VaultSecret:
    """Convert the lease of a user.

    The target revokes with the connection and statements of the lease's role, and uses those in the lease only if the
    role does not exist. Where that would miss the user, the lease gets a role name that cannot exist.
    """
    user = lease.internal
    db_name = user["db_name"]
    require_returned(mount, db_name)
    _require_own_user(mount, lease)
    role_name = user["role"]
    role = ROLES.get(mount.view, role_name)
    is_role_current = role is not None and role.db_name == db_name
    statements = role.revocation_statements if role and is_role_current else user["revocation_statements"]
    is_detached = role is not None and not is_role_current
    if not statements and user.get("database", "") not in {"", _MONGODB_DEFAULT_DATABASE}:
        statements = (encode_json({"db": user["database"]}).decode(),)
        is_detached = True
    if is_detached:
        item.report_change(f"users of {role_name} cannot be renewed, because that role would not revoke them")
        role_name = f"{role_name}:{db_name}"
    config = CONFIGS.get(mount.view, db_name) or DELETED_CONFIGS.get(mount.view, db_name)
    if config is not None and "hosts" in user and not config.is_external:
        hosts = list_hosts(config.plugin_name, config.connection_url, config.host, config.port)
        if set(user["hosts"]).isdisjoint((*hosts, *config.moved_from)):
            raise Omitted(f"{user['username']} was created on another server than {db_name} names now: revoke it first")
    internal = {"username": user["username"], "role": role_name, "db_name": db_name}
    return VaultSecret("creds", internal | {"revocation_statements": statements or None})


def _require_own_user(mount: HandbackMount, lease: Lease) -> None:
    """Reject a lease whose name may belong to another user, whom the target would delete."""
    user = lease.internal
    if not user["username"]:  # an external plugin had not chosen the name yet
        raise Obsolete
    if user.get("mark"):
        raise Omitted(f"the creation of {user['username']} was interrupted: delete that user if it is not in use")
    if "lease" in user and mount.view.get(build_user_key(user["db_name"], user["username"])) != user["lease"].encode():
        raise Obsolete
