"""A database mount and its open connections."""

import asyncio
import math
from collections.abc import Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

import msgspec

from strongroom_node.engines.database.address import parse_address
from strongroom_node.engines.database.database import Database
from strongroom_node.engines.database.external.client import ExternalDatabase
from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.plugins.port import UserChange
from strongroom_node.engines.database.plugins.scram import compute_scram_verifier
from strongroom_node.engines.database.plugins.tls import uses_default_client_certificate
from strongroom_node.engines.database.records import CONFIGS, DELETED_CONFIGS, Config
from strongroom_node.engines.database.statements import Statement, parse_statements
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, RequestError, format_multierror
from strongroom_node.sdk.password_policies import generate_policy_password
from strongroom_node.sdk.rotation.passwords import Account, Passwords

PLAINTEXT_AUTHENTICATION: Final = "password"
"""The `password_authentication` value that sends the password itself instead of a SCRAM verifier."""


class ConnectionNotConfigured(BadRequest):
    """No connection with the requested name exists."""


class DatabaseEngine(Engine):
    """Manages database users. Only the active node keeps database sessions."""

    def __init__(self, context: MountContext) -> None:
        """Initialize the mount. Connections are opened on first use."""
        super().__init__(context)
        self._databases: dict[str, tuple[Config, Database]] = {}
        self._external_databases: dict[str, ExternalDatabase] = {}
        self._shielded_tasks: set[asyncio.Task[Any]] = set()
        self._background_tasks = BackgroundTasks()
        self._next_password: tuple[str, str] | None = None
        """A pregenerated password under the default policy, with its SCRAM verifier."""
        self._is_closed = False
        self.suspended_roles: dict[str, str] = {}
        """Static roles whose connection is missing or no longer allows them, with the reason that was logged."""

    @property
    def mark_prefix(self) -> str:
        """Return the prefix of this mount's ownership marks.

        An ownership mark tags a database user with the lease that created it, for example in a PostgreSQL role's
        comment. It consists of this prefix and the lease ID.
        """
        return f"strongroom {self.mount.accessor} lease "

    def get_config(self, name: str, *, include_deleted: bool = False) -> Config:
        """Return a connection's configuration. Raises ConnectionNotConfigured for an unknown name."""
        config = CONFIGS.get(self.view, name)
        if config is None and include_deleted:
            config = DELETED_CONFIGS.get(self.view, name)
        if config is None:
            self.evict_connection(name)
            raise ConnectionNotConfigured(format_multierror(f'failed to find entry for connection with name: "{name}"'))
        return config

    def get_database(self, name: str, *, include_deleted: bool = False) -> Database:
        """Return the cached `Database` of a connection. Raises BadRequest for an unknown name."""
        config = self.get_config(name, include_deleted=include_deleted)
        cached = self._databases.get(name)
        if cached is None or cached[0] != _extract_session_config(config):
            self.evict_connection(name)
            cached = _extract_session_config(config), self.create_database_client(name, config)
            self._databases[name] = cached
        cached[1].config = config
        if self._is_closed:
            self.evict_connection(name)  # the client serves this request and then closes
        return cached[1]

    def create_database_client(self, name: str, config: Config) -> Database:
        """Create a `Database` from a configuration, which need not be stored. Raises BadRequest."""
        if config.is_external:
            raise BadRequest(f"this operation is not supported for the external plugin {config.plugin_name}")
        plugin = registry.load_plugin(config.plugin_name)
        address = parse_address(config).address
        if any(host.startswith("/") for host, _ in address.hosts):  # the server may trust the node's system user
            self.system.require_host_identity("set a TCP host in connection_url")
        if "postgresql" in config.plugin_name and uses_default_client_certificate(address.tls, config.tls_files):
            self.system.require_host_identity("set sslmode in connection_url to disable, require or verify-full")
        return Database(config, plugin, address, lambda: self.system.get_health_tracker(name))

    def get_external_database(self, name: str, *, include_deleted: bool = False) -> ExternalDatabase:
        """Return the cached client of a connection's external plugin. Raises BadRequest for an unknown name."""
        config = self.get_config(name, include_deleted=include_deleted)
        if not config.is_external:
            raise BadRequest(f'the connection "{name}" was modified concurrently; retry the request')
        database = self._external_databases.get(name)
        if database is None or database.config != config:
            self.evict_connection(name)
            database = self._external_databases[name] = self.create_external_client(name, config)
        if self._is_closed:
            self.evict_connection(name)  # the client serves this request and then closes
        return database

    def create_external_client(self, name: str, config: Config) -> ExternalDatabase:
        """Create the client of an external plugin from a configuration, which need not be stored."""
        open_plugin = partial(
            self.system.external_plugins.open,
            "database",
            config.plugin_name,
            config.external_version,
            self.mount.accessor,
        )
        return ExternalDatabase(config, open_plugin, lambda: self.system.get_health_tracker(name))

    # --- helpers for request handlers

    async def run_to_completion[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Await `work`, shielded from the request's cancellation, because `work` stores its result only at the end."""
        task = asyncio.ensure_future(work)
        self._shielded_tasks.add(task)
        task.add_done_callback(self._shielded_tasks.discard)
        return await asyncio.shield(task)

    async def preload_statements(self, plugin_name: str, texts: Sequence[str]) -> None:
        """Parse statements in a thread, so that `parse_statements` finds them cached. This takes up to 0.1 s."""
        if texts:
            await self.system.run_blocking(parse_statements, texts, registry.load_plugin(plugin_name).dialect)

    def generate_password(self, credential_config: Mapping[str, str], config: Config) -> str:
        """Generate a password under the role's password policy, or else the connection's."""
        policy = credential_config.get("password_policy", "") or config.password_policy
        return generate_policy_password(self.system, policy)

    def generate_user_password(self, credential_config: Mapping[str, str], config: Config) -> tuple[str, str]:
        """Return a password for a new user, and its SCRAM verifier if one was precomputed."""
        uses_default_policy = not (credential_config.get("password_policy") or config.password_policy)
        if uses_default_policy and self._next_password is not None:
            precomputed, self._next_password = self._next_password, None
            return precomputed
        return self.generate_password(credential_config, config), ""

    async def uses_scram_verifier(self, database: Database) -> bool:
        """Return whether the database is sent a SCRAM verifier instead of the password."""
        sends_plaintext = database.config.password_authentication == PLAINTEXT_AUTHENTICATION
        return not sends_plaintext and (await database.get_server_info()).takes_verifier

    def precompute_next_password(self) -> None:
        """Generate and hash the next user's password in the background."""
        if self._next_password is None and "hashing" not in self._background_tasks and not self._is_closed:
            self._background_tasks.spawn("hashing", self._hash_next_password())

    async def _hash_next_password(self) -> None:
        password = self.system.generate_password("")
        with suppress(RequestError):  # the thread pool has stopped
            self._next_password = password, await self.system.run_blocking(compute_scram_verifier, password)

    async def render_statements(
        self,
        database: Database,
        statements: Sequence[Statement],
        values: dict[str, str],
        verifier: str = "",
    ) -> UserChange:
        """Fill in a user's statements. A server that stores SCRAM verifiers gets a verifier instead of the password.

        `verifier` is the password's precomputed verifier, if any.
        """
        password = values.get("password", "")
        if not (password and await self.uses_scram_verifier(database)):
            verifier = ""
        elif not verifier:
            verifier = await self.system.run_blocking(compute_scram_verifier, password)
        texts = database.plugin.fill(statements, {**values, "username": values["name"]}, verifier)
        original_text = "\n".join(statement.text for statement in statements)
        commands = tuple(statement.command for statement in statements)
        return UserChange(
            values["name"], texts, original_text, (password, verifier), commands=commands, password=password
        )

    # --- closing

    def evict_connection(self, name: str) -> None:
        """Evict a connection from the cache and close its session. The next operation reconnects."""
        cached = self._databases.pop(name, None)
        if cached is not None:
            cached[1].close()
        if (external := self._external_databases.pop(name, None)) is not None:
            self._background_tasks.spawn("closing", external.close())

    async def close(self) -> None:
        """Close all sessions."""
        self._is_closed = True
        for name in [*self._databases, *self._external_databases]:
            self.evict_connection(name)
        await asyncio.gather(*map(asyncio.shield, self._shielded_tasks), return_exceptions=True)
        if "closing" in self._background_tasks:
            await self._background_tasks.join()

    async def close_idle_sessions(self) -> float:
        """Close idle sessions, and return the Unix time of the next check: infinity if no session is open."""
        for _, database in list(self._databases.values()):
            await database.close_if_idle()
        is_open = any(database.has_session for _, database in self._databases.values())
        return self.system.now() if is_open else math.inf


def _extract_session_config(config: Config) -> Config:
    """Return the part of a configuration that a session depends on. A new root password keeps the session open."""
    user = Passwords.for_account(Account(username=config.username))
    return msgspec.structs.replace(config, root=user, allowed_roles=(), replaced_password_hash=b"")
