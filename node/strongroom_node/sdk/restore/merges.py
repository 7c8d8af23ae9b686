"""Steps for a `RestoreRules.merge` whose records depend on each other, or on an external system."""

from collections.abc import Callable

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.restore.rules import report_current_records
from strongroom_node.sdk.restore.states import Outcome, RestoreStates


async def keep_current_records[T](states: RestoreStates, path: str, records: Records[T]) -> dict[str, T]:
    """Copy the current records, and return the deleted ones by key. The caller decides which of those return."""
    keys = iter_time_sliced(await report_current_records(states, path, records))
    deleted = {key: record async for key in keys if (record := records.get(states.restored, key)) is not None}
    await states.copy(records.prefix)
    return deleted


async def merge_roles[T](
    states: RestoreStates, path: str, records: Records[T], merge: Callable[[str, T, T | None], T]
) -> None:
    """Keep the later roles, and store `merge(key, snapshot_role, current_role)` for each changed or deleted one."""
    async for key in iter_time_sliced(await states.list_differences(records.prefix)):
        if (role := records.get(states.restored, key)) is not None:
            with states.restored.transaction() as tx:
                records.put(tx, key, role, merge(key, role, records.get(states.current, key)))
    for key in await states.copy_later(records.prefix):
        states.report(Outcome.KEPT, path + records.decode_name(key))


async def report_former_config(states: RestoreStates) -> None:
    """Name a `config` that is data and has changed, because it brings back the keys or secrets that were replaced."""
    if await states.list_changed("config"):
        states.report(Outcome.RETURNED, "config")
