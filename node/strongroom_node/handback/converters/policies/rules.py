"""Rewrite the rules of a policy, so that a server that lacks some of their conditions grants no more. No I/O.

A rule is never just removed, because a broader rule would then decide its paths.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from strongroom_node.handback.converters.policies.patterns import build_example, intersect, outranks
from strongroom_node.handback.converters.policies.syntax import FOREIGN_CAPABILITIES
from strongroom_node.handback.go_values import format_time
from strongroom_node.policy import capability
from strongroom_node.policy.rules import ParameterValues, PathRule


def deny(path: str) -> PathRule:
    """Return a rule that denies a pattern."""
    return PathRule(path, capability.DENY)


def restrict_rule(rule: PathRule, product: str, policy_expires_at: float) -> tuple[PathRule, str]:
    """Return the rule for the target, and how it differs if clients can notice that."""
    is_vault = product == "Vault"
    if rule.has_conditions or rule.unenforced_reason:
        return deny(rule.path), f"{product} cannot enforce control_group or mfa_methods, so such a rule denies"
    if is_vault and (rule.page_limit or rule.list_filter):
        return deny(rule.path), "Vault cannot enforce pagination_limit or a list filter, so such a rule denies"
    if rule.list_filter and not rule.capabilities & capability.LIST:
        return deny(rule.path), "OpenBao rejects a list filter without the list capability, so such a rule denies"
    if is_vault and (rule.expires_at or policy_expires_at):
        # Constraints also apply to other policies' grants of the same path, so only a denial can replace them.
        is_plain = rule == PathRule(rule.path, rule.capabilities, expires_at=rule.expires_at)
        bits = rule.capabilities & capability.DENY if is_plain else capability.DENY
        return PathRule(rule.path, bits), "Vault cannot enforce an expiry, so such a rule permanently grants nothing"
    foreign_bits = sum(capability.BITS_BY_NAME[name] for name in FOREIGN_CAPABILITIES[product])
    event_types = rule.subscribe_event_types if is_vault else ()
    restricted = replace(
        rule,
        capabilities=rule.capabilities & ~foreign_bits,
        subscribe_event_types=event_types,
        allowed_parameters=_replace_nulls(rule.allowed_parameters),
        denied_parameters=_replace_nulls(rule.denied_parameters),
    )
    return restricted, ""


def _replace_nulls(constraint: ParameterValues) -> ParameterValues:
    """Replace null, which the target cannot parse, with the empty value that it means in a request."""
    return {name: tuple("" if each is None else each for each in values) for name, values in constraint.items()}


def iter_bypasses(binding: str, exempt: Sequence[str], grants: Iterable[str]) -> Iterator[str]:
    """Yield the patterns to deny, so that no more specific grant of another policy overrides the denial of `binding`.

    Here a rule's conditions apply whichever policy grants the path, unless a rule of the same policy (`exempt`)
    outranks it. In the target, the most specific rule of all policies wins.
    """
    for grant in grants:
        overlap = intersect(binding, grant)
        if overlap is None or grant in exempt:
            continue
        example = build_example(overlap)
        if outranks(binding, grant, example) or grant == binding:
            continue
        if any(intersect(own, overlap) == overlap and outranks(own, binding, example) for own in exempt):
            continue
        # The overlap is enough if it outranks the grant on all its paths.
        yield overlap if outranks(overlap, grant, example) else grant


def format_rule(rule: PathRule) -> str:
    """Format a rule as HCL."""
    names = [name for name, bit in capability.BITS_BY_NAME.items() if rule.capabilities & bit]
    settings = {
        "required_parameters": rule.required_parameters,
        "min_wrapping_ttl": rule.min_wrapping_ttl and f"{rule.min_wrapping_ttl:f}s",
        "max_wrapping_ttl": rule.max_wrapping_ttl and f"{rule.max_wrapping_ttl:f}s",
        "pagination_limit": rule.page_limit,
        "list_scan_response_keys_filter_path": rule.list_filter and rule.list_filter.text,
        "expiration": rule.expires_at and format_time(rule.expires_at),
        "subscribe_event_types": rule.subscribe_event_types,
        "allowed_parameters": rule.allowed_parameters,
        "denied_parameters": rule.denied_parameters,
    }
    lines = [f"capabilities = {_format_value(names)}"]
    lines += [f"{name} = {_format_value(value)}" for name, value in settings.items() if value]
    return "".join((f"path {_format_value(rule.path)} {{\n", *(f"  {line}\n" for line in lines), "}\n"))


def _format_value(value: object) -> str:
    if isinstance(value, dict):
        members = (f"{_format_value(key)} = {_format_value(member)}" for key, member in value.items())
        return f"{{ {', '.join(members)} }}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_format_value, value))}]"
    return json.dumps(value, ensure_ascii=False).replace("\ue123", r"\ue123")  # HCL reserves this character
