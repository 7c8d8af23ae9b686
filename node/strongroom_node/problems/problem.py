"""A type of problem with its Prometheus alert, and one occurrence of it (docs/design/consensus.md#problems). No I/O."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Any, Final, Literal

from msgspec import Meta, Struct

ProblemSeverity = Literal["critical", "warning", "unknown", "note"]
SEVERITIES: Final[tuple[ProblemSeverity, ...]] = ("critical", "warning", "unknown", "note")
"""The most urgent first. `unknown` marks something that could not be checked. A `note` does not affect health."""

VALUE_CHARACTERS_MAX: Final = 300
"""The limit of a name or an error in a summary. Tenants and external systems choose those."""

_Text = Annotated[str, Meta(max_length=8 * VALUE_CHARACTERS_MAX)]
_DURATION_UNITS: Final = (("day", 86_400), ("hour", 3600), ("minute", 60))


class Problem(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One current problem. `subject` names the device, schedule or other object, and `since` is in Unix seconds."""

    code: Annotated[str, Meta(pattern=r"\A[a-z_]{1,40}\Z")]
    severity: ProblemSeverity
    summary: _Text
    remedy: _Text
    alert: Annotated[str, Meta(pattern=r"\A[A-Za-z]{0,60}\Z")]
    node: _Text = ""
    mount: _Text = ""
    subject: _Text = ""
    since: Annotated[float, Meta(ge=0, le=1e11)] = 0.0
    is_tenant: bool = False
    """Whether a namespace other than root has caused it, and has chosen its names."""
    blocks_restart: bool = False
    """Whether the node would not start or unseal again, so that it is not safe to stop."""

    def describe(self) -> dict[str, Any]:
        """Return the entry of `sys/problems`. `since` is None for a problem that no monitor tracks."""
        return {
            "code": self.code,
            "severity": self.severity,
            "node": self.node,
            "mount": self.mount,
            "subject": self.subject,
            "since": format_time(self.since) if self.since else None,
            "summary": self.summary,
            "remedy": self.remedy,
            "runbook": f"deploy/runbooks/{self.alert}.md" if self.alert else None,
        }


@dataclass(frozen=True, slots=True)
class Alert:
    """A Prometheus rule, and the runbook of the same name.

    `$threshold` in `expression` is that of its problem type. Without an expression, the rule reads the metric
    `problems`. With one, a second rule does, and fires only while the first does not. `duration` is the rule's `for`.
    """

    name: str
    summary: str
    expression: str = ""
    duration: str = ""
    comment: str = ""
    expression_delay_seconds: int = 0
    """How long `expression` deliberately tolerates a listed problem. The second rule waits for that too."""
    shared_labels: str | None = None
    """The labels by which the two rules match. The default is `job`, and `instance` unless `expression` drops it."""


@dataclass(frozen=True, slots=True)
class ProblemType:
    """The declaration of a problem. `summary` may have `{subject}` and other fields of `report`.

    A problem is listed once it has lasted `delay_seconds`, after those of its `causes` that concern the same node.
    """

    code: str
    severity: ProblemSeverity
    summary: str
    remedy: str
    alert: Alert | None
    """None for a note, which also has no runbook and no metric."""
    threshold: int = 0
    delay_seconds: float = 0.0
    causes: tuple[str, ...] = ()
    blocks_restart: bool = False

    def report(
        self,
        detail: str = "",
        *,
        node: str = "",
        mount: str = "",
        subject: str = "",
        since: float = 0.0,
        is_tenant: bool = False,
        blocks_restart: bool = False,
        **values: Any,
    ) -> Problem:
        """Return an occurrence. `detail` follows the summary. Without `since`, it starts when it is first seen.

        A tenant cannot make the cluster critical.
        """
        fields = {name: clean_text(str(value)) for name, value in (values | {"subject": subject}).items()}
        summary = self.summary.format_map(fields)
        return Problem(
            code=self.code,
            severity="warning" if is_tenant and self.severity == "critical" else self.severity,
            summary=f"{summary}: {clean_text(detail)}" if detail else summary,
            remedy=self.remedy,
            alert=self.alert.name if self.alert else "",
            node=clean_text(node),
            mount=clean_text(mount),
            subject=fields["subject"],
            since=max(since, 0.0),
            is_tenant=is_tenant,
            blocks_restart=blocks_restart or self.blocks_restart,
        )


def clean_text(text: str) -> str:
    """Limit a name or an error that a summary quotes, and make it printable."""
    return make_printable(text[:VALUE_CHARACTERS_MAX])


def make_printable(text: str) -> str:
    """Replace the characters that could control a terminal or forge a line."""
    return text if text.isprintable() else "".join(each if each.isprintable() else " " for each in text)


def format_time(unix_seconds: float) -> str:
    """Format a time in UTC, to the second."""
    return f"{datetime.fromtimestamp(unix_seconds, UTC):%Y-%m-%dT%H:%M:%SZ}"


def format_period(seconds: float) -> str:
    """Format a duration in the largest unit of which it has two, such as `10 days`."""
    for unit, unit_seconds in _DURATION_UNITS:
        if seconds >= 2 * unit_seconds:
            return f"{round(seconds / unit_seconds)} {unit}s"
    return f"{max(round(seconds), 2)} seconds"


def format_size(size_bytes: int) -> str:
    """Format a size in MiB, or in GiB from ten of them."""
    return f"{size_bytes >> 30} GiB" if size_bytes >= 10 << 30 else f"{size_bytes >> 20} MiB"
