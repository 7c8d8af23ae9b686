"""Convert the lockouts of users after failed logins.

`namespace.item(...)` converts one lockout atomically. Raising `Obsolete` in its block drops the lockout.
"""

import msgspec

from strongroom_node.identity.imported_lockouts import ImportedLockout, ImportedLockouts
from strongroom_node.identity.lockout import resolve_lockout_settings
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.errors import Obsolete
from strongroom_node.takeover.formats.compression import decompress


def convert_lockouts(namespace: SourceNamespace) -> None:
    """Migrate the lockouts that have not expired. Each source record holds the time of the last failed login."""
    conversion = namespace.conversion
    lockouts = ImportedLockouts(conversion.target.barrier)
    for record in namespace.scan("core/login/lockedUsers/"):
        accessor, _, alias = record.name.removeprefix(f"{namespace.namespace.id}/").partition("/")
        mount = namespace.mounts_by_accessor.get(accessor)
        # The report names only the mount, because the alias of an AppRole login is its role ID.
        with namespace.item(f"sys/locked-users/{accessor}", "lockouts") as item:
            failed_at = msgspec.json.decode(decompress(item.read(record)), type=int)
            if mount is None or mount.omission:  # `omission` is the reason why the mount is not migrated
                raise Obsolete
            locked_until = failed_at + resolve_lockout_settings(conversion.config.user_lockout, mount.entry).duration
            if locked_until <= conversion.now:
                raise Obsolete
            lockouts.put(item.tx, ImportedLockout(namespace.namespace.id, accessor, alias, locked_until))
