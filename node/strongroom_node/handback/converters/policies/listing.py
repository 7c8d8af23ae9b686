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
from strongroom_node.sdk.request import Operation
from strongroom_node.takeover.policy_comparison.decisions import RuleSet
from strongroom_node.takeover.policy_comparison.examples import bind_templates
from strongroom_node.takeover.policy_comparison.pairs import list_folders


def is_listable(rules: Sequence[PathRule], folder: str, product: str) -> bool:
    """Return whether the target's rules allow a listing. `folder` has no trailing slash."""
    rule_set = RuleSet(((rule.path, rule) for rule in rules), product)
    permission = rule_set.find_their_permission(Operation.LIST, folder)
    return permission is not None and bool(permission.bits & capability.LIST)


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
            example = _build_common_example(folder, restriction, granted)
            grant = PathRule(bind_templates(granted, example, granted), capability.LIST)
            rendered = [*_render(rules, example, restriction), grant]
            if not is_listable(rendered, example, product):
                continue
            if _is_listable_here(_render(ours, example, restriction), grant, example):
                continue
            narrowest_first = (folder, granted) if folder.endswith("*") else (f"{folder}/", folder, granted)
            for pattern in narrowest_first:
                if not is_listable([*rendered, deny(bind_templates(pattern, example, pattern))], example, product):
                    rules.append(deny(pattern))
                    yield pattern
                    break


def _render(rules: Iterable[PathRule], example: str, restriction: str) -> list[PathRule]:
    """Return the rules of a caller whose template values make a restriction apply to an example."""
    return [replace(rule, path=bind_templates(rule.path, example, restriction)) for rule in rules]


def _iter_common_folders(first: str, second: str) -> Iterable[str]:
    return filter(None, (intersect(*pair) for pair in combine(list_folders(first), list_folders(second))))


def _build_common_example(folder: str, *patterns: str) -> str:
    """Return an example of an intersection, which keeps a `+` where one of the patterns requires a prefix."""
    segments = folder.split("/")
    for pattern in patterns:
        index = pattern.count("/")
        if pattern.endswith("*") and segments[index : index + 1] == ["+"]:
            segments[index] = build_example(pattern.rpartition("/")[2])
    return build_example("/".join(segments))


def _is_listable_here(rules: Sequence[PathRule], grant: PathRule, folder: str) -> bool:
    def escape_templates(name: str, rules: Iterable[PathRule]) -> Policy:
        return Policy(name, tuple(replace(rule, path=rule.path.replace("{{", "{")) for rule in rules))

    matching = (rule for rule in rules if match_priority(rule.path, folder) or match_priority(rule.path, f"{folder}/"))
    acl = compile_policies([escape_templates("own", matching), escape_templates("other", [grant])])
    return acl.check(Operation.LIST, folder.replace("{{", "{") + "/").allowed
