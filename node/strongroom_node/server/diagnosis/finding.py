"""One result of a check."""

from dataclasses import dataclass
from enum import StrEnum

from strongroom_node.process.unit_hints import add_unit_hint


class FindingStatus(StrEnum):
    """The severity of a finding. A server starts despite warnings, but not despite failures.

    An `INFO` is a limitation that is common or intended, so it does not change the exit code.
    """

    SUCCESS = "success"
    INFO = "info"
    WARNING = "warning"
    FAILURE = "failure"


@dataclass(frozen=True, slots=True)
class Finding:
    """A finding. `about` names the component, `text` describes its state, and `repair` is the fix, if any.

    `operator diagnose -format=json` prints these field names.
    """

    about: str
    status: FindingStatus
    text: str
    repair: str = ""


def warning(component: str, text: str, repair: str = "") -> Finding:
    """Create a finding for a problem that does not prevent startup but may matter later."""
    return Finding(component, FindingStatus.WARNING, text, repair)


def failure(component: str, text: str, repair: str) -> Finding:
    """Create a finding for a problem that prevents the server from starting or from being usable."""
    return Finding(component, FindingStatus.FAILURE, add_unit_hint(text), repair)
