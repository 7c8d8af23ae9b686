"""A restore leaves TOTP keys as they are, with their used codes. A deleted key returns."""

from typing import Final

from strongroom_node.engines.totp.engine import KEYS
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates


async def _merge_keys(states: RestoreStates) -> None:
    """Do what `RestoreRules.returning` does, which would report every key as changed that has validated a code."""
    async for name in iter_time_sliced(await states.list_differences(KEYS.prefix)):
        saved_key = KEYS.get(states.restored, name)
        current_key = KEYS.get(states.current, name)
        if saved_key is None:
            states.report(Outcome.KEPT, f"keys/{name}")
        elif current_key is None:
            states.report(Outcome.RETURNED, f"keys/{name}")
        elif saved_key.totp != current_key.totp:
            states.report(Outcome.CHANGED, f"keys/{name}")
    await states.copy_existing(KEYS.prefix)


RESTORE_RULES: Final = RestoreRules(merged=(KEYS.prefix,), merge=_merge_keys)
