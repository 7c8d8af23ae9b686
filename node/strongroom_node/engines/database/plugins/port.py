"""The interface of a database plugin.

A *change* is the statements of one operation, such as a user's creation. It runs as one transaction if the database
supports transactions.
A *mark* is an ownership mark: a text stored with a database user that names the mount and the lease that created it.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol, runtime_checkable

from strongroom_node.engines.database.statements import Dialect, Statement
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable

CHANGE_TIMEOUT_SECONDS: Final = 5
"""Idle timeout after which the database aborts an open change. It is also the timeout for one statement."""
USERNAME: Final = "{{username}}"


class StatementRejected(BadRequest):
    """The database rejected a statement, and no part of the change was applied."""


class PartlyApplied(BadRequest):
    """The database rejected a statement, and earlier statements of the change may be committed."""


class PasswordRejected(SystemRejected):
    """The database rejected the login's credentials. MySQL reports a wrong host or certificate in the same way."""


class ConnectionLimitReached(SystemUnreachable):
    """The database accepted the password, but the user has no connections left."""


@dataclass(frozen=True, slots=True)
class DatabaseAddress:
    """A database's address and connection settings. `hosts` lists the candidates for the writable server."""

    hosts: tuple[tuple[str, int], ...]
    database: str = ""
    tls: str = ""
    """The TLS mode, with the names of PostgreSQL's `sslmode`."""
    settings: tuple[tuple[str, str], ...] = ()
    username_format: str = USERNAME
    """The template of the login name: `{{username}}` with any prefix or suffix that it has in the URL."""

    def format_username(self, username: str) -> str:
        """Return the name with which a user logs in."""
        return self.username_format.replace(USERNAME, username)

    @property
    def formatted_hosts(self) -> str:
        """Return the hosts, formatted for messages."""
        return ",".join(f"{host}:{port}" for host, port in self.hosts)


@dataclass(frozen=True, slots=True)
class ConnectionURL:
    """A parsed connection URL. In `template`, the password is replaced by `{{password}}`."""

    template: str
    address: DatabaseAddress
    username: str
    password: str = field(repr=False)
    unsupported: str = ""
    """The error message if the URL has an unsupported requirement. Such a URL is accepted only if already stored."""
    is_percent_encoded: bool = False
    """Whether this is a PostgreSQL URI, whose password is percent-encoded, and not a `key=value` list."""
    is_never_escaped: bool = False
    """Whether Vault inserts `password` into this kind of URL unescaped, so that its driver percent-decodes it."""
    ignored_options: tuple[str, ...] = ()
    """The names of the unknown options, which have no effect."""


@dataclass(frozen=True, slots=True)
class ServerInfo:
    """Properties of a database server."""

    takes_verifier: bool = False
    """Whether the server stores passwords as SCRAM verifiers, so that a verifier can be sent instead."""
    may_outlast_timeout: bool = False
    """Whether a change may continue after its timeout."""


@dataclass(frozen=True, slots=True)
class TLSFiles:
    """A connection's CA certificates, client certificate and key, in PEM."""

    ca_certificates: str = ""
    certificate: str = ""
    key: str = field(default="", repr=False)
    server_name: str = ""
    """The name expected in the server's certificate, if it differs from the host."""
    skip_verify: bool = False
    """Whether to skip verification of the server's certificate."""


@dataclass(frozen=True, slots=True)
class UserChange:
    """Statements for one user, with their placeholders filled in."""

    username: str
    statements: tuple[str, ...] = field(default=(), repr=False)
    original_text: str = ""
    """The statements as the operator wrote them, without values. Error messages may quote only this."""
    secrets: tuple[str, ...] = field(default=(), repr=False)
    rollback: tuple[str, ...] = ()
    """Statements that remove a partially created user on databases that cannot roll back."""
    commands: tuple[str, ...] = ()
    """The `Statement.command` of each statement."""
    password: str = field(default="", repr=False)
    """The user's new password, if the change sets one."""


@dataclass(frozen=True, slots=True)
class UserRemoval:
    """A user to remove, with the operator's revocation statements, if any.

    If `mark` is set, the user is removed only if it has that mark, because another user may have the same name.
    """

    change: UserChange
    mark: str = ""
    reassign_to: str = ""
    """The new owner of the user's objects; if empty, they stay with the locked user."""
    ends_sessions: bool = False
    """Whether the removal fails unless it terminates the user's open sessions."""
    database: str = ""
    """The database that the user was created in, for a `PluginWithUserDatabases`; empty if it was not recorded."""
    mark_prefix: str = ""
    """For a user without a lease: the prefix that its mark must have."""
    is_early: bool = False
    """Whether the user is removed before its expiry. Its sessions are then terminated, or reported if that fails."""


class DatabaseSession(Protocol):
    """An open session. Each change starts with `begin` and ends with one of the other methods.

    The methods raise StatementRejected if nothing was applied. Any other error aborts the session: OSError and
    SystemUnreachable mean that the database is unreachable, and Unavailable means a timeout or a lock conflict.
    """

    @property
    def server(self) -> ServerInfo:
        """Return the server's properties as of the login."""

    async def begin(self) -> bool:
        """Begin a change with an idle timeout of `CHANGE_TIMEOUT_SECONDS`. Return False if a new session is needed.

        A new session is needed if the server is read-only or the session has state that cannot be reset.
        """

    async def run(self, change: UserChange) -> str | None:
        """Run renewal or rotation statements. Return a warning for the operator, if there is one."""

    async def prepare_user(self, change: UserChange, mark: str) -> None:
        """Run the uncommitted first phase of a creation, which the database rolls back unless `create_user` follows."""

    async def create_user(self, change: UserChange, mark: str) -> None:
        """Run the creation statements, and store `mark` with the user if the database supports that."""

    async def has_user(self, username: str) -> bool:
        """Return whether a user is known to exist. The change stays open."""

    async def delete_users(self, removals: Sequence[UserRemoval]) -> Mapping[str, str] | None:
        """Remove the users that exist. A user that cannot be removed is locked out before the error is raised.

        Returns the users that were removed early and may still have sessions, each with the reason.
        """

    async def list_marked_users(self, mark_prefix: str, name_prefix: str, limit: int, /) -> dict[str, str]:
        """Return the users whose marks start with `mark_prefix`, with their marks.

        A database without marks returns the users whose names start with `name_prefix`.
        """

    async def list_memberships(self, usernames: Sequence[str]) -> set[tuple[str, str]]:
        """Return these users' memberships as (user, role) pairs, or an empty set if the session may not read them."""

    async def close(self) -> None:
        """Close the session gracefully."""

    def abort(self) -> None:
        """Close the session immediately."""


@runtime_checkable
class DatabasePlugin(Protocol):
    """A driver for one type of database."""

    dialect: Dialect
    username_template: str
    """The default username template."""
    username_max: int
    """Maximum length of a username, in bytes of UTF-8."""
    statement_seconds: int
    """The timeout of one statement, in seconds."""
    creation_statement: str
    """The default creation statement; empty if each role must have its own."""
    renew_statement: str
    """The default renewal statement; empty if the database's users do not expire."""
    password_statement: str
    """The default password rotation statement."""

    @property
    def unused_statements(self) -> Sequence[str]:
        """Return the statement fields of a role that the plugin ignores, so that writing one gives a warning."""

    @property
    def parse_url(self) -> Callable[[str], ConnectionURL] | None:
        """Return the parser of `connection_url`, or None if the plugin uses the `host` and `port` fields instead.

        The parser raises BadRequest for an invalid URL.
        """

    def can_share_session(self, change: UserChange) -> bool:
        """Return whether another change can follow this one in a batch without seeing its session state."""

    def fill(self, statements: Sequence[Statement], values: dict[str, str], verifier: str) -> tuple[str, ...]:
        """Fill in the placeholders, using `verifier` instead of the password where the database accepts one."""

    async def connect(self, address: DatabaseAddress, username: str, password: str, tls: TLSFiles) -> DatabaseSession:
        """Log in. Raises SystemRejected if the database rejects the login."""


@runtime_checkable
class PluginWithUserDatabases(Protocol):
    """A plugin whose users each belong to one database of the server, which their leases must record."""

    def select_user_database(self, statements: Sequence[Statement]) -> str:
        """Return the database in which creation statements create a user. Raises BadRequest."""
