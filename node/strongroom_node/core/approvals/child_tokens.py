"""Prevent a caller from bypassing a control group or an MFA requirement by creating a token. No I/O."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.policy.visibility import get_folder

_WILDCARD: Final = re.compile(r"[*+]")


@dataclass(frozen=True)
class ChildTokenAccess:
    """Estimates where a new token has access. If in doubt, it assumes access.

    `has_canonicalizer` returns whether a name in a path is normalized, for example to lower case, so that other paths
    can refer to the same object. `is_in_child_namespace` returns whether a path leads into a child namespace.
    """

    authorizer: Authorizer
    has_entity: bool
    has_canonicalizer: Callable[[str], bool]
    is_in_child_namespace: Callable[[str], bool]

    def may_access(self, pattern: str) -> bool:
        """Return whether the token, or a token that it creates, may have access to a path that a pattern matches."""
        literal_prefix = _WILDCARD.split(pattern, 1)[0]
        directory = get_folder(literal_prefix)
        if self._may_create_tokens:  # with a token role or sudo, it can create tokens with any policy
            return True
        if directory and self.is_in_child_namespace(directory):
            # The token can gain access that this ACL does not show, through its entity's groups in the child namespace
            # or by creating a token in that namespace.
            return self.has_entity or self.authorizer.may_grant_below(directory.partition("/")[0] + "/")
        if literal_prefix == pattern and not self.has_canonicalizer(pattern):
            return self._has_capabilities(pattern.removesuffix("/"), pattern.removesuffix("/") + "/")
        return not directory or self.authorizer.may_grant_below(directory)

    @cached_property
    def _may_create_tokens(self) -> bool:
        may_use_token_role = self.authorizer.may_grant_below("auth/token/create/")
        return may_use_token_role or self._has_capabilities("auth/token/create", "auth/token/create-orphan")

    def _has_capabilities(self, *paths: str) -> bool:
        return any(self.authorizer.list_capabilities(path) != ["deny"] for path in paths)
