"""Find the only listed database server that can commit. Evidence may exclude a server, but never selects one.

Nothing in two logs shows which of their servers is meant to be the primary, so they are never compared. The *verified*
server is the one whose log last passed a check. Sessions return to it for as long as its process runs.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, Self

import msgspec

from strongroom_cluster.database.port import (
    DatabaseDialect,
    DatabaseRejected,
    DatabaseSession,
    DatabaseSplit,
    DatabaseUnreachable,
    DatabaseUnsupported,
    Timeline,
)
from strongroom_cluster.health.incidents import Incident, IncidentLog

TIMELINE_FILE: Final = "timeline"
"""The file beside the local copy with the verified server's timeline. Without it, no former primary is excluded."""

RETRY_DELAY_SECONDS: Final = 0.05
BACKOFF_SECONDS_MAX: Final = 5.0
BACKOFF_FACTOR: Final = 1.5
# These failures cost the server a whole login each. Others are retried at once, so that a failover is short.
_BACKOFF_SECONDS_MAX_BY_INCIDENT: Final = {
    Incident.LOGIN_REJECTED: BACKOFF_SECONDS_MAX,
    Incident.BLOCKED: 1.0,
    Incident.FORMER_PRIMARY: 1.0,
}

WATCH_INTERVAL_SECONDS: Final = 15.0
"""How often a node tries the servers that it does not use. With the next health check, that is within 30 seconds."""

_LoginError = DatabaseUnreachable | DatabaseRejected
_LogIn = Callable[[int], Awaitable[DatabaseSession]]


class _FailedLogin(NamedTuple):
    error: _LoginError
    delay_seconds: float
    retry_at: float
    excluded_until: float
    """A failure excludes its server for as long as it took, so that a failover waits only once for a dead host."""


class Logins:
    """The results of concurrent logins, by server. Use it in a `with` block."""

    def __init__(self, log_in: _LogIn) -> None:
        self.sessions: dict[int, DatabaseSession] = {}
        self.failures: dict[int, _LoginError] = {}
        self._log_in = log_in

    def __enter__(self) -> Self:
        """Return these logins."""
        return self

    def __exit__(self, *_error: object) -> None:
        """Close the remaining sessions."""
        for session in self.sessions.values():
            session.terminate()

    async def attempt(self, servers: Iterable[int]) -> None:
        """Log in to each of the servers."""
        await asyncio.gather(*map(self._attempt, servers))

    async def _attempt(self, server: int) -> None:
        try:
            self.sessions[server] = await self._log_in(server)
        except (DatabaseUnreachable, DatabaseRejected) as error:
            self.failures[server] = error

    def find(self, server_id: str) -> int | None:
        """Return a server whose session has this `server_id`."""
        return next((server for server, session in self.sessions.items() if session.server_id == server_id), None)

    def select_only_server(self) -> int:
        """Return the only server with a session. Raises DatabaseSplit, or an error with the reasons of all failures."""
        if names := _name_split(self.sessions.values()):
            raise DatabaseSplit(names)
        if self.sessions:
            return min(self.sessions)
        failures = [error for _, error in sorted(self.failures.items())]
        error_types = (
            error_type
            for error_type in (DatabaseUnsupported, DatabaseRejected)
            if all(isinstance(error, error_type) for error in failures)
        )
        cause = min(failures, key=lambda error: error.incident is Incident.UNREACHABLE)  # every replica is that
        raise next(error_types, DatabaseUnreachable)("; ".join(map(str, failures)), cause.incident) from cause


def _name_split(sessions: Collection[DatabaseSession]) -> str:
    """Return the sessions' addresses if they lead to several servers, or "". Two proxies may lead to the same one."""
    is_split = len({session.server_id for session in sessions}) > 1
    return " and ".join(sorted(session.address for session in sessions)) if is_split else ""


class DatabaseServers:
    """Logs the node `node_id` in to the listed servers, which are numbered from 0."""

    def __init__(self, dialect: DatabaseDialect, node_id: str, incidents: IncidentLog, timeline_file: Path) -> None:
        self.verified_server_id = ""
        self._dialect = dialect
        self._node_id = node_id
        self._incidents = incidents
        self._last_server = 0  # it is tried first
        self._addresses: dict[int, str] = {}  # of the servers that have accepted a login
        self._verified_address = ""
        self._verified_session: DatabaseSession | None = None
        self._timeline_file = timeline_file
        self._timeline = Timeline()
        with suppress(OSError, msgspec.DecodeError, UnicodeDecodeError):
            self._timeline = msgspec.json.decode(timeline_file.read_bytes(), type=Timeline)
        self._failed_logins: dict[int, _FailedLogin] = {}
        self._login_locks = [asyncio.Lock() for _ in range(dialect.server_count)]

    def record_verified(self, session: DatabaseSession) -> None:
        """Record that the log on a session's server has passed a check."""
        self.verified_server_id = session.server_id
        self._verified_address = session.address
        self._verified_session = session
        self.record_timeline(session)

    def record_timeline(self, session: DatabaseSession) -> None:
        """Exclude the former primaries of a server that this node uses."""
        if session.timeline != self._timeline and not session.timeline.precedes(self._timeline):
            self._timeline = session.timeline
            with suppress(OSError):
                self._timeline_file.write_bytes(msgspec.json.encode(session.timeline))

    async def connect(self, *, has_backoff: bool = True) -> DatabaseSession:
        """Open a session with the verified server, or else with the only one that can commit.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        with Logins(self._log_in_with_backoff if has_backoff else self._log_in) as logins:
            first = self._last_server
            await logins.attempt([first])
            if logins.find(self.verified_server_id) is None:
                others = set(range(self._dialect.server_count)) - {first}
                await logins.attempt(others - self._list_excluded_servers() if logins.sessions else others)
            try:
                self._last_server = self._select_server(logins)
            except (DatabaseUnreachable, DatabaseRejected) as error:
                self._incidents.record(error.incident, str(error))
                raise
            return logins.sessions.pop(self._last_server)

    def _select_server(self, logins: Logins) -> int:
        if (server := logins.find(self.verified_server_id)) is not None:
            return server
        if logins.sessions and self._verified_session is not None and self._verified_session.is_open:
            # That server still runs, so a failed login, as at its connection limit, does not exclude it.
            for server in logins.failures.keys() - self._list_unused_servers():
                raise logins.failures[server]
        return logins.select_only_server()

    async def require_only_server(self, session: DatabaseSession) -> None:
        """Raise DatabaseSplit if another server can commit too. `connect` has checked that for an unverified one."""
        if session.server_id == self.verified_server_id:
            with Logins(self._log_in_with_backoff) as logins:
                await logins.attempt(self._list_unused_servers() - self._list_excluded_servers())
            if names := _name_split([session, *logins.sessions.values()]):
                raise DatabaseSplit(names)

    async def watch_unused_servers(self) -> None:
        """Report a second server that can commit before it stops this node, until cancelled.

        That includes a former primary, which a node without its directory cannot exclude.
        """
        while True:
            await asyncio.sleep(WATCH_INTERVAL_SECONDS)
            with Logins(lambda server: self._dialect.connect(server, self._node_id)) as logins:
                unused = self._list_unused_servers()
                await logins.attempt(unused)
                if logins.sessions:  # during a failover, that server is the only one
                    await logins.attempt(set(range(self._dialect.server_count)) - unused)
            if names := _name_split(logins.sessions.values()):
                self._incidents.record(Incident.SECOND_SERVER, f"{names}; this node uses {self._verified_address}")
            else:
                self._incidents.clear(Incident.SECOND_SERVER)

    def list_login_failures(self) -> list[str]:
        """Return the error of each server whose latest login failed."""
        return [str(failed.error) for _, failed in sorted(self._failed_logins.items())]

    def _list_unused_servers(self) -> set[int]:
        servers = range(self._dialect.server_count)
        return {server for server in servers if self._addresses.get(server) != self._verified_address}

    def _list_excluded_servers(self) -> set[int]:
        return {server for server, failed in self._failed_logins.items() if time.monotonic() < failed.excluded_until}

    async def _log_in(self, server: int) -> DatabaseSession:
        session = await self._dialect.connect(server, self._node_id)
        self._addresses[server] = session.address
        if session.timeline.precedes(self._timeline):
            session.terminate()
            raise DatabaseUnreachable(
                f"{session.address} is a former primary: it has timeline {session.timeline.number}, and this node has"
                f" used timeline {self._timeline.number}. Start the current primary. If this server is meant to be"
                " the primary again, follow the runbook StrongroomDatabaseSplit",
                Incident.FORMER_PRIMARY,
            )
        return session

    async def _log_in_with_backoff(self, server: int) -> DatabaseSession:
        """Log in, one task at a time, because even a failed login takes one of the server's connections.

        The tasks that have waited for a failed login get its error. So do all during a backoff, without waiting.
        """
        requested_at, lock = time.monotonic(), self._login_locks[server]
        failed = self._failed_logins.get(server)
        if failed and failed.delay_seconds and lock.locked():
            raise failed.error.with_traceback(None)
        async with lock:
            failed = self._failed_logins.get(server)
            if failed and requested_at < failed.retry_at:
                raise failed.error.with_traceback(None)
            started_at = time.monotonic()
            try:
                session = await self._log_in(server)
            except (DatabaseUnreachable, DatabaseRejected) as error:
                delay = max(RETRY_DELAY_SECONDS, failed.delay_seconds * BACKOFF_FACTOR if failed else 0.0)
                delay = min(delay, _BACKOFF_SECONDS_MAX_BY_INCIDENT.get(error.incident, 0.0))
                now = time.monotonic()
                self._failed_logins[server] = _FailedLogin(error, delay, now + delay, now + (now - started_at))
                raise
            self._failed_logins.pop(server, None)
            return session
