"""One result of a check."""

from dataclasses import dataclass
from enum import StrEnum


class FindingStatus(StrEnum):
    """The severity of a finding. A server starts despite warnings, but not despite failures."""

    SUCCESS = "success"
    WARNING = "warning"
    FAILURE = "failure"


@dataclass(frozen=True, slots=True)
class Finding:
    """A finding. `text` describes the state of `component`, and `remediation` is the fix, if any."""

    component: str
    status: FindingStatus
    text: str
    remediation: str = ""


def warning(component: str, text: str, remediation: str = "") -> Finding:
    """Create a finding for a problem that does not prevent startup but may matter later."""
    return Finding(component, FindingStatus.WARNING, text, remediation)


def failure(component: str, text: str, remediation: str) -> Finding:
    """Create a finding for a problem that prevents the server from starting or from being usable."""
    return Finding(component, FindingStatus.FAILURE, text, remediation)
