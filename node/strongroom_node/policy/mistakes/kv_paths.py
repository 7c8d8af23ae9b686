"""Find the rules of a policy that omit a prefix such as `data/` below a KV version 2 mount."""

import re
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from strongroom_node import hcl
from strongroom_node.policy.patterns.matching import compute_priority, is_match

KV_V2_PREFIXES: Final = ("config", "data", "delete", "destroy", "detailed-metadata", "metadata", "subkeys", "undelete")
"""The first segments of the routes of KV version 2. A test compares them with the engine's."""

RESTRICTIONS_CHECKED_MAX: Final = 100
"""Each misplaced restriction is compared with every rule, which would otherwise take quadratic time."""

_CONSTRAINTS: Final = frozenset(
    {
        "allowed_parameters", "denied_parameters", "required_parameters", "min_wrapping_ttl", "max_wrapping_ttl",
        "control_group", "mfa_methods",
    }
)  # fmt: skip


class MisplacedRule(NamedTuple):
    """A rule that matches nothing. `loses_restriction` means that no other rule restricts the secrets in its place."""

    message: str
    loses_restriction: bool


def find_misplaced_rules(policy: str, mounts: Collection[str]) -> Iterator[MisplacedRule]:
    """Yield each rule that matches nothing, except a restriction that the policy repeats for the right path.

    `mounts` are the paths of the KV version 2 mounts.
    """
    restrictions = _parse_restrictions(policy)
    checked_count = 0
    for path, names in restrictions.items():
        mount = next((path[: slash.end()] for slash in re.finditer("/", path) if path[: slash.end()] in mounts), "")
        key = path[len(mount) :]
        if not mount or _can_match_kv_v2(key):
            continue
        intended_path = f"{mount}{'metadata' if key.endswith('/') else 'data'}/{key}"
        checked_count += bool(names)
        if checked_count > RESTRICTIONS_CHECKED_MAX:
            return
        if names and _is_restricted(restrictions, intended_path, names):
            continue
        message = (
            f'path "{path}" matches nothing: {mount} is a KV version 2 mount, which serves secrets under '
            f"{mount}data/ and listings under {mount}metadata/. Did you mean {intended_path}?"
        )
        yield MisplacedRule(message, loses_restriction=bool(names))


def _is_restricted(restrictions: dict[str, set[str]], path: str, names: set[str]) -> bool:
    """Return whether the rule that applies to a path denies it, or has these constraints."""
    segments = path.split("/")
    patterns = [pattern for pattern in restrictions if is_match(pattern, path, segments)]
    applied_names = restrictions[max(patterns, key=compute_priority)] if patterns else set()
    return "deny" in applied_names or names <= applied_names


def _parse_restrictions(policy: str) -> dict[str, set[str]]:
    """Return the names of each pattern's constraints, and "deny" if it has that capability."""
    restrictions: dict[str, set[str]] = {}
    try:
        for block in hcl.blocks(hcl.parse(policy), "path"):
            names = restrictions.setdefault("".join(block.labels[:1]).removeprefix("/"), set())
            for item in block.body.items:
                if item.name in _CONSTRAINTS and not hcl.is_empty(item.value):
                    names.add(item.name)
                elif item.name in {"capabilities", "policy"} and _has_deny(item.value):
                    names.add("deny")
    except hcl.HCLError:
        return {}  # the server reports the syntax error
    return restrictions


def _has_deny(value: hcl.Value) -> bool:
    elements = value.items if isinstance(value, hcl.ListValue) else (value,)
    return any(isinstance(element, hcl.Literal) and element.text == "deny" for element in elements)


def _can_match_kv_v2(key: str) -> bool:
    """Return whether a policy path, relative to a KV version 2 mount, can match anything."""
    first_segment, slash, _ = key.partition("/")
    if not slash and first_segment.endswith("*"):
        return any(prefix.startswith(first_segment[:-1]) for prefix in KV_V2_PREFIXES)
    if first_segment == "config":
        return not slash  # the only route without paths below it
    return first_segment in {"", "+", *KV_V2_PREFIXES} or "{{" in first_segment
