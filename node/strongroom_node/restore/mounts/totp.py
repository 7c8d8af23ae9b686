"""TOTP: a code that was accepted is not accepted again."""

from msgspec.structs import replace

from strongroom_node.engines.totp.engine import KEYS
from strongroom_node.restore.comparison import MountComparison


async def keep_decisions(comparison: MountComparison) -> None:
    """Copy the used time steps of each key."""
    records = comparison.records
    async for name, restored, current in records.narrow(KEYS.prefix).iter_changed(KEYS.decode):
        if restored.totp == current.totp:
            with records.restored.transaction() as tx:
                KEYS.put(tx, name, restored, replace(restored, used_time_steps=current.used_time_steps))
