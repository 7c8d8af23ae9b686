"""Keep a caller from shedding a control group or an MFA requirement by creating a token."""

import re
from collections.abc import Callable
from typing import Final

from strongroom_node.policy.acl import ACL
from strongroom_node.policy.visibility import get_folder

_WILDCARD: Final = re.compile(r"[*+]")


def find_lost_condition(
    parent_acl: ACL, child_acl: ACL, kept_policies: frozenset[str], has_spellings: Callable[[str], bool]
) -> tuple[str, str] | None:
    """Return a policy that the child lacks, and the pattern of a conditional rule on whose paths the child has access.

    The whole directory is checked for a wildcard pattern, and for a name that `has_spellings`.
    """
    for policy, pattern in parent_acl.list_conditional_patterns():
        if policy in kept_policies:
            continue
        literal = _WILDCARD.split(pattern, 1)[0]
        if literal == pattern and not has_spellings(pattern):
            spellings = (pattern.removesuffix("/"), pattern.removesuffix("/") + "/")
            has_access = any(child_acl.capabilities(path) != ["deny"] for path in spellings)
        else:
            directory = get_folder(literal)
            has_access = not directory or child_acl.may_grant_below(directory)
        if has_access:
            return policy, pattern
    return None
