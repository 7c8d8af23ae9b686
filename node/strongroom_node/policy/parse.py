"""Parser for ACL policies in HCL or JSON. Error messages match those that Vault's clients expect."""

import base64
import binascii
import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from strongroom_node import hcl
from strongroom_node.policy import capability
from strongroom_node.policy.conditions import ConditionInvalid, parse_control_group, parse_list_filter, parse_names
from strongroom_node.policy.event_types import normalize_event_pattern
from strongroom_node.policy.limits import CONDITION_LIMITS, EVENT_TYPES
from strongroom_node.policy.rules import ListFilter, PathRule, Policy
from strongroom_node.policy.template import TemplateInvalid, check_template
from strongroom_node.sdk.errors import format_multierror
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration

_LIST_FILTER_KEY: Final = "list_scan_response_keys_filter_path"
_TOP_KEYS: Final = frozenset({"name", "path"})
_CONDITION_KEYS: Final = frozenset({"control_group", "mfa_methods", "subscribe_event_types"})
_COMMON_KEYS: Final = frozenset({"capabilities"})
"""The keys of a typical rule. If a rule has no others, the parser skips parameters, TTLs and limits."""
_PATH_KEYS: Final = frozenset(
    {
        "comment",
        "policy",
        "capabilities",
        "allowed_parameters",
        "denied_parameters",
        "required_parameters",
        "min_wrapping_ttl",
        "max_wrapping_ttl",
        "pagination_limit",
        "expiration",
        _LIST_FILTER_KEY,
        *_CONDITION_KEYS,
    }
)


class PolicyInvalid(ValueError):
    """The policy is invalid. The message starts with `failed to parse policy: `."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"failed to parse policy: {reason}")


class _ParseError(ValueError):
    """A parse error without the prefix that PolicyInvalid adds."""


def decode_policy_text(text: str) -> str:
    """Return the policy text of a request, decoded if the entire text is base64."""
    try:
        return base64.b64decode("".join(text.split("\n")).replace("\r", ""), validate=True).decode() or text
    except binascii.Error, ValueError:
        return text


def parse_policy(name: str, text: str) -> Policy:
    """Parse the rules of a policy. Raises PolicyInvalid."""
    try:
        tree = hcl.parse(text)
        _check_keys(tree, _TOP_KEYS)
        _parse_string(tree.find("name"), "name")
        invalid_conditions: list[str] = []
        rules = tuple(_parse_rule(path, body, line, invalid_conditions) for path, body, line in _iter_path_blocks(tree))
        return _enforce_limits(Policy(name, rules, text, tuple(invalid_conditions)))
    except (hcl.HCLError, _ParseError) as error:
        raise PolicyInvalid(str(error)) from None


def _enforce_limits(policy: Policy) -> Policy:
    """Return the policy, in which conditions and event types above their limits fail closed as invalid ones do.

    Such a policy can no longer be written, but an earlier release or a takeover may have stored it.
    """
    if not any(rule.has_conditions or rule.subscribe_event_types for rule in policy.rules):
        return policy
    if reason := EVENT_TYPES.describe_excess(EVENT_TYPES.count((policy,))):
        rules = tuple(replace(rule, subscribe_event_types=()) for rule in policy.rules)
        policy = replace(policy, rules=rules, limit_violation=reason)
    for limit in CONDITION_LIMITS:
        if reason := limit.describe_excess(limit.count((policy,))):
            rules = tuple(_convert_to_binding_denial(rule, reason) for rule in policy.rules)
            return replace(policy, rules=rules, limit_violation=reason)
    return policy


def _convert_to_binding_denial(rule: PathRule, reason: str) -> PathRule:
    if not rule.has_conditions:
        return rule
    return replace(_convert_to_deny_rule(rule, reason, []), is_binding_denial=True)


def _quote_string(text: str) -> str:
    """Quote a string, escaping quotes and line breaks."""
    return json.dumps(text, ensure_ascii=False)


def _check_keys(tree: hcl.ObjectValue, valid_keys: frozenset[str], prefix: str = "") -> None:
    reasons = [
        f"{prefix}invalid key {_quote_string(item.name)} on line {item.assign_line}"
        for item in tree.items
        if item.name not in valid_keys
    ]
    if reasons:
        raise _ParseError(format_multierror(*reasons))


def _iter_path_blocks(tree: hcl.ObjectValue) -> Iterator[tuple[str, hcl.ObjectValue, int]]:
    for item in tree.find_all("path"):
        value = item.value
        if isinstance(value, hcl.ObjectValue):
            continue
        if not isinstance(value, hcl.ListValue) or not all(isinstance(part, hcl.ObjectValue) for part in value.items):
            raise _ParseError(f"At {item.value.position}: path must be a block with a path as its name")
    for block in hcl.blocks(tree, "path"):
        yield block.labels[0] if block.labels else "path", block.body, block.position.line


def _parse_rule(raw_path: str, body: hcl.ObjectValue, line: int, invalid_conditions: list[str]) -> PathRule:
    names = {item.name for item in body.items}
    try:
        check_template(raw_path)
    except TemplateInvalid as error:
        raise _ParseError(f"failed to validate policy templating: {error}") from None
    if not names <= _PATH_KEYS:
        _check_keys(body, _PATH_KEYS, f"path {_quote_string(raw_path)}: ")
    path = raw_path.removeprefix("/")
    if "+*" in path:
        raise _ParseError(f"path {_quote_string(path)}: invalid use of wildcards ('+*' is forbidden)")
    try:
        capability_bits = _parse_capabilities(body)
        if names <= _COMMON_KEYS:
            return PathRule(path, capability_bits, line=line)
        if capability_bits & capability.DENY:
            return PathRule(path, capability.DENY, expires_at=_parse_expiration(body), line=line)
        rule = PathRule(
            path,
            capability_bits,
            allowed_parameters=_parse_parameters(body, "allowed_parameters"),
            denied_parameters=_parse_parameters(body, "denied_parameters"),
            required_parameters=tuple(_parse_strings(body, "required_parameters")),
            min_wrapping_ttl=_parse_ttl(body, "min_wrapping_ttl"),
            max_wrapping_ttl=_parse_ttl(body, "max_wrapping_ttl"),
            page_limit=_parse_page_limit(body),
            list_filter=_parse_list_filter(body),
            expires_at=_parse_expiration(body),
            line=line,
        )
    except _ParseError as error:
        raise _ParseError(f"path {_quote_string(raw_path)}: {error}") from None
    if 0 < rule.max_wrapping_ttl < rule.min_wrapping_ttl:
        raise _ParseError("max_wrapping_ttl cannot be less than min_wrapping_ttl")
    return rule if names.isdisjoint(_CONDITION_KEYS) else _add_conditions(rule, body, invalid_conditions)


def _add_conditions(rule: PathRule, body: hcl.ObjectValue, invalid_conditions: list[str]) -> PathRule:
    """Return the rule with its conditions. An invalid condition fails closed, and is listed."""
    try:
        patterns = map(normalize_event_pattern, parse_names(body, "subscribe_event_types"))
        rule = replace(rule, subscribe_event_types=tuple(patterns))
    except ConditionInvalid as error:
        invalid_conditions.append(f"path {_quote_string(rule.path)}: {error}, so this rule permits no events")
    try:
        rule = replace(rule, mfa_methods=parse_names(body, "mfa_methods"))
    except ConditionInvalid as error:
        return _convert_to_deny_rule(rule, str(error), invalid_conditions)
    try:
        rule = replace(rule, control_group=parse_control_group(body))
    except ConditionInvalid as error:
        return _convert_to_deny_rule(rule, f"control_group is invalid ({error})", invalid_conditions)
    return rule


def _convert_to_deny_rule(rule: PathRule, reason: str, invalid_conditions: list[str]) -> PathRule:
    """Turn a rule whose condition cannot be enforced into a deny rule.

    If the rule were merely dropped, another policy or a broader pattern would grant the access without the condition.
    """
    invalid_conditions.append(f"path {_quote_string(rule.path)}: {reason}, so this rule denies all access")
    return PathRule(rule.path, capability.DENY, expires_at=rule.expires_at, line=rule.line, unenforced_reason=reason)


def _parse_capabilities(body: hcl.ObjectValue) -> int:
    capability_bits = 0
    legacy_policy = _parse_string(body.find("policy"), "policy")
    if legacy_policy:
        if legacy_policy not in capability.BITS_BY_LEGACY_POLICY:
            raise _ParseError(f"invalid policy {_quote_string(legacy_policy)}")
        capability_bits = capability.BITS_BY_LEGACY_POLICY[legacy_policy]
    for name in _parse_strings(body, "capabilities"):
        if name == "deny" or capability_bits & capability.DENY:
            return capability.DENY
        if name not in capability.BITS_BY_NAME:
            raise _ParseError(f"invalid capability {_quote_string(name)}")
        capability_bits |= capability.BITS_BY_NAME[name]
    return capability_bits


def _parse_string(value: hcl.Value | None, name: str) -> str:
    if value is None:
        return ""
    if not isinstance(value, hcl.Literal) or value.kind in (hcl.Kind.BOOL, hcl.Kind.NULL):
        raise _ParseError(f"At {value.position}: {name} must be a string")
    return value.text


def _parse_strings(body: hcl.ObjectValue, name: str) -> Iterator[str]:
    for item in body.find_all(name):
        if not isinstance(item.value, hcl.ListValue):
            raise _ParseError(f"At {item.value.position}: {name} must be a list of strings")
        for part in item.value.items:
            yield _parse_string(part, f"each element of {name}")


def _parse_parameters(body: hcl.ObjectValue, name: str) -> dict[str, tuple[Any, ...]]:
    parameters: dict[str, list[Any]] = {}
    for item in body.find_all(name):
        if not isinstance(item.value, hcl.ObjectValue):
            raise _ParseError(f"At {item.value.position}: {name} must be an object")
        for entry in item.value.items:
            if not isinstance(entry.value, hcl.ListValue):
                raise _ParseError(f"At {entry.value.position}: {name}: the values of a parameter must be a list")
            parameters.setdefault(entry.name.lower(), []).extend(hcl.value_to_plain(part) for part in entry.value.items)
    return {name: tuple(values) for name, values in parameters.items()}


def _parse_ttl(body: hcl.ObjectValue, name: str) -> float:
    value = body.find(name)
    if value is None:
        return 0.0
    try:
        seconds = parse_duration(_parse_string(value, name))
    except DurationInvalid as error:
        raise _ParseError(f"error parsing {name}: {error}") from None
    if seconds < 0:
        raise _ParseError(f"error parsing {name}: it cannot be negative")
    return seconds


def _parse_page_limit(body: hcl.ObjectValue) -> int:
    text = _parse_string(body.find("pagination_limit"), "pagination_limit")
    try:
        return max(0, int(text or "0"))
    except ValueError:
        raise _ParseError(f'strconv.ParseInt: parsing "{text}": invalid syntax') from None


def _parse_list_filter(body: hcl.ObjectValue) -> ListFilter | None:
    text = _parse_string(body.find(_LIST_FILTER_KEY), _LIST_FILTER_KEY)
    try:
        return parse_list_filter(text) if text else None
    except ConditionInvalid as error:
        raise _ParseError(f"{_LIST_FILTER_KEY}: {error}") from None


def parse_time(text: str) -> float:
    """Convert RFC 3339 or Unix seconds to Unix seconds. Raises ValueError or OverflowError."""
    if text.isascii() and text.isdigit():
        return float(text)
    time = datetime.fromisoformat(text)
    return (time if time.tzinfo else time.replace(tzinfo=UTC)).timestamp()


def _parse_expiration(body: hcl.ObjectValue) -> float:
    """Parse `expiration` into Unix seconds; return 0 if it is not set."""
    text = _parse_string(body.find("expiration"), "expiration")
    try:
        return parse_time(text) if text else 0.0
    except ValueError, OverflowError:
        raise _ParseError("invalid expiration time: could not parse string as date and time") from None
