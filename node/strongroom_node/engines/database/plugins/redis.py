"""Redis and Valkey, whose users are ACL entries. A statement is one ACL rule.

Redis cannot store an ownership mark (`mark`), which names the lease that created a user.
The connection's user needs only `+@admin +ping`. Source: https://redis.io/docs/latest/commands/acl-setuser/.
"""

import asyncio
import hashlib
import re
from collections.abc import Sequence
from typing import Final

import structlog

from strongroom_node.engines.database.plugins.port import (
    CHANGE_TIMEOUT_SECONDS,
    DatabaseAddress,
    DatabasePlugin,
    PasswordRejected,
    ServerInfo,
    StatementRejected,
    TLSFiles,
    UserChange,
    UserRemoval,
)
from strongroom_node.engines.database.plugins.resp import RedisConnection, RedisError, Reply
from strongroom_node.engines.database.plugins.tls import build_client_context
from strongroom_node.engines.database.redaction import redact_message
from strongroom_node.engines.database.statements import PLAIN_TEXT, Statement
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable

_NOT_READY_CODES: Final = frozenset({"BUSY", "LOADING", "OOM", "TRYAGAIN"})
_TRANSIENT_ERROR_CODES: Final = _NOT_READY_CODES | {"CLUSTERDOWN", "MASTERDOWN", "MISCONF", "NOREPLICAS", "READONLY"}
_MAX_CLIENTS_ERROR_TEXT: Final = "max number of clients"
_NO_ACL_FILE_ERROR_TEXT: Final = "not configured to use an ACL file"
_SAVE_FAILED: Final = "ACL SAVE failed; see the Redis log"
_GLOB_CHARACTERS: Final = re.compile(r"[][*?\\]")

NOT_PERSISTENT_WARNING: Final = "Redis will restore the previous password when it restarts"

_log = structlog.get_logger("database")


class RedisSession:
    """A Redis session. See `port.DatabaseSession`."""

    server = ServerInfo(may_outlast_timeout=True)  # a delayed command may still run after our timeout

    def __init__(self, connection: RedisConnection) -> None:
        self._connection = connection

    async def _execute(self, *arguments: str, change: UserChange | None = None) -> Reply:
        """Run a command. Error messages are redacted, but may quote the rules that the operator wrote for `change`."""
        try:
            return await self._connection.execute(*arguments)
        except RedisError as error:
            change = change or UserChange("")
            message = redact_message(str(error), change.original_text, (change.username, "acl|setuser"), change.secrets)
            if error.code in _TRANSIENT_ERROR_CODES:
                raise SystemUnreachable(message) from None
            if error.code in {"NOPERM", "NOAUTH"}:
                raise SystemRejected(f"the connection's user requires the ACL rules +@admin +ping: {message}") from None
            raise StatementRejected(message) from None

    async def begin(self) -> bool:
        """Begin a change by checking that the connection is still open. Return True: the session is reusable."""
        try:
            await self._connection.execute("PING")
        except RedisError as error:
            # A replica that has lost its primary may reject PING, but it still accepts ACL commands.
            if error.code in _NOT_READY_CODES:
                raise SystemUnreachable(f"Redis is not ready: {error.code}") from None
        return True

    async def run(self, change: UserChange) -> str:
        """Apply rules to an existing user, and replace its passwords if the change has one."""
        if not await self.has_user(change.username):  # SETUSER would create it
            raise StatementRejected(f'user "{change.username}" does not exist')
        password_rules = ("resetpass", _build_password_rule(change.password)) if change.password else ()
        await self._execute("ACL", "SETUSER", change.username, *change.statements, *password_rules, change=change)
        reason = await self._save_users()
        return f"{NOT_PERSISTENT_WARNING}: {reason}" if reason else ""

    async def prepare_user(self, change: UserChange, mark: str) -> None:  # noqa: ARG002  -- Redis stores no mark
        """Reject an existing name, because SETUSER would change that user and revocation would delete it."""
        if await self.has_user(change.username):
            raise StatementRejected(f'user "{change.username}" already exists')

    async def create_user(self, change: UserChange, mark: str) -> None:  # noqa: ARG002
        """Create the user in one atomic command. The password comes last, so that no rule can remove it."""
        rules = (*change.statements, "on", _build_password_rule(change.password))
        await self._execute("ACL", "SETUSER", change.username, *rules, change=change)
        await self._save_users()

    async def has_user(self, username: str) -> bool:
        """Return whether a user exists."""
        return await self._execute("ACL", "GETUSER", username) is not None

    async def delete_users(self, removals: Sequence[UserRemoval]) -> None:
        """Delete users, which also closes their connections.

        A removal that requires an ownership mark (a text that names the lease that created the user) is skipped. Redis
        stores no such mark, so the user cannot be distinguished from an unrelated user with the same name.
        Raises SystemRejected if the users may still be in the ACL file, from which a restart would restore them.
        """
        if usernames := [removal.change.username for removal in removals if not removal.mark]:
            await self._execute("ACL", "DELUSER", *usernames)
            if await self._save_users() == _SAVE_FAILED:
                raise SystemRejected(
                    f"the user is deleted, but a restart of Redis could restore it: {_SAVE_FAILED}. If the aclfile is "
                    "read-only by design, add -acl|save to the rules of the connection's user"
                )

    async def _save_users(self) -> str:
        """Write the users to the server's ACL file. Return why they were not written, or ""."""
        try:
            await self._connection.execute("ACL", "SAVE")
        except RedisError as error:
            if _NO_ACL_FILE_ERROR_TEXT in str(error):
                return "its configuration has no aclfile"
            if error.code == "NOPERM":  # operators deny ACL SAVE if the file is read-only, such as a ConfigMap
                return "the connection's user is not authorized to run ACL SAVE"
            _log.warning("redis ACL file not saved", error=error.code)
            return _SAVE_FAILED
        return ""

    async def list_marked_users(self, mark_prefix: str, name_prefix: str, limit: int) -> dict[str, str]:  # noqa: ARG002
        """Return the users whose names start with `name_prefix`, each with an empty ownership mark."""
        reply = await self._execute("ACL", "USERS")
        names = [str(name) for name in reply] if isinstance(reply, list) else []
        return dict.fromkeys(sorted(name for name in names if name.startswith(name_prefix))[:limit], "")

    async def list_memberships(self, usernames: Sequence[str]) -> set[tuple[str, str]]:  # noqa: ARG002
        """Return no memberships: Redis has no roles."""
        return set()

    async def close(self) -> None:
        """Close the session."""
        self.abort()

    def abort(self) -> None:
        """Close the session immediately."""
        self._connection.close()


def _build_password_rule(password: str) -> str:
    """Return the rule that adds a password by its digest, so that the password itself is never sent."""
    return "#" + hashlib.sha256(password.encode()).hexdigest()


class Redis:
    """The Redis plugin. See `port.DatabasePlugin`."""

    dialect = PLAIN_TEXT
    username_max = 255  # Redis has no limit of its own
    statement_seconds = CHANGE_TIMEOUT_SECONDS  # the timeout of one statement
    username_template = (
        '{{ printf "v_%s_%s_%s_%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time)'
        ' | replace " " "_" | uppercase }}'
    )
    creation_statement = '["~*", "+@read"]'
    renew_statement = ""
    password_statement = '["resetpass"]'
    unused_statements = ("revocation_statements", "rollback_statements")
    parse_url = None

    def can_share_session(self, change: UserChange) -> bool:  # noqa: ARG002
        """Return True: no rule changes the session."""
        return True

    def fill(self, statements: Sequence[Statement], values: dict[str, str], verifier: str) -> tuple[str, ...]:  # noqa: ARG002
        """Return the rules. Glob characters in the username are escaped, because callers influence that name."""
        escaped_names = {key: _GLOB_CHARACTERS.sub(r"\\\g<0>", values[key]) for key in ("name", "username")}
        rules = (statement.fill({**values, **escaped_names}) for statement in statements)
        return tuple(_build_password_rule(rule[1:]) if rule.startswith(">") else rule for rule in rules)

    async def connect(self, address: DatabaseAddress, username: str, password: str, tls: TLSFiles) -> RedisSession:
        """Connect and log in."""
        context = build_client_context(address.tls, tls)
        server_name = (tls.server_name or None) if context else None
        streams = await asyncio.open_connection(*address.hosts[0], ssl=context, server_hostname=server_name)
        connection = RedisConnection(*streams)
        try:
            await _log_in(connection, username, password)
        except BaseException:
            connection.close()
            raise
        return RedisSession(connection)


async def _log_in(connection: RedisConnection, username: str, password: str) -> None:
    """Send AUTH. The reply's text is never shown, because an unknown-command error quotes the password."""
    try:
        await connection.execute("AUTH", username, password)
    except RedisError as error:
        if error.code == "WRONGPASS":
            raise PasswordRejected("WRONGPASS invalid username-password pair or user is disabled") from None
        if error.code in _TRANSIENT_ERROR_CODES or _MAX_CLIENTS_ERROR_TEXT in str(error):
            raise SystemUnreachable("Redis is starting, is busy, or has reached maxclients") from None
        if error.code == "DENIED":
            raise SystemRejected("Redis is in protected mode") from None
        raise SystemRejected("the server does not accept AUTH with a username; Redis 6 or newer is required") from None


PLUGIN: Final[DatabasePlugin] = Redis()
