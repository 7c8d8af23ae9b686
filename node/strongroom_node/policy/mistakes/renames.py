"""Find the restrictions that a renamed mount or namespace would escape. No I/O.

As in `is_inside`, a pattern is looked up as a path, which only the rules that cover all of it match.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.policy.patterns.matching import intersect_patterns
from strongroom_node.sdk.request import Operation


def list_escaped_paths(name: str, text: str, old_path: str, new_path: str) -> list[str]:
    """Return the patterns that a policy restricts below the old path, but not below the new one, as the latter."""
    try:
        policy = parse_policy(name, text)
        patterns = list(_iter_intersections((rule.path for rule in policy.rules if rule.is_limiting), f"{old_path}*"))
        acl = compile_policies([policy] if patterns else [])
    except PolicyInvalid:  # it has no effect
        return []
    paths = (new_path + each.removeprefix(old_path) for each in patterns)
    return [path for path in paths if not ((rule := acl.find_permission(Operation.READ, path)) and rule.is_restricting)]


def find_granted_path(name: str, text: str, new_path: str, paths: Collection[str]) -> str:
    """Return one of the patterns below the new path of which a policy grants a part unrestricted, or ""."""
    with suppress(PolicyInvalid):
        policy = parse_policy(name, text)
        acl = compile_policies([policy])
        for pattern in _iter_intersections((rule.path for rule in policy.rules), f"{new_path}*"):
            for path in paths:
                common = intersect_patterns(pattern, path)
                permission = common and acl.find_permission(Operation.READ, common[0])
                if permission and permission.grants and not permission.is_restricting:
                    return path
    return ""


def _iter_intersections(patterns: Iterable[str], other: str) -> Iterator[str]:
    return (common[0] for pattern in patterns if (common := intersect_patterns(pattern, other)))
