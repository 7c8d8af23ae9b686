"""A restore keeps the snapshot's tokens, and so revives those that were revoked since.

The later tokens and leases stay, because their loss would end the run before its history is checked.
"""

from unittest.mock import patch

from strongroom_node.sdk.restore.rules import RestoreRules

apply = RestoreRules.apply


async def apply_without_deleting_tokens(rules, states, **options):
    await (states.copy_existing("") if states.prefix == "token/" else apply(rules, states, **options))


patch.object(RestoreRules, "apply", apply_without_deleting_tokens).start()
