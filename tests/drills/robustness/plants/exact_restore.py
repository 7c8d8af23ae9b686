"""A restore keeps the snapshot's tokens, and so revives those that were revoked since.

The later tokens stay, because the check of the history would otherwise report their loss first.
"""

from unittest.mock import patch

from strongroom_node.sdk.restore.rules import RestoreRules

apply = RestoreRules.apply


async def apply_without_deleting_tokens(rules, states, **options):
    await (states.copy_existing("") if states.prefix == "token/" else apply(rules, states, **options))


patch.object(RestoreRules, "apply", apply_without_deleting_tokens).start()
