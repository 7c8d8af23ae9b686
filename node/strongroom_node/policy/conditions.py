"""Parser for the conditions of a path rule: `control_group`, `mfa_methods`, `subscribe_event_types` and a list filter.

Earlier releases stored policies without reading the first three. So an invalid value never makes a policy invalid: it
raises ConditionInvalid, and the caller turns that into a warning and a rule that fails closed.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from strongroom_node import hcl
from strongroom_node.policy import capability
from strongroom_node.policy.rules import ControlGroup, Factor, ListFilter
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration

_SELF_AUTHORIZATION_KEYS: Final = ("self_auth_allowed", "self_authorization")
"""Two keys for one setting: the first is from OpenBao's parser, the second from OpenBao's design document."""
_GROUP_KEYS: Final = frozenset({"ttl", "factor", "require_passkey", *_SELF_AUTHORIZATION_KEYS})
_FACTOR_KEYS: Final = frozenset({"controlled_capabilities", "identity"})
_IDENTITY_KEYS: Final = frozenset({"group_names", "group_ids", "approvals"})

_CONTROLLED_BITS: Final = {
    **{name: bit for name, bit in capability.BITS_BY_NAME.items() if name != "deny"},
    "write": capability.CREATE | capability.UPDATE | capability.PATCH,
    "sudo": capability.ALL,  # `sudo` is not an operation, so the factor would otherwise never apply
}

_FILTER_CHARACTERS_MAX: Final = 256
_FILTER_ACTIONS_MAX: Final = 4
"""A filter is rendered for each listed key, so it has no loops, and few actions that lengthen the result."""
_FILTER_ACTION: Final = re.compile(r'\{\{\s*(?:(\.key)|\.path(?:\s*\|\s*replace\s+"([^"\\]+)"\s+"([^"\\]*)")?)\s*\}\}')


class ConditionInvalid(ValueError):
    """The value of a condition is invalid."""


def parse_names(body: hcl.ObjectValue, key: str) -> tuple[str, ...]:
    """Return the distinct strings of every list called `key` in a path block. Raises ConditionInvalid."""
    return _parse_strings(_read_value(body, key), key)


def parse_control_group(body: hcl.ObjectValue) -> ControlGroup | None:
    """Return the control group of a path block, merged from all of its stanzas. Raises ConditionInvalid."""
    groups = [_parse_group(stanza) for stanza in _iter_objects(_read_value(body, "control_group"), "control_group")]
    if not groups:
        return None
    factors = tuple(factor for group in groups for factor in group.factors)
    return ControlGroup(factors, min((group.ttl for group in groups if group.ttl), default=0.0))


def parse_list_filter(text: str) -> ListFilter:
    """Parse the subset of Go's templates that list filters use. Raises ConditionInvalid."""
    if len(text) > _FILTER_CHARACTERS_MAX or text.count("{{") > _FILTER_ACTIONS_MAX:
        raise ConditionInvalid(f"it exceeds {_FILTER_CHARACTERS_MAX} characters or {_FILTER_ACTIONS_MAX} actions")
    parts: list[str | tuple[str, str] | None] = []
    offset = 0
    for action in _FILTER_ACTION.finditer(text):
        parts += (text[offset : action.start()], None if action[1] else (action[2] or "", action[3] or ""))
        offset = action.end()
    parts.append(text[offset:])
    if any(isinstance(part, str) and "{{" in part for part in parts):
        raise ConditionInvalid('only {{ .key }}, {{ .path }} and {{ .path | replace "OLD" "NEW" }} are supported')
    if None not in parts:
        raise ConditionInvalid("it must contain {{ .key }}")
    return ListFilter(text, tuple(parts))


def _read_value(body: hcl.ObjectValue, key: str) -> Any:
    return hcl.to_plain(hcl.ObjectValue(body.find_all(key), body.offset, body.source)).get(key)


def _parse_group(stanza: dict[str, Any]) -> ControlGroup:
    _check_keys(stanza, _GROUP_KEYS)
    flags = [_parse_boolean(stanza[key], key) for key in _SELF_AUTHORIZATION_KEYS if stanza.get(key) is not None]
    require_passkey = _parse_boolean(stanza.get("require_passkey", False), "require_passkey")
    factors = tuple(
        replace(
            _parse_factor(name, factor), self_authorization=bool(flags) and all(flags), require_passkey=require_passkey
        )
        for factors_by_name in _iter_objects(stanza.get("factor"), "factor")
        for name, value in factors_by_name.items()
        for factor in list(_iter_objects(value, "each factor")) or [{}]
    )
    if not factors:
        raise ConditionInvalid("at least one factor is required")
    return ControlGroup(factors, _parse_ttl(stanza.get("ttl")))


def _parse_factor(name: str, stanza: dict[str, Any]) -> Factor:
    _check_keys(stanza, _FACTOR_KEYS)
    identities = list(_iter_objects(stanza.get("identity"), "identity"))
    if len(identities) != 1:
        raise ConditionInvalid(f"factor {json.dumps(name)} must have exactly one identity block")
    identity = identities[0]
    _check_keys(identity, _IDENTITY_KEYS)
    group_names = _parse_strings(identity.get("group_names"), "group_names")
    group_ids = _parse_strings(identity.get("group_ids"), "group_ids")
    if not group_names and not group_ids:
        raise ConditionInvalid(f"factor {json.dumps(name)} must set group_names or group_ids")
    bits = 0
    for capability_name in _parse_strings(stanza.get("controlled_capabilities"), "controlled_capabilities"):
        if capability_name not in _CONTROLLED_BITS:
            raise ConditionInvalid(f"invalid controlled capability {json.dumps(capability_name)}")
        bits |= _CONTROLLED_BITS[capability_name]
    return Factor(name, _parse_approvals(identity.get("approvals")), group_names, group_ids, bits or capability.ALL)


def _parse_approvals(value: Any) -> int:
    text = str(value)
    if not (text.isascii() and text.isdigit() and len(text) < 10 and int(text)):
        raise ConditionInvalid("approvals must be a positive integer")
    return int(text)


def _parse_ttl(value: Any) -> float:
    try:
        seconds = 0.0 if value is None else parse_duration(str(value))
    except DurationInvalid:
        raise ConditionInvalid("ttl must be a duration") from None
    if seconds < 0:
        raise ConditionInvalid("ttl cannot be negative")
    return seconds


def _parse_boolean(value: Any, key: str) -> bool:
    text = str(value).lower()
    if text not in ("true", "false"):
        raise ConditionInvalid(f"{key} must be true or false")
    return text == "true"


def _parse_strings(value: Any, key: str) -> tuple[str, ...]:
    if value is None:
        return ()
    if isinstance(value, list):
        items = list(_flatten(value))
        if all(isinstance(item, str) and item for item in items):
            return tuple(dict.fromkeys(items))
    raise ConditionInvalid(f"{key} must be a list of names")


def _iter_objects(value: Any, key: str) -> Iterator[dict[str, Any]]:
    for item in _flatten(value):
        if isinstance(item, dict):
            yield item
        elif item is not None:
            raise ConditionInvalid(f"{key} must be a block")


def _flatten(value: Any) -> Iterator[Any]:
    """Yield the items of nested lists, which repeated keys and JSON's block notation produce."""
    if isinstance(value, list):
        for item in value:
            yield from _flatten(item)
    else:
        yield value


def _check_keys(stanza: dict[str, Any], valid_keys: frozenset[str]) -> None:
    for key in stanza:
        if key not in valid_keys:
            raise ConditionInvalid(f"invalid key {json.dumps(key)}")
