"""The lockouts that a takeover has imported. Other lockouts are only in memory, so no snapshot has them."""

import math
from typing import Final

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.layout import Layout
from strongroom_node.identity.imported_lockouts import SALT_NAME, ImportedLockout
from strongroom_node.identity.lockout import resolve_lockout_settings
from strongroom_node.takeover.errors import Obsolete

_LOCKING_METHODS: Final = ("approle", "ldap", "userpass")
_LOCKOUT: Final = Layout(ImportedLockout, custom="namespace_id accessor alias locked_until")


def convert_lockouts(namespace: HandbackNamespace) -> None:
    """Write, for each lockout, the time of a failed login that keeps the user locked out at least as long."""
    handback = namespace.handback
    if any(mount.entry.type in _LOCKING_METHODS and not mount.omission for mount in namespace.mounts.values()):
        namespace.report_change(
            "sys/locked-users", "lockouts for recent failed logins end; the tuning of lockouts returns"
        )
    for record in namespace.scan("core/takeover/lockouts/"):
        with namespace.item("sys/locked-users", "lockouts") as item:
            if record.name == SALT_NAME:
                item.read(record)
                raise Obsolete
            lockout = item.decode(record, _LOCKOUT)
            owner = handback.namespaces.get(lockout.namespace_id)
            mount = None if owner is None else owner.mounts_by_accessor.get(lockout.accessor)
            if mount is None or mount.omission or lockout.locked_until <= handback.now:
                raise Obsolete
            failed_at = math.ceil(lockout.locked_until - resolve_lockout_settings({}, mount.entry).duration)
            directory = "" if handback.is_openbao else f"{lockout.namespace_id}/"
            item.put(f"core/login/lockedUsers/{directory}{lockout.accessor}/{lockout.alias}", failed_at, owner)
