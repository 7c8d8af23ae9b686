"""A MongoDB session on PyMongo's asynchronous client.

The connection's user needs only the role `userAdmin` on the databases of its users and their roles.
Source: https://www.mongodb.com/docs/manual/reference/command/nav-user-management/.
"""

import asyncio
import re
import ssl
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final
from urllib.parse import quote

from dns.exception import Timeout as DNSTimeout
from dns.resolver import NoNameservers, NoResolverConfiguration
from pymongo import AsyncMongoClient
from pymongo.errors import ConfigurationError, InvalidName, OperationFailure, PyMongoError

from strongroom_node.engines.database.plugins.mongodb_statements import parse_user_statement
from strongroom_node.engines.database.plugins.mongodb_url import DEFAULT_DATABASE, SRV_PORT, X509, build_write_concern
from strongroom_node.engines.database.plugins.port import (
    DatabaseAddress,
    PasswordRejected,
    ServerInfo,
    StatementRejected,
    TLSFiles,
    UserChange,
    UserRemoval,
)
from strongroom_node.engines.database.plugins.tls import build_client_context
from strongroom_node.engines.database.redaction import REDACTED_CHARACTERS_MAX, redact_message
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable, Unavailable
from strongroom_storage.memory_file import expose_as_file

CONNECT_TIMEOUT_SECONDS: Final = 4
"""The driver's connect timeout. It is shorter than the engine's login timeout, so that errors come from the driver."""
SOCKET_TIMEOUT_SECONDS: Final = 60
"""The driver's socket timeout. The engine's deadlines are shorter, so it takes effect only when closing a session."""
MARK_FIELD: Final = "strongroom_lease"
"""The key in a user's `customData` that holds its ownership mark, which names the mount and the lease."""

_TRUST_SERVER_AUTH: Final = bytes.fromhex("300c300a06082b06010505070301")
"""OpenSSL's X509_CERT_AUX in DER, whose list of trusted purposes has only id-kp-serverAuth."""
_USER_NOT_FOUND: Final = 11
_UNAUTHORIZED: Final = 13
_AUTHENTICATION_FAILED: Final = 18
_REJECTION_CODES: Final = frozenset({2, 9, _USER_NOT_FOUND, _UNAUTHORIZED, 14, 31, 59, 73, 8000, 11000, 50692, 51003})
"""Codes for invalid, forbidden or duplicate input. After any other error, the write may still take effect."""
_OUTAGE_CODES: Final = frozenset({6, 7, 50, 64, 89, 91, 133, 189, 202, 262, 9001, 10107, 11600, 11602, 13435, 13436})
"""Codes for a network failure, a timeout, a shutdown or a missing primary. Any other code fails only its command."""
_WRITE_CONCERN_OPTIONS: Final = frozenset({"w", "wtimeoutms", "journal"})
_EXTERNAL_DATABASE: Final = "$external"

_closing_tasks: Final[set[asyncio.Task[None]]] = set()
"""Owns the tasks that close aborted sessions, because the driver has no synchronous way to close."""


class CommandRejected(StatementRejected):
    """MongoDB rejected a command, which had no effect."""

    def __init__(self, message: str, code: int | None) -> None:
        super().__init__(message)
        self.mongodb_code = code


class MongoDBSession:
    """A MongoDB session. See `port.DatabaseSession`."""

    server = ServerInfo(may_outlast_timeout=True)  # MongoDB cannot time out a command that arrives late

    def __init__(
        self, client: AsyncMongoClient[Any], address: DatabaseAddress, username: str, auth_source: str
    ) -> None:
        """Wrap a client that logs in as `username` of the database `auth_source`, or of the driver's choice."""
        self._client = client
        self._username = username
        self._auth_source = auth_source
        self._database = address.database or DEFAULT_DATABASE
        self._write_concern = build_write_concern(dict(address.settings))

    async def _execute(self, database: str, command: dict[str, Any], change: UserChange | None = None) -> Any:
        """Run a command on the primary, and return its reply."""
        try:
            reply = await self._client[database].command(command)
        except InvalidName:
            raise StatementRejected("the name of the database is invalid") from None
        except OperationFailure as error:
            _require_write_concern(error.details or {})
            raise _translate_failure(error, next(iter(command)), database, change or UserChange("")) from None
        except ConfigurationError as error:
            _require_dns_response(error)
            raise SystemRejected(str(error)[:REDACTED_CHARACTERS_MAX]) from None
        except PyMongoError as error:
            raise SystemUnreachable(
                re.split(r", Timeout: | \(configured ", str(error))[0][:REDACTED_CHARACTERS_MAX]
            ) from None
        _require_write_concern(reply)
        return reply

    async def is_authenticated(self) -> bool:
        """Log in if necessary, and return whether the session's user still exists. Raises PasswordRejected."""
        reply = await self._execute(DEFAULT_DATABASE, {"connectionStatus": 1})
        users = reply.get("authInfo", {}).get("authenticatedUsers")
        if users and not self._auth_source:
            self._auth_source = users[0]["db"]
        return not self._username or bool(users)

    async def begin(self) -> bool:
        """Return whether the login still works. It fails if the driver reconnects after the password was rotated."""
        try:
            return await self.is_authenticated()
        except PasswordRejected:
            return False

    async def run(self, change: UserChange) -> str:
        """Set the password of an existing user. A renewal changes nothing, because users do not expire."""
        if not change.password:
            return ""
        database = self._auth_source if change.username == self._username else self._database
        command = {"updateUser": change.username, "pwd": change.password, "writeConcern": self._write_concern}
        await self._execute(database, command, change)
        return "" if change.statements in {(), ("{}",)} else "mongodb-database-plugin ignores rotation statements"

    async def prepare_user(self, change: UserChange, mark: str) -> None:  # noqa: ARG002
        """Validate the statement."""
        if not parse_user_statement(change.statements).roles:
            raise StatementRejected("roles array is required in creation statement")

    async def create_user(self, change: UserChange, mark: str) -> None:
        """Create the user with its ownership mark in one command, which fails if the username exists."""
        statement = parse_user_statement(change.statements)
        command = {
            "createUser": change.username,
            "pwd": change.password,
            "roles": statement.list_roles(),
            "customData": {MARK_FIELD: mark},
            "writeConcern": self._write_concern,
        }
        await self._execute(statement.database, command, change)

    async def has_user(self, username: str) -> bool:
        """Return whether a user exists in a visible database."""
        return bool(await self._find_users({"user": username}))

    async def delete_users(self, removals: Sequence[UserRemoval]) -> None:
        """Drop users, which also ends the privileges of their open connections."""
        for removal in removals:
            username = removal.change.username
            for database in await self._locate_user(removal):
                try:
                    await self._execute(database, {"dropUser": username, "writeConcern": self._write_concern})
                except CommandRejected as error:
                    if error.mongodb_code != _USER_NOT_FOUND:
                        raise

    async def _locate_user(self, removal: UserRemoval) -> list[str]:
        """Return the databases from which to drop a user. A user of the same name elsewhere is another user."""
        username = removal.change.username
        if removal.mark_prefix:
            users = await self._find_users({"user": username})
            return [user["db"] for user in users if _read_mark(user).startswith(removal.mark_prefix)]
        database = removal.database or parse_user_statement(removal.change.statements).database
        if removal.mark:
            users = (await self._execute(database, {"usersInfo": username}))["users"]
            return [database for user in users if _read_mark(user) == removal.mark]
        return [database]

    async def _find_users(self, condition: dict[str, Any]) -> list[Any]:
        """Return the matching users of all databases or, without that privilege, of the URL's database."""
        try:
            reply = await self._execute(DEFAULT_DATABASE, {"usersInfo": {"forAllDBs": True}, "filter": condition})
        except CommandRejected:
            reply = await self._execute(self._database, {"usersInfo": 1, "filter": condition})
        return list(reply["users"])

    async def list_marked_users(self, mark_prefix: str, name_prefix: str, limit: int) -> dict[str, str]:  # noqa: ARG002
        """Return the users whose marks start with `mark_prefix`, with their marks."""
        users = await self._find_users({f"customData.{MARK_FIELD}": {"$regex": f"^{re.escape(mark_prefix)}"}})
        return dict(sorted((user["user"], _read_mark(user)) for user in users)[:limit])

    async def list_memberships(self, usernames: Sequence[str]) -> set[tuple[str, str]]:  # noqa: ARG002
        """Return no memberships: a user cannot be a member of another user."""
        return set()

    async def close(self) -> None:
        """Close the session."""
        with suppress(PyMongoError):
            await self._client.close()

    def abort(self) -> None:
        """Start to close the session."""
        task = asyncio.create_task(self.close())
        _closing_tasks.add(task)
        task.add_done_callback(_closing_tasks.discard)


def _read_mark(user: Mapping[str, Any]) -> str:
    return str(user.get("customData", {}).get(MARK_FIELD, ""))


def _require_dns_response(error: ConfigurationError) -> None:
    """Raise SystemUnreachable if the lookup of an SRV or TXT record failed, which the driver blames on the URL."""
    if isinstance(error.__context__, DNSTimeout | NoNameservers | NoResolverConfiguration | OSError):
        raise SystemUnreachable(f"the DNS lookup failed: {str(error)[:REDACTED_CHARACTERS_MAX]}") from None


def _require_write_concern(reply: Mapping[str, Any]) -> None:
    """Raise SystemUnreachable if a write is not replicated as required, so that a failover could undo it."""
    if failure := reply.get("writeConcernError"):
        raise SystemUnreachable(
            f"the write concern was not met: {str(failure.get('errmsg'))[:REDACTED_CHARACTERS_MAX]}"
        )


def _translate_failure(error: OperationFailure, command: str, database: str, change: UserChange) -> Exception:
    if error.code == _AUTHENTICATION_FAILED:
        return PasswordRejected("authentication failed")
    if error.code == _UNAUTHORIZED:  # MongoDB's message quotes the entire command
        advice = "it requires the userAdmin role on that database and on the databases of the roles that it grants"
        return CommandRejected(
            f"the connection's user is not authorized to run {command} on {database}: {advice}", error.code
        )
    text = str((error.details or {}).get("errmsg", f"error {error.code}"))
    message = redact_message(
        text, change.original_text, (change.username, f"{change.username}@{database}"), change.secrets
    )
    if error.code in _REJECTION_CODES:
        return CommandRejected(message, error.code)
    return SystemUnreachable(message) if error.code in _OUTAGE_CODES else Unavailable(message)


async def open_session(address: DatabaseAddress, username: str, password: str, tls: TLSFiles) -> MongoDBSession:
    """Connect and log in.

    `authSource` comes from the URL, or else from the TXT record of a `mongodb+srv` host. If that database rejects the
    password, try the URL's database, which holds the users of static roles.
    """
    options: dict[str, Any] = {name: value for name, value in address.settings if name not in _WRITE_CONCERN_OPTIONS}
    auth_source = options.pop("authsource", "")
    mechanism = options.pop("authmechanism", "")
    database = address.database or DEFAULT_DATABASE
    if tls.certificate and (not password or "=" in username):  # the username is then the certificate's subject
        options |= {"authmechanism": X509, "username": username or None}
        return await _log_in(address, options, _EXTERNAL_DATABASE, tls)
    if username:
        options |= {"username": username, "password": password}
    if mechanism not in {"", X509}:
        options["authmechanism"] = mechanism
    if not auth_source and mechanism == "PLAIN" and not address.database:
        auth_source = _EXTERNAL_DATABASE
    may_use_txt_record = not auth_source and address.hosts[0][1] == SRV_PORT
    if may_use_txt_record or (
        auth_source not in {"", database} and not (auth_source == _EXTERNAL_DATABASE and mechanism != "PLAIN")
    ):
        with suppress(PasswordRejected):
            return await _log_in(address, options, auth_source, tls)
    return await _log_in(address, options, database, tls)


async def _log_in(address: DatabaseAddress, options: dict[str, Any], auth_source: str, tls: TLSFiles) -> MongoDBSession:
    if auth_source:  # even an empty option would override the TXT record
        options = options | {"authsource": auth_source}
    with ExitStack() as files:  # the driver reads the TLS files again after it has resolved SRV records
        try:
            client: AsyncMongoClient[Any] = AsyncMongoClient(
                _format_seeds(address),
                maxPoolSize=1,
                serverMonitoringMode="poll",
                connectTimeoutMS=CONNECT_TIMEOUT_SECONDS * 1000,
                serverSelectionTimeoutMS=CONNECT_TIMEOUT_SECONDS * 1000,
                socketTimeoutMS=SOCKET_TIMEOUT_SECONDS * 1000,
                **options,
                **_build_tls_options(address.tls, tls, files),
            )
        except (PyMongoError, ValueError, BadRequest) as error:
            raise SystemRejected(
                f"the connection's settings are invalid: {str(error)[:REDACTED_CHARACTERS_MAX]}"
            ) from None
        session = MongoDBSession(client, address, options.get("username") or "", auth_source)
        try:
            await session.is_authenticated()
        except BaseException:
            session.abort()
            raise
    return session


def _format_seeds(address: DatabaseAddress) -> list[str]:
    database = quote(address.database, safe="")
    return [
        f"mongodb+srv://{host}/{database}"
        if port == SRV_PORT
        else f"[{host}]:{port}"
        if ":" in host
        else f"{host}:{port}"
        for host, port in address.hosts
    ]


def _build_tls_options(mode: str, tls: TLSFiles, files: ExitStack) -> dict[str, Any]:
    """Return the driver's TLS options, which take only files. As in Vault, a certificate turns TLS on."""
    if not (tls.ca_certificates or tls.certificate):
        return {"tls": False} if mode == "disable" else {"tls": True, "tlsInsecure": mode == "require"}
    context = build_client_context("require", tls)  # rejects an encrypted key, for which OpenSSL would prompt
    options: dict[str, Any] = {"tls": True, "tlsInsecure": mode == "require"}
    if context and tls.ca_certificates:
        anchors = "".join(map(_format_trust_anchor, context.get_ca_certs(binary_form=True)))
        options["tlsCAFile"] = files.enter_context(expose_as_file((anchors + tls.ca_certificates).encode()))
    if tls.certificate:
        options["tlsCertificateKeyFile"] = files.enter_context(
            expose_as_file(f"{tls.certificate}\n{tls.key}\n".encode())
        )
    return options


def _format_trust_anchor(der: bytes) -> str:
    """Return a CA as `openssl x509 -addtrust serverAuth` writes it, so that a chain may end there even below a root.

    The driver takes no TLS context, and its own lacks VERIFY_X509_PARTIAL_CHAIN.
    """
    return ssl.DER_cert_to_PEM_cert(der + _TRUST_SERVER_AUTH).replace(" CERTIFICATE-", " TRUSTED CERTIFICATE-")
