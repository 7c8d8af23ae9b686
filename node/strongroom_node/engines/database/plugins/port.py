"""The interface of a kind of database."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol

from strongroom_node.engines.database.statements import Dialect, Statement
from strongroom_node.sdk.errors import BadRequest, SystemAway, SystemRefused

SILENCE_SECONDS: Final = 5
"""After so long without a statement the database ends a change that has begun; a statement may take as long."""
USERNAME: Final = "{{username}}"


class StatementRefused(BadRequest):
    """The database answered that it does not do this. Nothing of the change is left."""


class PartlyApplied(BadRequest):
    """The database rejected a statement, and earlier statements of the change may be committed."""


class PasswordWrong(SystemRefused):
    """The database rejected the login's credentials. MySQL reports a wrong host or certificate in the same way."""


class ConnectionLimitReached(SystemAway):
    """The database accepted the password, but the user has no connections left."""


@dataclass(frozen=True, slots=True)
class Address:
    """A database on the network, and how it is spoken to. `hosts` has those that may have the one that takes writes."""

    hosts: tuple[tuple[str, int], ...]
    database: str = ""
    tls: str = ""
    """In the words of the plugin."""
    settings: tuple[tuple[str, str], ...] = ()
    username_format: str = USERNAME
    """The name to log in with, where the URL has text around `{{username}}`."""

    def format_username(self, username: str) -> str:
        """Return the name with which a user logs in."""
        return self.username_format.replace(USERNAME, username)

    @property
    def shown_hosts(self) -> str:
        """The hosts, for messages."""
        return ",".join(f"{host}:{port}" for host, port in self.hosts)


@dataclass(frozen=True, slots=True)
class ConnectionURL:
    """What a connection URL says. `template` has `{{password}}` in the place of a password."""

    template: str
    address: Address
    username: str
    password: str = field(repr=False)
    unsupported: str = ""
    """Why a requirement of the URL cannot be met. Earlier releases stored such URLs, and those stay usable."""
    is_percent_encoded: bool = False


@dataclass(frozen=True, slots=True)
class Server:
    """How a server is."""

    takes_verifier: bool = False
    """Whether it stores passwords as SCRAM verifiers, which can be sent in their place."""
    may_outlast: bool = False
    """Whether a change may go on after the server should have ended it."""


@dataclass(frozen=True, slots=True)
class TLSFiles:
    """What a connection trusts and shows, in PEM."""

    authority: str = ""
    certificate: str = ""
    key: str = field(default="", repr=False)
    server_name: str = ""
    """Whose certificate the server has to show, if not that of the host in the address."""
    takes_any: bool = False
    """Whether it may show anybody's."""


@dataclass(frozen=True, slots=True)
class Change:
    """Statements about one user, with their values in them."""

    username: str
    statements: tuple[str, ...] = field(default=(), repr=False)
    written: str = ""
    """What the operator wrote of them: only that may be shown."""
    secrets: tuple[str, ...] = field(default=(), repr=False)
    rollback: tuple[str, ...] = ()
    """What removes a user that was made in part, where statements cannot be undone."""
    commands: tuple[str, ...] = ()
    """The `Statement.command` of each statement."""


@dataclass(frozen=True, slots=True)
class Removal:
    """A user to be removed, with the operator's statements if there are any.

    With a `mark` only a user that has it is removed: another one may have the same name.
    """

    change: Change
    mark: str = ""
    reassign_to: str = ""
    """The new owner of the user's objects; if empty, they stay with the locked user."""
    ends_sessions: bool = False


class Session(Protocol):
    """One open session. Each change begins with `begin` and ends with one of the others.

    These raise StatementRefused if nothing was done. After any other error the session is dropped: OSError and
    SystemAway mean that the database does not answer, Unavailable that something is in its way.
    """

    @property
    def server(self) -> Server:
        """How the server was when the session was opened."""

    async def begin(self) -> bool:
        """Begin a change that ends by itself after `SILENCE_SECONDS`; False if a new session is needed.

        That is so if the server takes no writes, or the session has state that cannot be reset.
        """

    async def run(self, change: Change) -> None:
        """Run statements."""

    async def draft(self, change: Change, mark: str) -> None:
        """Do as much of `make` as the database undoes by itself unless that follows."""

    async def make(self, change: Change, mark: str) -> None:
        """Run the statements that make a user, and note `mark` beside it where that is possible."""

    async def has_user(self, username: str) -> bool:
        """Return whether a user is known to exist. The change stays open."""

    async def remove(self, removals: Sequence[Removal]) -> None:
        """Remove the users that exist. A user that cannot be removed is locked out before the error is raised."""

    async def marked(self, begin: str, name_begin: str, limit: int) -> dict[str, str]:
        """Users whose marks begin so, and the marks. Where there are none: users whose names begin so."""

    async def memberships(self, usernames: Sequence[str]) -> set[tuple[str, str]]:
        """Pairs of these users and the roles that they are members of; none if that may not be read."""

    async def close(self) -> None:
        """End the session in good order."""

    def drop(self) -> None:
        """End it at once."""


class Plugin(Protocol):
    """One kind of database."""

    dialect: Dialect
    username_template: str
    """The template of names if the connection has none."""
    username_max: int
    """How many characters a name may have."""
    statement_seconds: int
    """How long one statement may take."""
    renew_statement: str
    """The usual statement for a new end; "" if users have no end there."""
    password_statement: str
    """The usual statement for a new password."""

    def read_url(self, url: str) -> ConnectionURL:
        """What a connection URL says. Raises BadRequest."""

    def can_share_session(self, change: Change) -> bool:
        """Return whether another change can follow this one in a batch without seeing its session state."""

    def fill(self, statements: Sequence[Statement], values: dict[str, str], verifier: str) -> tuple[str, ...]:
        """The statements with their values; where the database takes a `verifier`, that in place of the password."""

    async def connect(self, address: Address, username: str, password: str, tls: TLSFiles) -> Session:
        """Log in. Raises SystemRefused for who may not."""
