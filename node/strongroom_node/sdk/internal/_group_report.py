"""What an auth method reports about a caller's groups, apart from an accepted login.

See docs/design/access.md#memberships-in-external-groups.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final


class GroupSourceByRole(ABC):
    """An auth method whose roles can see different groups of one caller. Its logins name their `role`."""

    @abstractmethod
    def get_group_source(self, role_name: str) -> str:
        """Return where a role reads groups, or "" if the role reads none or does not exist."""


@dataclass(frozen=True, slots=True)
class GroupReport:
    """What the provider says about a caller's groups."""

    groups: Sequence[str]
    alias: str = ""
    """The caller's alias name. A renewal needs none, because its token has the entity."""
    role: str = ""
    """The role that selected these groups, if another role could select others."""
    is_complete: bool = True
    """False if the caller could have made the provider omit groups."""


_CURRENT_REPORTS: Final[ContextVar[list[GroupReport] | None]] = ContextVar("group_reports", default=None)


@contextmanager
def collect_group_reports() -> Iterator[list[GroupReport]]:
    """Collect the reports that the current task makes within the block."""
    reports: list[GroupReport] = []
    reset_token = _CURRENT_REPORTS.set(reports)
    try:
        yield reports
    finally:
        _CURRENT_REPORTS.reset(reset_token)


def report_groups(report: GroupReport) -> None:
    """Make the caller leave all other external groups of the mount, even if the login or renewal is rejected."""
    if (reports := _CURRENT_REPORTS.get()) is not None:
        reports.append(report)
