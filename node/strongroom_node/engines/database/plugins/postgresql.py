"""PostgreSQL, and what speaks as it does."""

import asyncio
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import asyncpg
from asyncpg.exceptions import CharacterNotInRepertoireError, InterfaceError, InternalClientError, PostgresError

from strongroom_node.engines.database.messages import cleaned
from strongroom_node.engines.database.plugins.addresses import read_postgresql
from strongroom_node.engines.database.plugins.port import (
    SILENCE_SECONDS,
    Address,
    Change,
    PasswordWrong,
    Plugin,
    Removal,
    Server,
    StatementRefused,
    TLSFiles,
)
from strongroom_node.engines.database.plugins.tls import client_context
from strongroom_node.engines.database.statements import POSTGRESQL, Statement, quoted
from strongroom_node.sdk.errors import BadRequest, SystemAway, SystemRefused, Unavailable

# Classes and codes of https://www.postgresql.org/docs/current/errcodes-appendix.html
_AWAY: Final = ("08", "53", "57P0", "25P03")
"""Connection lost, resources used up, shutting down or starting, session ended."""
_REFUSED: Final = ("28", "3D", "42501")
"""When logging in: wrong password, no such database, no right to connect."""
_HAS_OBJECTS: Final = "2BP01"
_TOO_LARGE: Final = "54000"
"""Of a row, such as that of a table with rights for 2,400 users."""
_WRONG_PASSWORD: Final = "28P01"
_BUSY: Final = frozenset({"57014", "55P03", "40P01", "40001", "XX000"})
"""A statement took too long, or another one was in its way."""

_BEFORE: Final = r"(?:\s|--[^\n]*\n|/\*.*?\*/)*+"
_USER_STATEMENT: Final = re.compile(
    _BEFORE + r"(?:CREATE|ALTER)\s+(?:ROLE|USER|GROUP)\s+(?!MAPPING\b)", re.IGNORECASE | re.DOTALL
)
_END: Final = re.compile(_BEFORE + r"(?:COMMIT|END|PREPARE|ROLLBACK|ABORT)\b", re.IGNORECASE | re.DOTALL)
"""What may end the transaction, so that what stands before or behind it lasts. An operator may have written that."""

_BEGIN: Final = f"""BEGIN READ WRITE; SET LOCAL statement_timeout = '{SILENCE_SECONDS}s';
SET LOCAL idle_in_transaction_session_timeout = '{SILENCE_SECONDS}s'; SET LOCAL standard_conforming_strings = on"""
"""Where a server reads `\\` in texts in the old way, a name that ends with one would end its quotes."""
_TAKES_NO_WRITES: Final = frozenset({"0A000", "25006"})
_SERVER: Final = """SELECT current_setting('password_encryption'), current_setting('synchronous_standby_names'),
(SELECT rolsuper FROM pg_roles WHERE rolname = current_user)"""
_EXISTING: Final = """SELECT rolname::text, coalesce(shobj_description(oid, 'pg_authid'), '') FROM pg_roles
WHERE rolname = ANY($1::text[])"""
_MARKED: Final = """SELECT r.rolname::text, d.description FROM pg_shdescription d JOIN pg_roles r ON r.oid = d.objoid
WHERE d.classoid = 'pg_authid'::regclass AND starts_with(d.description, $1) ORDER BY 1 LIMIT $2"""
_MEMBERSHIPS: Final = """SELECT pg_get_userbyid(member)::text, pg_get_userbyid(roleid)::text FROM pg_auth_members
WHERE pg_get_userbyid(member) = ANY($1::text[])"""
_MARK: Final = """DO $strongroom$ BEGIN COMMENT ON ROLE {name} IS {mark};
EXCEPTION WHEN undefined_object OR insufficient_privilege THEN NULL; END $strongroom$"""


class PostgreSQLSession:
    """One session. See `port.Session`."""

    def __init__(self, connection: Any, server: Sequence[Any]) -> None:
        """`server` has what `_SERVER` asks for."""
        self._connection = connection
        # A COMMIT that waits for another server has no limit.
        self.server = Server(takes_verifier=server[0] == "scram-sha-256", may_outlast=bool(server[1]))
        self._is_superuser = bool(server[2])
        self._drafted: Change | None = None

    async def begin(self) -> bool:
        """Begin a transaction that the server ends."""
        self._drafted = None
        with _errors():
            try:
                await self._connection.execute(_BEGIN)
            except PostgresError as error:
                if error.sqlstate in _TAKES_NO_WRITES:
                    return False
                raise
        return True

    async def run(self, change: Change) -> None:
        """Run the statements and commit, in one message."""
        await self._run(change, *change.statements)

    async def draft(self, change: Change, mark: str) -> None:
        """Run the statements, and note the mark as a comment."""
        if not any(map(_END.match, change.statements)):
            await self._send(change, *_marked(change, mark))
            self._drafted = change

    async def make(self, change: Change, mark: str) -> None:
        """The same if it was not done, and commit."""
        if self._drafted is change:
            await self._run(change)
            return
        try:
            await self._run(change, *_marked(change, mark))
        except StatementRefused as error:
            raise BadRequest(*error.messages) from None  # the statements may have committed a part themselves

    async def _run(self, change: Change, *statements: str) -> None:
        await self._send(change, *statements, "COMMIT")

    async def _send(self, change: Change, *statements: str) -> None:
        """Run statements in one message. If the server refuses one, it undoes them all."""
        with _errors(change):
            try:
                await self._execute("\n;".join(statements))  # a comment ends with its line
            except PostgresError as error:
                if not _is_away(error):
                    await self._connection.execute("ROLLBACK")
                raise

    async def _execute(self, text: str) -> None:
        """Refuse a NUL as the server refuses other characters: it would take the rest for a broken connection."""
        if "\0" in text:
            raise CharacterNotInRepertoireError("a statement has a NUL in it")
        await self._connection.execute(text)

    async def remove(self, removals: Sequence[Removal]) -> None:
        """Remove roles that there are, by the operator's statements or by the usual ones."""
        with _errors():
            marks = dict(await self._connection.fetch(_EXISTING, [removal.change.username for removal in removals]))
        found = [
            each
            for each in removals
            if marks.get(each.change.username) in ((each.mark,) if each.mark else marks.values())
        ]
        usual: dict[tuple[str, bool], list[str]] = {}
        statements: list[str] = []
        for each in found:
            if each.change.statements:
                statements += each.change.statements
            else:
                usual.setdefault((each.reassign_to, each.ends_sessions), []).append(each.change.username)
        for (owner, ends_sessions), names in usual.items():
            statements += self._usual_removal(names, owner, ends_sessions=ends_sessions)
        await self._run(_together(found), *statements)

    def _usual_removal(self, names: Sequence[str], owner: str, *, ends_sessions: bool) -> list[str]:
        """What roles own in this database gets another owner, since DROP OWNED would remove tables of applications."""
        listed = ", ".join(quoted(name, '"') for name in names)
        statements = [] if self._is_superuser else [f"GRANT {listed} TO CURRENT_USER"]
        if ends_sessions:
            texts = ", ".join(quoted(name, "'") for name in names)
            statements.append(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename IN ({texts})")  # noqa: S608  -- texts are quoted
        new_owner = quoted(owner, '"') if owner else "CURRENT_USER"
        reassigned = f"REASSIGN OWNED BY {listed} TO {new_owner}"
        return [*statements, reassigned, f"DROP OWNED BY {listed}", f"DROP ROLE {listed}"]

    async def marked(self, begin: str, name_begin: str, limit: int) -> dict[str, str]:  # noqa: ARG002
        """Roles whose marks begin so, and the marks."""
        with _errors():
            found = dict(await self._connection.fetch(_MARKED, begin, limit))
            await self._connection.execute("COMMIT")
        return found

    async def memberships(self, usernames: Sequence[str]) -> set[tuple[str, str]]:
        """Pairs of these users and the roles that they are members of."""
        with _errors():
            found = await self._connection.fetch(_MEMBERSHIPS, list(usernames))
            await self._connection.execute("COMMIT")
        return {(user, role) for user, role in found}

    async def close(self) -> None:
        """Say goodbye, and end it."""
        await self._connection.close(timeout=1.0)

    def drop(self) -> None:
        """End it at once."""
        self._connection.terminate()


class PostgreSQL:
    """The plugin. See `port.Plugin`."""

    dialect = POSTGRESQL
    username_max = 63
    statement_seconds = SILENCE_SECONDS
    username_template = (
        '{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) }}'
    )
    renew_statement = "ALTER ROLE \"{{name}}\" VALID UNTIL '{{expiration}}'"
    password_statement = "ALTER ROLE \"{{name}}\" WITH PASSWORD '{{password}}'"
    read_url = staticmethod(read_postgresql)

    def fill(self, statements: Sequence[Statement], values: dict[str, str], verifier: str) -> tuple[str, ...]:
        """The statements with their values; those that make or change users get the verifier."""
        hidden = {**values, "password": verifier or values.get("password", "")}
        return tuple(each.fill(hidden if _USER_STATEMENT.match(each.text) else values) for each in statements)

    async def connect(self, address: Address, username: str, password: str, tls: TLSFiles) -> PostgreSQLSession:
        """Log in; of several hosts, to the first that takes writes."""
        login = address.format_username(username)
        written = "\n".join((address.database, *(name for name, _ in address.settings)))  # errors may show these
        with _errors(Change(login, written=written), login):
            connection = await asyncpg.connect(
                host=[host for host, _ in address.hosts],
                port=[port for _, port in address.hosts],
                user=login,
                password=password,
                database=address.database or username,
                ssl=_tls(address.tls, tls),
                server_settings={"application_name": "strongroom", **dict(address.settings)},
                target_session_attrs="read-write" if len(address.hosts) > 1 else "any",
                statement_cache_size=0,  # what stands between may give each transaction another server
            )
            try:
                return PostgreSQLSession(connection, await connection.fetchrow(_SERVER))
            except BaseException:
                connection.terminate()
                raise


PLUGIN: Final[Plugin] = PostgreSQL()


def _marked(change: Change, mark: str) -> tuple[str, ...]:
    """The statements that make a user, and the one that notes its mark."""
    return *change.statements, _MARK.format(name=quoted(change.username, '"'), mark=quoted(mark, "'"))


def _together(removals: Sequence[Removal]) -> Change:
    """What may be shown of an error."""
    changes = [removal.change for removal in removals]
    return Change("", written="\n".join((*(each.username for each in changes), *(each.written for each in changes))))


def _tls(mode: str, files: TLSFiles) -> Any:
    """What asyncpg takes for `sslmode`."""
    if mode in {"allow", "prefer"} and not (files.authority or files.certificate):
        return mode
    return client_context(mode, files) or False


@contextmanager
def _errors(change: Change | None = None, username: str = "") -> Iterator[None]:
    """Turn the driver's errors into ours, which hold no value of a statement and do not lead to the driver's."""
    raised: Exception | None = None
    try:
        yield
    except PostgresError as error:
        raised = _meaning(error, change, username)
    except (InterfaceError, InternalClientError, asyncio.IncompleteReadError) as error:
        raised = SystemAway(type(error).__name__)
    if raised is not None:
        raise raised


def _is_away(error: PostgresError) -> bool:
    return str(error.sqlstate).startswith(_AWAY)


def _meaning(error: PostgresError, change: Change | None, username: str) -> Exception:
    code = str(error.sqlstate)
    written, known, secrets = (
        ("", (username,), ()) if change is None else (change.written, (change.username,), change.secrets)
    )
    said = str(error.message or error)  # asyncpg raises some itself: a lost connection has neither message nor severity
    if code == _HAS_OBJECTS and error.detail:
        said += f": {error.detail}"  # what it owns in other databases, which keeps it from being removed
    elif code == _TOO_LARGE:
        said += "; grant rights to a group role once, and that role to the users"
    text = f"{error.severity or 'ERROR'}: {cleaned(said, written, known, secrets)} (SQLSTATE {code})"
    if _is_away(error):
        return SystemAway(text)
    if username and code.startswith(_REFUSED):
        return PasswordWrong(text) if code == _WRONG_PASSWORD else SystemRefused(text)
    if code in _BUSY:
        return Unavailable(text)
    return StatementRefused(text)
