"""Userpass: a changed password stays changed."""

from strongroom_node.auth.userpass.engine import USERS
from strongroom_node.restore.comparison import MountComparison


async def keep_decisions(comparison: MountComparison) -> None:
    """Keep each user with another password whole: it may be a namesake, who must not get the former user's policies."""
    users = comparison.records.narrow(USERS.prefix)
    async for name, restored, current in users.iter_changed(USERS.decode):
        if restored.password_hash != current.password_hash:
            users.copy(name)
            users.counts["changed passwords"] += 1
