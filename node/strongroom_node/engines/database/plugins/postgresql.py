"""PostgreSQL and wire-compatible databases."""

import asyncio
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any, Final

import asyncpg
from asyncpg.exceptions import CharacterNotInRepertoireError, InterfaceError, InternalClientError, PostgresError

from strongroom_node.engines.database.plugins.connection_url import parse_postgresql_url
from strongroom_node.engines.database.plugins.port import (
    CHANGE_TIMEOUT_SECONDS,
    ConnectionLimitReached,
    DatabaseAddress,
    DatabasePlugin,
    PartlyApplied,
    PasswordRejected,
    ServerInfo,
    StatementRejected,
    TLSFiles,
    UserChange,
    UserRemoval,
)
from strongroom_node.engines.database.plugins.postgresql_revocation import UserRevocation
from strongroom_node.engines.database.plugins.tls import build_client_context
from strongroom_node.engines.database.redaction import redact_message
from strongroom_node.engines.database.statements import POSTGRESQL, Statement, quote_sql
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable, Unavailable

# Classes and codes of https://www.postgresql.org/docs/current/errcodes-appendix.html
_UNREACHABLE_CODES: Final = ("08", "53", "57P0", "25P03", "25P04", "58000", "58030")
"""Connection lost, insufficient resources, shutting down or starting up, session terminated, or I/O failed."""
_LOGIN_REJECTED_CODES: Final = ("28", "3D", "42501")
"""Login errors: wrong password, unknown database, or no CONNECT privilege."""
_NOT_ACCEPTING_CONNECTIONS: Final = "55000"
_CODES_WITH_SAFE_DETAIL: Final = frozenset({"2BP01", "42501"})
"""Dependent objects and missing privileges. The details of other errors may contain parts of values."""
_ROW_TOO_LARGE: Final = "54000"
"""A row is too large, for example the ACL of a table with privileges for 2,400 users."""
_WRONG_PASSWORD: Final = "28P01"
_PROTOCOL_VIOLATION: Final = "08P01"
"""PgBouncer reports every error with this code, including rejected logins."""
_POOLER_WRONG_PASSWORD: Final = re.compile(r"auth(?:entication)? failed", re.IGNORECASE)
_POOLER_REJECTED: Final = re.compile(r"no such (?:user|database)|login rejected|not allowed", re.IGNORECASE)
_TOO_MANY_CONNECTIONS: Final = "53300"
_ROLE_LIMIT_FUNCTION: Final = "InitializeSessionUserId"
"""The server function that reports a role's connection limit, after authentication. Its name is never localized."""
_INTERNAL_ERROR: Final = "XX000"
_BUSY_CODES: Final = frozenset({"57014", "55P03", "40P01", "40001", "40003", "25006", "XX000"})
"""A statement timed out, conflicted with another one, or ran on a server that has become read-only."""

_TRANSACTION_END_COMMANDS: Final = ("COMMIT ", "END ", "PREPARE ", "ROLLBACK ", "ABORT ")
"""Commands that end the transaction. If an operator's statements contain one, a change may be partly committed."""

LOCK_TIMEOUT_MILLISECONDS: Final = 250
"""Lock timeout for revocations.

It is short because a database user can hold a lock indefinitely, and other requests need the blocked connection.
"""

_SET_LOCAL_SETTINGS: Final = f"""SET LOCAL statement_timeout = '{CHANGE_TIMEOUT_SECONDS}s';
SET LOCAL idle_in_transaction_session_timeout = '{CHANGE_TIMEOUT_SECONDS}s'; \
SET LOCAL standard_conforming_strings = on"""
"""The settings of each transaction. Without standard strings, a name's trailing backslash would escape its quote."""
_BEGIN: Final = f"BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; {_SET_LOCAL_SETTINGS}"
_RESET: Final = """CLOSE ALL; SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; DEALLOCATE ALL; UNLISTEN *;
DISCARD TEMP"""
"""Resets the session state that an operator's statements may have changed.

It runs before COMMIT, because after COMMIT a connection pooler may assign the session to another client.
"""
_SET_LOCK_TIMEOUT: Final = f"SET LOCAL lock_timeout = {LOCK_TIMEOUT_MILLISECONDS}"
_SET_SEARCH_PATH: Final = "SET LOCAL search_path = pg_catalog, pg_temp"
"""The search path of the plugin's queries. It prevents a user's function or operator from shadowing a built-in
and running with the privileges of the connection's user.
"""
_READ_ONLY_CODES: Final = frozenset({"0A000", "25006"})
_SERVER_SETTINGS_QUERY: Final = """SELECT pg_catalog.current_setting('password_encryption'::pg_catalog.text),
pg_catalog.current_setting('synchronous_standby_names'::pg_catalog.text),
pg_catalog.current_setting('transaction_read_only'::pg_catalog.text)"""
_EXISTING_ROLES_QUERY: Final = """SELECT rolname::text, coalesce(shobj_description(oid, 'pg_authid'), '') FROM pg_roles
WHERE rolname = ANY($1::text[])"""
_MARKS_QUERY: Final = """SELECT r.rolname::text, d.description FROM pg_shdescription d
JOIN pg_roles r ON r.oid = d.objoid
WHERE d.classoid = 'pg_authid'::regclass AND starts_with(d.description, $1) ORDER BY 1 LIMIT $2"""
_MEMBERSHIPS_QUERY: Final = """SELECT pg_get_userbyid(member)::text, pg_get_userbyid(roleid)::text FROM pg_auth_members
WHERE pg_get_userbyid(member) = ANY($1::text[])"""
_SET_OWNERSHIP_MARK: Final = """DO $strongroom$ BEGIN COMMENT ON ROLE {name} IS {mark};
EXCEPTION WHEN undefined_object OR insufficient_privilege THEN NULL; END $strongroom$"""


class PostgreSQLSession:
    """A PostgreSQL session. See `port.DatabaseSession`.

    A `change` holds the statements of one operation on a user. A `mark` is an ownership mark: a comment on a role that
    names the mount and the lease that created the role.
    """

    def __init__(self, connection: Any, settings: Sequence[Any]) -> None:
        """Wrap a connection. `settings` is the row that `_SERVER_SETTINGS_QUERY` returned."""
        self._connection = connection
        accepts_scram_verifier = settings[0] == "scram-sha-256"
        has_synchronous_standby = bool(settings[1])  # a COMMIT that waits for such a standby has no timeout
        self.server = ServerInfo(takes_verifier=accepts_scram_verifier, may_outlast_timeout=has_synchronous_standby)
        self.was_read_only_at_login: bool = settings[2] == "on"
        self.version: int = connection.get_server_version().major
        self._prepared_change: UserChange | None = None

    async def begin(self) -> bool:
        """Begin a transaction with server-side timeouts. Return False if the server is read-only."""
        self._prepared_change = None
        with _translate_errors():
            try:
                await self._connection.execute(_BEGIN)
            except PostgresError as error:
                if error.sqlstate in _READ_ONLY_CODES:
                    return False
                raise
        return True

    async def run(self, change: UserChange) -> None:
        """Run the statements and commit, in one message."""
        try:
            await self._send(change, *change.statements, _RESET, "COMMIT")
        except StatementRejected as error:
            if _ends_transaction(change):
                raise PartlyApplied(*error.messages) from None
            raise

    async def prepare_user(self, change: UserChange, mark: str) -> None:
        """Run the statements and store the ownership mark as the role's comment, without committing."""
        if not _ends_transaction(change):
            await self._send(change, *_append_mark(change, mark))
            self._prepared_change = change

    async def create_user(self, change: UserChange, mark: str) -> None:
        """Commit the prepared change, or run the statements if there is none."""
        if self._prepared_change is change:
            await self._send(change, "COMMIT")
            return
        try:
            await self._send(change, *_append_mark(change, mark), "COMMIT")
        except StatementRejected as error:
            raise PartlyApplied(*error.messages) from None

    async def _send(self, change: UserChange, *statements: str, recovery: str = "") -> None:
        """Run statements in one message. If one fails, roll back, reset the session and run `recovery`."""
        with _translate_errors(change):
            try:
                await self._execute("\n;".join(statements))  # the newline terminates a trailing comment
            except PostgresError as error:
                if not _is_unreachable(error):
                    await self._connection.execute(f"ROLLBACK; BEGIN; {_RESET}; COMMIT; {recovery}")
                raise

    async def _execute(self, text: str) -> None:
        """Execute SQL. Reject NUL as an invalid character, because the server would treat it as a protocol error."""
        if "\0" in text:
            raise CharacterNotInRepertoireError("a statement contains a NUL character")
        await self._connection.execute(text)

    async def _query_catalog(self, text: str, *arguments: Any) -> list[Any]:
        """Return the rows of a query, and keep the safe search path for the rest of the transaction."""
        with _translate_errors():
            await self._connection.execute(f"{_SET_SEARCH_PATH}; {_SET_LOCK_TIMEOUT}")
        return await self.query(text, *arguments)

    async def query(self, text: str, *arguments: Any) -> list[Any]:
        """Return the rows of a query. See `postgresql_revocation.TransactionalSession`."""
        with _translate_errors():
            return list(await self._connection.fetch(text, *arguments))

    async def finish_transaction(
        self, statements: Sequence[str], end_command: str = "COMMIT", change: UserChange | None = None
    ) -> None:
        """Run statements, end the transaction and begin the next. See `postgresql_revocation.TransactionalSession`."""
        begin_sql = f"{_BEGIN}; {_SET_SEARCH_PATH}; {_SET_LOCK_TIMEOUT}"
        await self._send(
            change or UserChange("", original_text="\n".join(statements)),
            *statements,
            end_command,
            begin_sql,
            recovery=begin_sql,
        )

    async def has_user(self, username: str) -> bool:
        """Return whether a role exists."""
        return bool(await self._query_catalog(_EXISTING_ROLES_QUERY, [username]))

    async def delete_users(self, removals: Sequence[UserRemoval]) -> dict[str, str]:
        """Remove the roles that exist, with the operator's statements or, if there are none, with `UserRevocation`."""
        marks = dict(
            await self._query_catalog(_EXISTING_ROLES_QUERY, [removal.change.username for removal in removals])
        )
        existing = [
            removal
            for removal in removals
            if removal.change.username in marks and removal.mark in {"", marks[removal.change.username]}
        ]
        reasons: dict[str, str] = {}
        login_statements: dict[str, str] = {}
        try:
            if custom_removals := [removal for removal in existing if removal.change.statements]:
                if early_removals := [each for each in custom_removals if each.is_early and not each.ends_sessions]:
                    reasons, login_statements = await UserRevocation(self, early_removals).disconnect()
                await self._run_custom_removals(_prepend_statements(custom_removals, login_statements))
            if default_removals := [removal for removal in existing if not removal.change.statements]:
                reasons |= await UserRevocation(self, default_removals).run()
        except StatementRejected:
            await self._send(UserChange(""), "ROLLBACK")  # the session is used again after this error
            raise
        await self._send(UserChange(""), "COMMIT")
        return reasons

    async def _run_custom_removals(self, removals: Sequence[UserRemoval]) -> None:
        """Run the operator's revocation statements, and lock out each user for which they fail."""
        if terminating_removals := [removal for removal in removals if removal.ends_sessions]:
            await UserRevocation(
                self, terminating_removals
            ).lock_out()  # a user that can still log in would just reconnect
        if len(removals) > 1 and await self._try_custom_removals(removals) is None:
            return
        failures = [(removal, error) for removal in removals if (error := await self._try_custom_removals([removal]))]
        if failures:
            with suppress(StatementRejected):
                await UserRevocation(self, [removal for removal, _ in failures]).lock_out()
            raise failures[0][1]

    async def _try_custom_removals(self, removals: Sequence[UserRemoval]) -> Exception | None:
        reset_sql = f"{_RESET}; {_SET_LOCAL_SETTINGS}; {_SET_LOCK_TIMEOUT}"  # also restores the operator's search path
        statements = [text for removal in removals for text in (reset_sql, *removal.change.statements)]
        try:
            await self.finish_transaction([*statements, _RESET], change=_combine_removals(removals))
        except SystemUnreachable:
            raise
        except (StatementRejected, Unavailable) as error:
            return error
        return None

    async def list_marked_users(self, mark_prefix: str, name_prefix: str, limit: int) -> dict[str, str]:  # noqa: ARG002
        """Return the ownership mark (the role's comment) of each role whose mark starts with `mark_prefix`."""
        rows = await self._query_catalog(_MARKS_QUERY, mark_prefix, limit)
        await self._send(UserChange(""), "COMMIT")
        return dict(rows)

    async def list_memberships(self, usernames: Sequence[str]) -> set[tuple[str, str]]:
        """Return pairs of these users and the roles that they are members of."""
        rows = await self._query_catalog(_MEMBERSHIPS_QUERY, list(usernames))
        await self._send(UserChange(""), "COMMIT")
        return {(user, role) for user, role in rows}

    async def close(self) -> None:
        """Close the session gracefully."""
        await self._connection.close(timeout=1.0)

    def abort(self) -> None:
        """Close the session immediately."""
        self._connection.terminate()


class PostgreSQL:
    """The PostgreSQL plugin. See `port.DatabasePlugin`."""

    dialect = POSTGRESQL
    username_max = 63  # maximum length in bytes
    statement_seconds = CHANGE_TIMEOUT_SECONDS  # the timeout of one statement
    username_template = (
        '{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) }}'
    )
    creation_statement = ""
    unused_statements = ()
    renew_statement = "ALTER ROLE \"{{name}}\" VALID UNTIL '{{expiration}}'"
    password_statement = "ALTER ROLE \"{{name}}\" WITH PASSWORD '{{password}}'"
    parse_url = staticmethod(parse_postgresql_url)

    def can_share_session(self, change: UserChange) -> bool:  # noqa: ARG002
        """Return True, since the session is reset after each change."""
        return True

    def fill(self, statements: Sequence[Statement], values: dict[str, str], verifier: str) -> tuple[str, ...]:
        """Fill in the placeholders. A statement that sets a role's password gets the SCRAM verifier, if any."""
        return tuple(statement.fill(values, verifier) for statement in statements)

    async def connect(self, address: DatabaseAddress, username: str, password: str, tls: TLSFiles) -> PostgreSQLSession:
        """Log in. With several hosts, use the first writable one.

        Only a query shows a server's role: at login, PgBouncer repeats the one that it saw first.
        """
        failure: Exception = SystemUnreachable("all hosts are read-only")
        for host, port in address.hosts:
            try:
                session = await self._log_in(address, host, port, username, password, tls)
            except ConnectionLimitReached:
                raise
            except (OSError, SystemUnreachable) as error:
                failure = error
                continue
            if len(address.hosts) == 1 or not session.was_read_only_at_login:
                return session
            session.abort()
        raise failure

    async def _log_in(
        self, address: DatabaseAddress, host: str, port: int, username: str, password: str, tls: TLSFiles
    ) -> PostgreSQLSession:
        login = address.format_username(username)
        original_text = "\n".join((address.database, *(name for name, _ in address.settings)))  # errors may show these
        with _translate_errors(UserChange(login, original_text=original_text), login):
            connection = await asyncpg.connect(
                host=host,
                port=port,
                user=login,
                password=password,
                database=address.database or username,
                ssl=_build_ssl_argument(address.tls, tls),
                server_settings={"application_name": "strongroom", **dict(address.settings)},
                target_session_attrs="any",
                statement_cache_size=0,  # a pooler may route each transaction to another server
            )
            try:
                return PostgreSQLSession(connection, await connection.fetchrow(_SERVER_SETTINGS_QUERY))
            except BaseException:
                connection.terminate()
                raise


PLUGIN: Final[DatabasePlugin] = PostgreSQL()


def _append_mark(change: UserChange, mark: str) -> tuple[str, ...]:
    """Return the creation statements, followed by one that stores the mark as the role's comment."""
    comment = _SET_OWNERSHIP_MARK.format(name=quote_sql(change.username, '"'), mark=quote_sql(mark, "'"))
    return *change.statements, _RESET, _SET_LOCAL_SETTINGS, comment


def _prepend_statements(removals: Sequence[UserRemoval], statements: dict[str, str]) -> list[UserRemoval]:
    """Put each user's statement before those of its first removal, so that they commit or fail together."""
    pending = dict(statements)
    return [
        replace(removal, change=replace(removal.change, statements=(statement, *removal.change.statements)))
        if (statement := pending.pop(removal.change.username, ""))
        else removal
        for removal in removals
    ]


def _ends_transaction(change: UserChange) -> bool:
    return any(command.startswith(_TRANSACTION_END_COMMANDS) for command in change.commands)


def _combine_removals(removals: Sequence[UserRemoval]) -> UserChange:
    """Combine the usernames and statement texts of several removals, so that error messages do not redact them."""
    changes = [removal.change for removal in removals]
    return UserChange(
        "",
        original_text="\n".join(
            (*(change.username for change in changes), *(change.original_text for change in changes))
        ),
    )


def _build_ssl_argument(mode: str, files: TLSFiles) -> Any:
    """Return asyncpg's `ssl` argument for an `sslmode`."""
    if mode in {"allow", "prefer"} and not (files.ca_certificates or files.certificate):
        return mode
    return build_client_context(mode, files) or False


@contextmanager
def _translate_errors(change: UserChange | None = None, username: str = "") -> Iterator[None]:
    """Translate driver errors into the engine's, without statement values or a chained driver exception."""
    translated_error: Exception | None = None
    try:
        yield
    except PostgresError as error:
        translated_error = _convert_error(error, change, username)
    except (InterfaceError, InternalClientError, asyncio.IncompleteReadError) as error:
        translated_error = SystemUnreachable(type(error).__name__)
    if translated_error is not None:
        raise translated_error


def _is_unreachable(error: PostgresError) -> bool:
    return str(error.sqlstate).startswith(_UNREACHABLE_CODES)


def _convert_error(error: PostgresError, change: UserChange | None, username: str) -> Exception:
    code = str(error.sqlstate)
    original_text, safe_words, secrets = (
        ("", (username,), ()) if change is None else (change.original_text, (change.username,), change.secrets)
    )
    # asyncpg raises some errors itself: a lost connection has neither message nor severity.
    server_message = str(error.message or error)
    requires_plaintext = code == _INTERNAL_ERROR and "plaintext password" in server_message.lower()  # Neon
    if code in _CODES_WITH_SAFE_DETAIL and error.detail:
        server_message += f": {error.detail}"
    elif code == _ROW_TOO_LARGE:
        server_message += "; grant the privileges to a group role and make the users members of that role"
    redacted_message = redact_message(server_message, original_text, safe_words, secrets)
    text = f"{error.severity or 'ERROR'}: {redacted_message} (SQLSTATE {code})"
    if requires_plaintext:
        return StatementRejected(f"{text}; set password_authentication=password on the connection")
    if username and (login_error := _classify_login_error(error, server_message)):
        return login_error(text)
    if _is_unreachable(error):
        return SystemUnreachable(text)
    if code in _BUSY_CODES:
        return Unavailable(text)
    return StatementRejected(text)


def _classify_login_error(error: PostgresError, message: str) -> type[Exception] | None:
    code = str(error.sqlstate)
    is_pooler = code == _PROTOCOL_VIOLATION
    if code == _WRONG_PASSWORD or (is_pooler and _POOLER_WRONG_PASSWORD.search(message)):
        return PasswordRejected
    if code.startswith(_LOGIN_REJECTED_CODES) or (is_pooler and _POOLER_REJECTED.search(message)):
        return SystemRejected
    if code == _TOO_MANY_CONNECTIONS and error.server_source_function == _ROLE_LIMIT_FUNCTION:
        return ConnectionLimitReached
    return SystemUnreachable if code == _NOT_ACCEPTING_CONNECTIONS else None
