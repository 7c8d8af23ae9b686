"""Decide whether the target parses a policy's text as we do. No I/O.

Our parser accepts more than theirs, and they misread some texts without an error: a boolean disappears from a JSON
list. So only the notations that are listed here keep their text.
"""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from strongroom_node import hcl
from strongroom_node.policy import capability

FOREIGN_CAPABILITIES: Final = {"Vault": ("scan",), "OpenBao": ("subscribe", "recover")}

_FOREIGN_CHARACTERS: Final = re.compile("[\0\ufeff\ue123]|\r(?!\n)")
_FOREIGN_JSON_ESCAPES: Final = re.compile(r"\\(/|u[dD][89abAB])")
_INTEGER: Final = r"0|[1-9][0-9]{0,9}"
_DURATION: Final = rf"{_INTEGER}|[0-9]+d|([0-9]+(ms|[hms]))+"
_TIME: Final = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)"


def is_portable(text: str, product: str) -> bool:
    """Return whether the target reads the same rules from a valid policy."""
    tree = hcl.parse(text)
    if _FOREIGN_CHARACTERS.search(text) or (tree.is_json and _FOREIGN_JSON_ESCAPES.search(text)):
        return False
    names = tree.find_all("name")
    if len(names) > 1 or not all(isinstance(item.value, hcl.Literal) for item in names):
        return False
    blocks = tree.find_all("path")
    if tree.is_json and blocks:
        if len(blocks) > 1 or not isinstance(paths := blocks[0].value, hcl.ObjectValue):
            return False
        blocks = paths.items
    key_count = 1 if tree.is_json else 2
    return all(len(block.keys) == key_count and _is_portable_rule(block.value, product) for block in blocks)


def _is_portable_rule(body: hcl.Value, product: str) -> bool:
    if not (isinstance(body, hcl.ObjectValue) and _has_distinct_attributes(body)):
        return False
    checks = _CHECKS[product]
    if not all(item.name in checks and checks[item.name](item.value) for item in body.items):
        return False
    capabilities = body.find("capabilities")
    if capabilities is None:
        return body.find("policy") is not None  # in JSON, the target takes a body of only objects for more labels
    names = hcl.value_to_plain(capabilities)
    if body.find("list_scan_response_keys_filter_path") is not None and ("list" not in names or "deny" in names):
        return False
    return all(name in capability.BITS_BY_NAME and name not in FOREIGN_CAPABILITIES[product] for name in names)


def _has_distinct_attributes(body: hcl.ObjectValue) -> bool:
    names = {item.name.lower() for item in body.items if len(item.keys) == 1}
    return len(names) == len(body.items) and all(item.keys[0].raw.isascii() for item in body.items)


def _is_literal(expression: str, value: hcl.Value) -> bool:
    kinds = (hcl.Kind.STRING, hcl.Kind.NUMBER)
    return isinstance(value, hcl.Literal) and value.kind in kinds and re.fullmatch(expression, value.text) is not None


def _is_list(value: hcl.Value, kinds: tuple[hcl.Kind, ...] = (hcl.Kind.STRING,)) -> bool:
    items = value.items if isinstance(value, hcl.ListValue) else (None,)
    return all(isinstance(item, hcl.Literal) and item.kind in kinds for item in items)


def _is_constraint(value: hcl.Value) -> bool:
    if not (isinstance(value, hcl.ObjectValue) and _has_distinct_attributes(value)):
        return False
    if value.is_json:
        return all(_is_list(item.value, (hcl.Kind.STRING, hcl.Kind.NUMBER)) for item in value.items)
    return all(
        isinstance(item.value, hcl.ListValue)
        and all(isinstance(each, hcl.Literal) or _is_list(each) for each in item.value.items)
        for item in value.items
    )


_COMMON_CHECKS: Final[dict[str, Callable[[hcl.Value], bool]]] = {
    "comment": lambda value: isinstance(value, hcl.Literal),
    "policy": partial(_is_literal, r"\w+"),
    "capabilities": _is_list,
    "required_parameters": _is_list,
    "allowed_parameters": _is_constraint,
    "denied_parameters": _is_constraint,
    "min_wrapping_ttl": partial(_is_literal, _DURATION),
    "max_wrapping_ttl": partial(_is_literal, _DURATION),
}
_CHECKS: Final[dict[str, dict[str, Callable[[hcl.Value], bool]]]] = {
    "Vault": {**_COMMON_CHECKS, "subscribe_event_types": _is_list},
    "OpenBao": {
        **_COMMON_CHECKS,
        "expiration": partial(_is_literal, _TIME),
        "pagination_limit": partial(_is_literal, _INTEGER),
        "list_scan_response_keys_filter_path": partial(_is_literal, ".*"),
    },
}
"""The keys of a rule that each target enforces as we do, with the check of their values."""
