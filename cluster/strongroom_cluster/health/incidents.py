"""What has recently gone wrong with the database, for `operator health`."""

import time
from enum import StrEnum
from typing import Final


class Incident(StrEnum):
    """A kind of event. The value is shown without a token, so it names no host, user or path."""

    UNREACHABLE = "the database is unreachable or read-only"
    READ_ONLY = "the database's primary is read-only, as when its disk is nearly full"
    LOGIN_REJECTED = "the database rejects the login"
    STATEMENT_REJECTED = "the database rejects a statement"
    APPEND_REJECTED = "the database rejects the active node's writes"
    RENEWAL_REJECTED = "the database rejects the renewal of the active node's lease"
    DISK_FULL = "the database has no space left"
    BLOCKED = "the database does not complete statements, as when its synchronous standby is down"
    DIVERGED = "the database lacks entries that a node has applied"
    OTHER_SERVER = "the other nodes use another database server"
    SPLIT = "several database servers accept writes"
    FORMER_PRIMARY = "the only writable database server is a former primary"
    SECOND_SERVER = "a server that this node does not use accepts writes too"
    LEADER_SILENT = "the former active node did not respond after a failover"
    ENTRIES_RESTORED = "lost entries were appended again"
    LOG_INCOMPLETE = "rows of the log are missing"
    LOG_REPAIRED = "a snapshot has replaced an incomplete log"


_LIFETIME_SECONDS: Final = {
    Incident.ENTRIES_RESTORED: 3600.0,
    Incident.LEADER_SILENT: 3600.0,
    Incident.LOG_REPAIRED: 86_400.0,
}
_DEFAULT_LIFETIME_SECONDS: Final = 120.0  # twice the slowest retry, which is compaction's


class IncidentLog:
    """The latest incident of each kind. Unless it is cleared, it expires, because an idle node may never retry."""

    def __init__(self) -> None:
        self._latest: dict[Incident, tuple[str, float]] = {}

    def record(self, incident: Incident, detail: str) -> None:
        """Record that an incident has happened now."""
        self._latest[incident] = detail, time.monotonic() + _LIFETIME_SECONDS.get(incident, _DEFAULT_LIFETIME_SECONDS)

    def clear(self, *incidents: Incident) -> None:
        """Record that incidents are over."""
        for incident in incidents:
            self._latest.pop(incident, None)

    def list_current(self) -> dict[Incident, str]:
        """Return the current incidents with their details."""
        now = time.monotonic()
        return {incident: detail for incident, (detail, expires_at) in self._latest.items() if now < expires_at}
