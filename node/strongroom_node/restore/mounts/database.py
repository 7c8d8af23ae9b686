"""Databases: a connection that the snapshot lacks is retained until the users of its leases are dropped."""

from strongroom_node.engines.database.records import CONFIGS, DELETED_CONFIGS, USERS_PREFIX
from strongroom_node.restore.comparison import MountComparison
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced


async def keep_decisions(comparison: MountComparison) -> None:
    """Store each such connection as a deleted one, which the engine erases with its last user."""
    records = comparison.records
    async for directory in iter_time_sliced(records.current.list_page(USERS_PREFIX)):
        name = directory.removesuffix("/")
        config = CONFIGS.get(records.current, name) or DELETED_CONFIGS.get(records.current, name)
        if config is not None and CONFIGS.get(records.restored, name) is None:
            with records.restored.transaction() as tx:
                DELETED_CONFIGS.put(tx, name, None, config)
