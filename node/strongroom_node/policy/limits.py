"""The limits on the lists in policies. Each applies to one policy, and to all policies of a token together.

A tenant chooses the length of every list, and a request's cost is often the product of two of them. The manual's table
in `docs/reference/limits.md` has the same rows, which a test checks.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from strongroom_node.policy.rules import Factor, PathRule, Policy
from strongroom_storage.cache_budget import TENANT_SHARE

POLICY_SETS_BYTES_MAX: Final = 256 << 20
"""The memory budget for compiled rules, and the limit for the policies of one token of the root namespace."""

TENANT_BYTES_MAX: Final = int(POLICY_SETS_BYTES_MAX * TENANT_SHARE)
"""A tenant's share of that budget, and the limit for one of its tokens. It holds about 20,000 typical rules."""


class Limit(NamedTuple):
    """One row of the table. `keys` are the policy keys whose lists it bounds."""

    name: str
    maximum: int
    count: Callable[[Sequence[Policy]], int]
    keys: tuple[str, ...] = ()
    is_total: bool = True
    """Whether the counts of a token's policies in several namespaces add up."""

    def describe_excess(self, count: int) -> str:
        """Return the reason to reject a count, or "" if it is within the limit."""
        return f"{count} {self.name} exceed the limit of {self.maximum}" if count > self.maximum else ""


def _iter_rules(policies: Iterable[Policy]) -> Iterator[PathRule]:
    return (rule for policy in policies for rule in policy.rules)


def _sum_over_rules(count: Callable[[PathRule], int]) -> Callable[[Sequence[Policy]], int]:
    return lambda policies: sum(map(count, _iter_rules(policies)))


def _count_distinct(select: Callable[[PathRule], Iterable[str]]) -> Callable[[Sequence[Policy]], int]:
    return lambda policies: len({name for rule in _iter_rules(policies) for name in select(rule)})


def _iter_factors(policies: Iterable[Policy]) -> Iterator[Factor]:
    """Yield the factors. A control group that one policy repeats counts once, because it applies once."""
    for policy in policies:
        for group in {rule.control_group for rule in policy.rules if rule.control_group is not None}:
            yield from group.factors


def _count_items(value: Any) -> int:
    items = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return 1 + sum(map(_count_items, items))


def _count_parameters(rule: PathRule) -> int:
    return len(rule.allowed_parameters) + len(rule.denied_parameters) + len(rule.required_parameters)


def _count_parameter_values(rule: PathRule) -> int:
    lists = (*rule.allowed_parameters.values(), *rule.denied_parameters.values())
    return sum(_count_items(value) for values in lists for value in values) if lists else 0


POLICIES: Final = Limit("policies", 5000, len)
"""An entity can have a policy from each of its 4,096 groups."""

CONDITION_LIMITS: Final = (
    Limit(
        "control group factors",
        512,
        lambda policies: sum(1 for _ in _iter_factors(policies)),
        ("control_group", "factor", "identity"),
    ),
    Limit(
        "approver groups",
        2048,
        lambda policies: sum(len(each.group_names) + len(each.group_ids) for each in _iter_factors(policies)),
        ("group_names", "group_ids"),
    ),
    Limit("distinct MFA methods", 64, _count_distinct(lambda rule: rule.mfa_methods), ("mfa_methods",)),
)
"""All of these may apply to one request, and each of its approvals is compared with each factor."""

EVENT_TYPES: Final = Limit(
    "distinct event types", 128, _count_distinct(lambda rule: rule.subscribe_event_types), ("subscribe_event_types",)
)
"""Each subscription matches these against each event. There are fewer types of events than this."""

LIMITS: Final = (
    POLICIES,
    Limit(
        "characters",
        8 << 20,
        lambda policies: sum(len(policy.text) for policy in policies),
        ("capabilities", "controlled_capabilities"),  # these lists become bits, so they cost only their text
    ),
    Limit("rules", 100_000, lambda policies: sum(len(policy.rules) for policy in policies), ("path",)),
    Limit(
        "segments in one path",
        256,  # a storage key has at most 500 bytes
        lambda policies: max((rule.path.count("/") + 1 for rule in _iter_rules(policies)), default=0),
        is_total=False,
    ),
    Limit("templates", 10_000, _sum_over_rules(lambda rule: rule.path.count("{{"))),
    Limit("parameters", 20_000, _sum_over_rules(_count_parameters), ("required_parameters",)),
    Limit(
        "parameter values",
        100_000,
        _sum_over_rules(_count_parameter_values),
        ("allowed_parameters", "denied_parameters"),
    ),
    Limit(
        "policies with a control group or MFA",
        256,  # a request looks up its path in each of them
        lambda policies: sum(any(rule.has_conditions for rule in policy.rules) for policy in policies),
    ),
    *CONDITION_LIMITS,
    EVENT_TYPES,
)

type Counts = tuple[int, ...]
"""One count for each row of `LIMITS`."""


def count_lists(policies: Sequence[Policy]) -> Counts:
    """Return the counts of a token's policies in one namespace."""
    return tuple(limit.count(policies) for limit in LIMITS)


def add_counts(counts_by_namespace: Iterable[Counts]) -> Counts:
    """Return the counts of a token that has policies in several namespaces. Empty counts are skipped."""
    columns = zip(*filter(None, counts_by_namespace), strict=True)
    return tuple(sum(column) if limit.is_total else max(column) for limit, column in zip(LIMITS, columns, strict=False))


def describe_excess(counts: Counts) -> str:
    """Return the reason to reject policies with these counts, or "" if they are within all limits."""
    return next(filter(None, map(Limit.describe_excess, LIMITS, counts, strict=False)), "")


def get_bytes_max(tenant: str) -> int:
    """Return the limit on the estimated memory of one token's policies. `tenant` is "" for the root namespace."""
    return TENANT_BYTES_MAX if tenant else POLICY_SETS_BYTES_MAX


def describe_memory_excess(size_bytes: int, bytes_max: int) -> str:
    """Return the reason to reject policies with this estimated size, or "" if they fit."""
    return f"the compiled rules exceed the memory limit of {bytes_max >> 20} MiB" if size_bytes > bytes_max else ""
