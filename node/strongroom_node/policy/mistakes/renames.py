"""Find the restrictions that a renamed mount or namespace would escape. No I/O."""

from collections.abc import Iterable
from contextlib import suppress

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.sdk.request import Operation


def list_escaped_paths(name: str, text: str, old_path: str, new_path: str) -> list[str]:
    """Return the patterns that a policy restricts below the old path, but not below the new one, as the latter."""
    try:
        policy = parse_policy(name, text)
        patterns = [rule.path for rule in policy.rules if rule.is_limiting and rule.path.startswith(old_path)]
        acl = compile_policies([policy] if patterns else [])
    except PolicyInvalid:  # it has no effect
        return []
    paths = (new_path + each.removeprefix(old_path) for each in patterns)  # as in `is_inside`, a pattern is a path
    return [path for path in paths if not ((rule := acl.find_permission(Operation.READ, path)) and rule.is_restricting)]


def find_granted_path(name: str, text: str, paths: Iterable[str]) -> str:
    """Return the first of these paths that a policy grants without a restriction, or ""."""
    with suppress(PolicyInvalid):
        acl = compile_policies([parse_policy(name, text)])
        for path in paths:
            permission = acl.find_permission(Operation.READ, path)
            if permission is not None and permission.grants and not permission.is_restricting:
                return path
    return ""
