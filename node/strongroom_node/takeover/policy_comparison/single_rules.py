"""Find the constraints and templates that the other server evaluates differently, whatever other rules exist."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from strongroom_node.differences import policies as differences
from strongroom_node.differences.row import Difference
from strongroom_node.policy import capability
from strongroom_node.policy.rules import PathRule
from strongroom_node.takeover.policy_comparison.routes import RouteIndex

OWN_ENTITY_RULE: Final = PathRule("identity/entity/name/{{identity.entity.name}}", capability.READ)
"""The rule of every server's `default` policy that has a name in a template."""

_METADATA_TEMPLATE: Final = re.compile(r"\{\{[^{}]*?metadata\.[^{}]*\}\}")
_NAME_TEMPLATE: Final = re.compile(r"\.name\s*\}\}")


def describe_rule_differences(rules: Iterable[PathRule], routes: RouteIndex) -> dict[Difference, str]:
    """Return the differences of a policy's rules, each with their paths. Their values may be secret."""
    paths: dict[Difference, dict[str, None]] = defaultdict(dict)
    for rule in rules:
        for difference in (*_iter_constraint_differences(rule, routes), *_iter_template_differences(rule)):
            paths[difference][rule.path] = None
    return {difference: ", ".join(each) for difference, each in paths.items()}


def _iter_constraint_differences(rule: PathRule, routes: RouteIndex) -> Iterator[Difference]:
    allowed = [value for values in rule.allowed_parameters.values() for value in values]
    if any(rule.denied_parameters.values()) or any("*" in value for value in allowed if isinstance(value, str)):
        yield differences.PARAMETER_VALUE
    elif allowed:
        yield differences.EMPTY_PARAMETER
    if allowed:
        yield differences.PARAMETER_TYPE
    names = set(rule.denied_parameters)
    if "*" in rule.allowed_parameters:
        names.update(name for name, values in rule.allowed_parameters.items() if values)
    if names and names.intersection(routes.find_overridden_fields(rule.path)):
        yield differences.OVERRIDING_FIELD
    if rule.page_limit:
        yield differences.UNLIMITED_PAGE


def _iter_template_differences(rule: PathRule) -> Iterator[Difference]:
    emptied = _METADATA_TEMPLATE.sub("", rule.path)
    if emptied != rule.path or (_NAME_TEMPLATE.search(rule.path) and rule != OWN_ENTITY_RULE):
        yield differences.TEMPLATE_SLASH
        yield differences.TEMPLATE_LOCKOUT
    # No request has an empty segment, and only a listing ends with a slash.
    decides_listing = rule.capabilities & (capability.LIST | capability.DENY)
    is_reachable = "//" not in emptied and (decides_listing or not emptied.endswith("/"))
    if emptied != rule.path and is_reachable:
        yield differences.EMPTY_TEMPLATE_DENIAL if rule.is_restriction else differences.EMPTY_TEMPLATE
