"""Where the roles of an auth method read a caller's groups.

See docs/design/access.md#memberships-in-external-groups.
"""

from abc import ABC, abstractmethod


class GroupSourceByRole(ABC):
    """An auth method whose roles can see different groups of one caller. Its logins name their `role`."""

    @abstractmethod
    def get_group_source(self, role_name: str) -> str:
        """Return where a role reads groups, or "" if the role reads none or does not exist."""
