"""Find the folders that a restriction keeps from being listed here, but not in the target. No I/O.

A listing has two paths, with and without the trailing slash, and each server has its own order for their rules. In
Vault, `kv/*` lists `kv/team/` even if `kv/team/*` is denied.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import product as combine

from strongroom_node.handback.converters.policies.patterns import build_example, intersect, match_priority
from strongroom_node.handback.converters.policies.rules import deny
from strongroom_node.policy import capability
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.rules import PathRule, Policy
from strongroom_node.policy.segments import EXACT
from strongroom_node.sdk.request import Operation


def is_listable(rules: Sequence[PathRule], folder: str, product: str) -> bool:
    """Return whether the target's rules allow a listing. `folder` has no trailing slash."""
    matches = []
    for rule, has_slash in combine(rules, (True, False)):
        if (priority := match_priority(rule.path, folder + "/" * has_slash)) is not None:
            is_exact = priority == EXACT
            is_first = has_slash == (is_exact or product == "OpenBao")
            matches.append(((is_exact, is_first, priority), rule.capabilities))
    rank = max((rank for rank, _ in matches), default=None)
    deciding = [bits for other, bits in matches if other == rank]
    return any(bits & capability.LIST for bits in deciding) and not any(bits & capability.DENY for bits in deciding)


def iter_listing_denials(
    ours: Sequence[PathRule], theirs: Sequence[PathRule], grants: Sequence[str], product: str
) -> Iterator[str]:
    """Yield the patterns to deny in the target, where a policy has the rules `theirs` instead of `ours`.

    `grants` are the patterns that any policy allows to list.
    """
    rules = list(theirs)
    restrictions = [rule.path for rule in ours if rule.is_restriction]
    for restriction, granted in combine(restrictions, grants):
        for folder in _iter_common_folders(restriction, granted):
            grant = PathRule(granted, capability.LIST)
            example = _build_common_example(folder, restriction, granted)
            if not is_listable([*rules, grant], example, product) or _is_listable_here(ours, grant, example):
                continue
            narrowest_first = (folder, granted) if folder.endswith("*") else (f"{folder}/", folder, granted)
            for pattern in narrowest_first:
                if not is_listable([*rules, grant, deny(pattern)], example, product):
                    rules.append(deny(pattern))
                    yield pattern
                    break


def _iter_common_folders(first: str, second: str) -> Iterable[str]:
    return filter(None, (intersect(*pair) for pair in combine(_list_folders(first), _list_folders(second))))


def _build_common_example(folder: str, *patterns: str) -> str:
    """Return an example of an intersection, which keeps a `+` where one of the patterns requires a prefix."""
    segments = folder.split("/")
    for pattern in patterns:
        index = pattern.count("/")
        if pattern.endswith("*") and segments[index : index + 1] == ["+"]:
            segments[index] = build_example(pattern.rpartition("/")[2])
    return build_example("/".join(segments))


def _list_folders(pattern: str) -> list[str]:
    """Return the patterns, without a trailing slash, of the folders whose listing a rule can decide."""
    return [pattern[:-2], pattern] if pattern.endswith(("/*", "/+")) else [pattern.removesuffix("/")]


def _is_listable_here(rules: Sequence[PathRule], grant: PathRule, folder: str) -> bool:
    def escape_templates(name: str, rules: Iterable[PathRule]) -> Policy:
        return Policy(name, tuple(replace(rule, path=rule.path.replace("{{", "{")) for rule in rules))

    matching = (rule for rule in rules if match_priority(rule.path, folder) or match_priority(rule.path, f"{folder}/"))
    acl = compile_policies([escape_templates("own", matching), escape_templates("other", [grant])])
    return acl.check(Operation.LIST, folder.replace("{{", "{") + "/").allowed
