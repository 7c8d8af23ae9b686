"""MySQL and MariaDB. Each statement commits on its own, so a partially created user is removed explicitly.

An *ownership mark* (`mark`) is a label on a database user that names the mount and the lease that created the user.
This plugin stores no marks.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

import structlog
from pymysql.err import Error

from strongroom_node.engines.database.plugins.connection_url import parse_mysql_dsn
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
from strongroom_node.engines.database.plugins.tls import build_client_context, resolve_mysql_tls
from strongroom_node.engines.database.redaction import redact_message
from strongroom_node.engines.database.statements import MYSQL, Statement, quote_sql
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable, Unavailable
from strongroom_storage.mysql_driver import QuietCursor, TLSEnforcingConnection

# https://mariadb.com/kb/en/mariadb-error-code-reference/
_UNREACHABLE_CODES: Final = frozenset({
    1021, 1037, 1040, 1041, 1114, 1135,  # out of disk space, memory, connections or threads
    1047, 1053, 1290, 1836, 3032, 3100, 3168,  # read-only, offline, shutting down, or cut off from its cluster
    1042, 1152, 1158, 1159, 1160, 1161, 1927, 2002, 2003, 2005, 2006, 2013, 2014, 2055, 4031,  # network failures
    9001, 9002,  # ProxySQL or TiDB cannot reach a server
})  # fmt: skip
_BUSY_CODES: Final = frozenset({1205, 1213, 1317, 1969, 3024, 3101})
_ACCESS_DENIED_CODES: Final = frozenset({1142, 1143, 1227})
_WRONG_PASSWORD: Final = 1045
_USER_LIMIT_CODES: Final = frozenset({1203, 1226})
_NO_SUCH_SESSION: Final = 1094
_KILL_DENIED: Final = 1095

_IDLE_TIMEOUT_SECONDS: Final = 600
"""Idle timeout, so that the server closes the session if this node dies."""

_STATELESS_COMMANDS: Final = ("CREATE USER ", "ALTER USER ", "DROP USER ", "GRANT ", "REVOKE ", "FLUSH ")
"""Commands that leave the session unchanged. Any other, such as USE or SET, may leave state until the next login."""
_SQL_MODE: Final = "sql_mode = REPLACE(@@sql_mode, 'NO_BACKSLASH_ESCAPES', '')"
"""The session setting that enables backslash escapes, which the quoting of values relies on."""
_KILL_SESSION_PRIVILEGES: Final = (
    "PROCESS and CONNECTION_ADMIN (CONNECTION ADMIN in MariaDB; EXECUTE on mysql.rds_kill in Amazon RDS)"
)

_log = structlog.get_logger("database")


class MySQLSession:
    """A MySQL session. See `port.DatabaseSession`."""

    def __init__(self, connection: TLSEnforcingConnection, *, is_mariadb: bool) -> None:
        self._connection = connection
        self.server = ServerInfo(may_outlast_timeout=not is_mariadb)  # MySQL applies timeouts only to reads
        session_settings = [
            f"wait_timeout = {CHANGE_TIMEOUT_SECONDS}",
            f"lock_wait_timeout = {CHANGE_TIMEOUT_SECONDS}",
            _SQL_MODE,
        ]
        session_settings += [f"max_statement_time = {CHANGE_TIMEOUT_SECONDS}"] if is_mariadb else []
        self._is_mariadb = is_mariadb
        self._may_have_state = False
        self._set_timeouts_sql = f"SET SESSION {', '.join(session_settings)}"

    async def _query(self, statement: str) -> tuple[tuple[Any, ...], ...]:
        cursor = await self._connection.cursor(QuietCursor)
        await cursor.execute(statement)
        rows = await cursor.fetchall()
        await cursor.close()
        return tuple(rows)

    async def begin(self) -> bool:
        """Set the session's idle and lock timeouts.

        Return False if the server is read-only, or if an earlier statement such as USE or SET may have changed the
        session's state.
        """
        if self._may_have_state:
            return False
        with _translate_errors():
            await self._query(self._set_timeouts_sql)
            return not (await self._query("SELECT @@global.read_only"))[0][0]

    async def run(self, change: UserChange) -> None:
        """Run the statements one by one."""
        await self._run(change, change.statements[:1])
        try:
            await self._run(change, change.statements[1:])
        except StatementRejected as error:
            raise PartlyApplied(*error.messages) from None
        await self._restore_idle_timeout()

    async def _run(self, change: UserChange, statements: Sequence[str]) -> None:
        self._may_have_state |= not _is_stateless(change)
        with _translate_errors(change):
            for statement in statements:
                await self._query(statement)

    async def _restore_idle_timeout(self) -> None:
        with _translate_errors():
            await self._query(f"SET SESSION wait_timeout = {_IDLE_TIMEOUT_SECONDS}")

    async def prepare_user(self, change: UserChange, mark: str) -> None:
        """Do nothing: MySQL commits a user as soon as its statement runs."""

    async def create_user(self, change: UserChange, mark: str) -> None:  # noqa: ARG002  -- MySQL stores no mark
        """Run the creation statements, and drop the partly created user if they fail.

        A username that already exists is rejected first, so that this cleanup cannot drop an existing user.
        """
        with _translate_errors(change):
            accounts = await self._query_accounts(_quote_string(change.username))
        if accounts:
            raise StatementRejected(f'user "{change.username}" already exists')
        if accounts is None and _is_host_restricted(change):
            raise StatementRejected(
                "users that are restricted to certain hosts must be looked up in mysql.user: grant SELECT on it"
            )
        create_user_position = next(
            (n for n, command in enumerate(change.commands, 1) if command.startswith("CREATE USER ")), 1
        )
        # If CREATE USER fails, a user of that name was not created by this change.
        await self._run(change, change.statements[:create_user_position])
        try:
            await self._run(change, change.statements[create_user_position:])
            await self._restore_idle_timeout()
        except (StatementRejected, Unavailable) as error:
            if isinstance(error, SystemUnreachable):
                raise
            if change.rollback:
                self._may_have_state = True
                with suppress(StatementRejected):
                    await self._run(change, change.rollback)
            try:
                await self._drop_users([change.username])
            except StatementRejected:
                raise PartlyApplied(*error.messages) from None  # the user is still there
            raise

    async def has_user(self, username: str) -> bool:
        """Return whether a user exists; False if `mysql.user` may not be read."""
        with _translate_errors():
            return bool(await self._query_accounts(_quote_string(username)))

    async def delete_users(self, removals: Sequence[UserRemoval]) -> dict[str, str]:
        """Remove users with the operator's statements, or else with DROP USER.

        A removal that applies only to a user with a given ownership mark is skipped. MySQL stores no marks, so an
        unrelated user with the same name could be dropped.
        """
        removals = [removal for removal in removals if not removal.mark]
        usernames_to_drop = [removal.change.username for removal in removals if not removal.change.statements]
        for removal in removals:
            with _translate_errors():
                has_custom_removal = (
                    removal.change.statements
                    and await self._query_accounts(_quote_string(removal.change.username)) != []
                )
            if has_custom_removal:
                try:
                    await self._run(removal.change, removal.change.statements)
                except StatementRejected:
                    await self._lock_out([removal.change.username])
                    raise
        if usernames_to_drop:
            try:
                await self._drop_users(usernames_to_drop)
            except StatementRejected:
                await self._lock_out(usernames_to_drop)  # MySQL does not drop the definer of a view or routine
                raise
        reasons = await self._terminate_sessions(
            [removal.change.username for removal in removals if removal.ends_sessions or removal.is_early]
        )
        if reasons and any(removal.ends_sessions for removal in removals):
            raise StatementRejected(f"end_sessions failed: {next(iter(reasons.values()))}")
        await self._restore_idle_timeout()
        return reasons

    async def _find_accounts(self, usernames: Sequence[str]) -> list[str]:
        accounts = await self._query_accounts(", ".join(map(_quote_string, usernames))) or [
            (name, "%") for name in usernames
        ]
        return [f"{_quote_string(name)}@{_quote_string(host)}" for name, host in accounts]

    async def _drop_users(self, usernames: Sequence[str]) -> None:
        with _translate_errors(UserChange("", original_text="\n".join(usernames))):
            await self._query(f"DROP USER IF EXISTS {', '.join(await self._find_accounts(usernames))}")

    async def _lock_out(self, usernames: Sequence[str]) -> None:
        """Lock out users that could not be dropped, skipping any step that the server rejects."""
        with _translate_errors():
            accounts = await self._find_accounts(usernames)
        for account in accounts:
            for statement in (
                f"ALTER USER {account} ACCOUNT LOCK",
                f"REVOKE ALL PRIVILEGES, GRANT OPTION FROM {account}",
                f"SET DEFAULT ROLE NONE {'FOR' if self._is_mariadb else 'TO'} {account}",
            ):
                with suppress(StatementRejected), _translate_errors():
                    await self._query(statement)
        if await self._terminate_sessions(usernames):
            _log.warning("sessions of revoked users not terminated", required_privileges=_KILL_SESSION_PRIVILEGES)

    async def _terminate_sessions(self, usernames: Sequence[str]) -> dict[str, str]:
        """Terminate the users' sessions. Return the users that may still have some, each with the reason."""
        if not usernames:
            return {}
        advice = f"this requires the privileges {_KILL_SESSION_PRIVILEGES}"
        try:
            with _translate_errors():
                # Without PROCESS, the process list silently omits other users, whereas this query fails.
                await self._query("SELECT 1 FROM information_schema.innodb_trx LIMIT 1")
                sessions = await self._query("SHOW PROCESSLIST")
        except StatementRejected as error:
            return dict.fromkeys(usernames, f"cannot list sessions; {advice}: {'; '.join(error.messages)}")
        open_ids: dict[str, list[str]] = {}
        for session_id, username, *_ in sessions:
            if username in usernames:
                try:
                    with _translate_errors():
                        await self._kill_session(int(session_id))
                except StatementRejected:
                    open_ids.setdefault(username, []).append(str(session_id))
        return {name: f"cannot kill the sessions {', '.join(ids)}; {advice}" for name, ids in open_ids.items()}

    async def _kill_session(self, session_id: int) -> None:
        try:
            try:
                await self._query(f"KILL {session_id}")
            except Error as error:
                if _get_error_code(error) != _KILL_DENIED:
                    raise
                await self._query(f"CALL mysql.rds_kill({session_id})")  # Amazon RDS does not grant CONNECTION_ADMIN
        except Error as error:
            if _get_error_code(error) != _NO_SUCH_SESSION:
                raise

    async def _query_accounts(self, quoted_names: str) -> list[tuple[str, str]] | None:
        """Return the (user, host) accounts with these names, or None if `mysql.user` is not readable."""
        try:
            rows = await self._query(f"SELECT user, host FROM mysql.user WHERE user IN ({quoted_names})")  # noqa: S608
        except Error as error:
            if _get_error_code(error) in _ACCESS_DENIED_CODES:
                return None
            raise
        return [(str(name), str(host)) for name, host in rows]

    async def list_marked_users(self, mark_prefix: str, name_prefix: str, limit: int) -> dict[str, str]:  # noqa: ARG002
        """Return the users whose names start with `name_prefix`, each with an empty mark."""
        with _translate_errors():
            prefix_condition = f"LEFT(user, {len(name_prefix)}) = {_quote_string(name_prefix)}"
            rows = await self._query(
                f"SELECT DISTINCT user FROM mysql.user WHERE {prefix_condition} ORDER BY 1 LIMIT {limit}"  # noqa: S608
            )
        await self._restore_idle_timeout()
        return {str(name): "" for (name,) in rows}

    async def list_memberships(self, usernames: Sequence[str]) -> set[tuple[str, str]]:
        """Return the (user, role) pairs of these users, or an empty set if the connection's user may not read them."""
        names = ", ".join(_quote_string(name) for name in usernames)
        user, role, table = (
            ("user", "role", "roles_mapping") if self._is_mariadb else ("to_user", "from_user", "role_edges")
        )
        try:
            rows = await self._query(f"SELECT {user}, {role} FROM mysql.{table} WHERE {user} IN ({names})")  # noqa: S608
        except Error:
            rows = ()
        await self._restore_idle_timeout()
        return {(str(user), str(role)) for user, role in rows}

    async def close(self) -> None:
        """Close the session gracefully."""
        with suppress(OSError, Error):
            await self._connection.ensure_closed()

    def abort(self) -> None:
        """Close the session immediately."""
        self._connection.close()


class MySQL:
    """The MySQL plugin. See `port.DatabasePlugin`."""

    dialect = MYSQL
    username_max = 80  # MariaDB's limit; MySQL enforces its own limit of 32
    statement_seconds = 2 * CHANGE_TIMEOUT_SECONDS  # the timeout of one statement
    username_template = '{{ printf "v-%s-%s-%s" (.DisplayName | truncate 4) (.RoleName | truncate 8) (random 16) }}'
    creation_statement = ""
    unused_statements = ()
    renew_statement = ""
    password_statement = "ALTER USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'"
    parse_url = staticmethod(parse_mysql_dsn)

    def can_share_session(self, change: UserChange) -> bool:
        """Return whether the statements leave the session unchanged."""
        return _is_stateless(change)

    def fill(self, statements: Sequence[Statement], values: dict[str, str], verifier: str) -> tuple[str, ...]:  # noqa: ARG002
        """Return the statements with their placeholders filled in."""
        return tuple(statement.fill(values) for statement in statements)

    async def connect(self, address: DatabaseAddress, username: str, password: str, tls: TLSFiles) -> MySQLSession:
        """Log in to the first reachable host."""
        mode, tls = resolve_mysql_tls(address.tls, tls)
        for number, (host, port) in enumerate(address.hosts, 1):
            connection = TLSEnforcingConnection(
                host=host,
                port=port,
                unix_socket=host if host.startswith("/") else None,
                user=address.format_username(username),
                password=password.encode().decode("latin-1"),  # the driver sends these characters as bytes
                db=address.database or None,
                ssl=build_client_context(mode, tls),
                autocommit=True,
                charset="utf8mb4",
                program_name="strongroom",
            )
            connection.needs_tls, connection.server_name = mode not in {"disable", "prefer"}, tls.server_name
            try:
                with _translate_errors(username=username):
                    await connection.open()
            except OSError, SystemUnreachable:
                if number == len(address.hosts):
                    raise
            else:
                return MySQLSession(connection, is_mariadb="mariadb" in connection.get_server_info().lower())
        raise SystemUnreachable("no host is configured")


class LegacyMySQL(MySQL):
    """The plugin for servers that limit usernames to 16 characters. A custom template may still exceed that."""

    username_template = '{{ printf "v-%s-%s" (.RoleName | truncate 4) (random 20) | truncate 16 }}'


PLUGIN: Final[DatabasePlugin] = MySQL()
LEGACY_PLUGIN: Final[DatabasePlugin] = LegacyMySQL()


def _is_stateless(change: UserChange) -> bool:
    return all(command.startswith(_STATELESS_COMMANDS) for command in change.commands)


def _quote_string(value: str) -> str:
    """Quote a value as a string literal."""
    return quote_sql(value.replace("\\", "\\\\"), "'")


def _is_host_restricted(change: UserChange) -> bool:
    """Return whether the statements create a user that is restricted to specific hosts."""
    host_patterns = re.findall(
        rf"{re.escape(change.username)}['\"`]?\s*@\s*['\"`]?([^'\"`\s;,]*)", "\n".join(change.statements)
    )
    return any(host != "%" for host in host_patterns)


def _get_error_code(error: Error) -> int:
    return int(error.args[0]) if error.args and isinstance(error.args[0], int) else 0


@contextmanager
def _translate_errors(change: UserChange | None = None, username: str = "") -> Iterator[None]:
    """Translate driver errors into the engine's, without statement values or a chained driver exception."""
    translated_error: Exception | None = None
    try:
        yield
    except Error as error:
        translated_error = (
            error.__cause__ if isinstance(error.__cause__, OSError) else _convert_error(error, change, username)
        )
    except RuntimeError, AttributeError:
        # The driver accessed a stream it had already closed.
        translated_error = SystemUnreachable("the connection was lost")
    if translated_error is not None:
        raise translated_error


def _convert_error(error: Error, change: UserChange | None, username: str) -> Exception:
    code, detail = _get_error_code(error), str(error.args[1]) if len(error.args) > 1 else type(error).__name__
    context = change or UserChange(username)
    message = redact_message(detail, context.original_text, (context.username, username), context.secrets)
    text = f"Error {code}: {message}"
    if code in _UNREACHABLE_CODES or (username and code in _BUSY_CODES):
        return SystemUnreachable(text)
    if code in _USER_LIMIT_CODES:
        return ConnectionLimitReached(text)
    if username:
        return PasswordRejected(text) if code == _WRONG_PASSWORD else SystemRejected(text)
    return Unavailable(text) if code in _BUSY_CODES else StatementRejected(text)
