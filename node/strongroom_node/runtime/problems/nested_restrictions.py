"""Find the stored restrictions of a namespace that had no effect in Vault or in release 0.10.0, and apply now."""

from contextlib import suppress
from functools import partial
from itertools import islice

from strongroom_node.policy.acl_cache import Offload
from strongroom_node.policy.mistakes.nested import describe_nested_restrictions, may_be_outranked
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.policy.rules import PathRule
from strongroom_node.policy.store import ACL_PREFIX
from strongroom_node.problems.declared import security
from strongroom_node.problems.listing import PROBLEMS_PER_CODE_MAX
from strongroom_node.problems.problem import Problem
from strongroom_node.runtime.problems.rejected_records import RESTRICTING_TEXT, iter_policy_texts
from strongroom_storage.scope import Scope


async def find_nested_restrictions(scope: Scope, path: str, offload: Offload) -> list[Problem]:
    """Return a note for each policy with such rules, and at most one more than a list shows."""
    async for _, text in iter_policy_texts(scope, ACL_PREFIX):
        if "+" in text and RESTRICTING_TEXT.search(text) and await offload(partial(_has_candidate, text)):
            break
    else:
        return []
    policies = {
        name: await offload(partial(_parse_wildcard_rules, text))
        async for name, text in iter_policy_texts(scope, ACL_PREFIX)
    }
    descriptions = await offload(partial(describe_nested_restrictions, policies))
    return [
        security.RESTRICTION_NESTED.report(rules, mount=f"{path}sys/", subject=f"{path}sys/policies/acl/{name}")
        for name, rules in islice(descriptions.items(), PROBLEMS_PER_CODE_MAX + 1)
    ]


def _has_candidate(text: str) -> bool:
    return any(map(may_be_outranked, _parse_wildcard_rules(text)))


def _parse_wildcard_rules(text: str) -> list[PathRule]:
    with suppress(PolicyInvalid):  # `find_rejected_records` reports it
        return [rule for rule in parse_policy("", text).rules if "+" in rule.path or rule.path.endswith("*")]
    return []
