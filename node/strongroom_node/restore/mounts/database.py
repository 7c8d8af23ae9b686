"""Databases: the connections that `rotations.py` cannot decide about."""

from strongroom_node.engines.database.records import CONFIGS, DELETED_CONFIGS, USERS_PREFIX, Config
from strongroom_node.restore.comparison import MountComparison
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced


async def keep_decisions(comparison: MountComparison) -> None:
    """Keep the root passwords that were reset, and retain later connections until their leases' users are dropped."""
    records = comparison.records
    async for name, restored, current in records.narrow(CONFIGS.prefix).iter_changed(CONFIGS.decode):
        if _is_password_reset(restored, current):
            records.copy(CONFIGS.prefix + name)
            comparison.copy_task("rotate-root", name)
            records.counts["rotated credentials"] += 1
    async for directory in iter_time_sliced(records.current.list_page(USERS_PREFIX)):
        name = directory.removesuffix("/")
        config = CONFIGS.get(records.current, name) or DELETED_CONFIGS.get(records.current, name)
        if config is not None and CONFIGS.get(records.restored, name) is None:
            with records.restored.transaction() as tx:
                DELETED_CONFIGS.put(tx, name, None, config)


def _is_password_reset(restored: Config, current: Config) -> bool:
    """Return whether an operator has replaced a rotated password, and not with the one from before the rotation."""
    account = current.root.current_account
    return (
        bool(restored.replaced_password_hash and account.password)
        and account.username == restored.username
        and account != restored.root.current_account
        and not current.root.changed_at
        and not restored.is_rotated_out_password(account.password)
    )
