"""Restrictions that lie wholly inside a grant, but rank below it. No I/O.

Vault's order prefers fewer `+`, so `kv/*` outranks a `deny` on `kv/+/prod/*`. Here the grant still decides, and such a
restriction then narrows that decision. It can therefore never allow a request that Vault's order denies.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from strongroom_node.policy import capability
from strongroom_node.policy.permission import Permission

NESTED_RESTRICTIONS_MAX: Final = 32
"""A request that matches more is denied, because each costs a lookup. Real policies have one or two."""


class NestedRule(NamedTuple):
    """A restriction, and the rule that applies for it: itself, or a higher-ranking rule inside it."""

    restriction: Permission
    applied: Permission


def narrow_permission(grant: Permission, nested_rules: Sequence[NestedRule]) -> Permission:
    """Return what remains of a grant under the restrictions inside it. The ACL adds their conditions."""
    bits = grant.bits
    for restriction, applied in nested_rules:
        if applied.bits & capability.DENY:
            return applied
        if applied is not restriction and (restriction.bits & capability.DENY or restriction.has_constraints):
            bits &= applied.bits  # an exception lifts the restriction only for what it grants
            if not bits:
                return Permission(restriction.pattern, capability.DENY)
    nested = tuple(applied for _, applied in nested_rules)
    permanent_bits = grant.permanent_bits
    for permission in nested:
        permanent_bits &= permission.permanent_bits
    return replace(
        grant,
        bits=bits,
        grants={bit: policies for bit, policies in grant.grants.items() if bit & bits},
        decisions={},
        page_limit=min((each.page_limit for each in (grant, *nested) if each.page_limit), default=0),
        permanent_bits=permanent_bits,
        expires_at=min(each.expires_at for each in (grant, *nested)),
        nested=nested,
    )
