"""Which records of a mount stay as they are now. All others are data, and return with the snapshot."""

from importlib import import_module
from typing import Final

from strongroom_node.restore.comparison import MountComparison
from strongroom_node.restore.rotations import keep_rotated_credentials

_DELETED: Final = {
    **dict.fromkeys(("auth/ldap", "auth/okta", "auth/radius", "auth/github"), ("user/", "deleted users")),
    "ssh": ("otp/", "used or revoked SSH OTPs"),
    "pki": ("acme/binding/", "used or deleted ACME bindings"),
}
"""The directory whose deleted records stay deleted, and their description."""

_WRITTEN: Final = {"auth/cert": "crl/"}
"""The directory whose records keep their current values. The deleted ones return."""

_UNCHANGED: Final = {
    "auth/aws": ("identity-accesslist/", "roletag-denylist/", "due/"),
    "auth/jwt": ("state/",),
    "auth/oidc": ("state/",),
}
"""The directories that stay exactly as they are: they record denials and completed logins."""

_MODULES: Final = frozenset({"auth/approle", "auth/userpass", "database", "pki", "pki-external-ca", "totp", "transit"})
"""The types whose records must be decoded. Each has a module here with a function `keep_decisions`."""


async def keep_mount_decisions(comparison: MountComparison) -> None:
    """Apply the decisions in one mount's records."""
    mount = comparison.mount
    records = comparison.records
    mount_type = f"auth/{mount.type}" if mount.is_auth else mount.type
    if mount_type in _DELETED:
        directory, description = _DELETED[mount_type]
        async for name in comparison.iter_deleted(directory):
            records.copy(directory + name)
            records.counts[description] += 1
    if mount_type in _WRITTEN:
        await records.copy_all(_WRITTEN[mount_type], with_deletions=False)
    for directory in _UNCHANGED.get(mount_type, ()):
        await records.copy_all(directory, with_deletions=comparison.has_current_data)
    await keep_rotated_credentials(comparison, mount_type)
    if mount_type in _MODULES:
        await import_module(f"{__package__}.{mount.type.replace('-', '_')}").keep_decisions(comparison)
