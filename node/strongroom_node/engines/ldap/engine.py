"""An ldap mount and its connections to the directory."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.ldap.records import CONFIG, Config
from strongroom_node.sdk.concurrency.throttling import retry_throttled
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, DirectoryFailed
from strongroom_node.sdk.ldap.directory import IDLE_MAX, Directory
from strongroom_node.sdk.ldap.failures import is_transient, translate_transient_error
from strongroom_node.sdk.ldap.results import describe_result
from strongroom_node.sdk.ldap.settings import Settings
from strongroom_node.sdk.password_policies import generate_policy_password
from strongroom_storage.crypto.entropy import random_base62

CONNECTION_TIMEOUT_SECONDS_MAX: Final = 5.0
REQUEST_TIMEOUT_SECONDS_MAX: Final = 10.0
"""Caps on the configured timeouts.

They are short because a client is waiting, and because a write to the directory must finish before another node
becomes active after a failover.
"""

CONCURRENT_CONNECTIONS_MAX: Final = IDLE_MAX
"""Equal to the maximum number of idle connections in the pool, so that every connection can be reused."""
PASSWORD_LENGTH_DEFAULT: Final = 64
PASSWORD_ATTEMPTS_MAX: Final = 20
"""Maximum number of attempts to generate, from a password policy, a password that is valid in LDIF."""


class LDAPRequestRejected(BadRequest):
    """The directory returned an error result, so the request had no effect."""

    def __init__(self, action: str, result: DirectoryErrorResult, secret: str = "") -> None:
        """Describe the result. `secret` is a password in the request, which the directory may quote."""
        super().__init__(f"the directory rejected the request to {action}: {describe_result(result, secret)}")
        self.result = result


class LDAPSecretsEngine(Engine):
    """An ldap mount. Only the active node connects to the directory."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self._directory: Directory | None = None
        self._connection_semaphore = asyncio.Semaphore(CONCURRENT_CONNECTIONS_MAX)
        self._is_closed = False

    def get_config(self) -> Config:
        """Return the configuration. Raises BadRequest if there is none."""
        config = CONFIG.get(self.view)
        if config is None:
            raise BadRequest(f"missing LDAP configuration: write {self.mount.path}config first")
        return config

    def generate_password(self) -> str:
        """Generate a password that needs no encoding in LDIF: printable, no space at either end. Raises BadRequest."""
        config = self.get_config()
        if not config.password_policy:
            return random_base62(config.length or PASSWORD_LENGTH_DEFAULT)
        for _ in range(PASSWORD_ATTEMPTS_MAX):
            password = generate_policy_password(self.system, config.password_policy)
            if password.isprintable() and password == password.strip() and not password.startswith((":", "<")):
                return password
        raise BadRequest(
            f'password policy "{config.password_policy}" generates passwords that have control characters, start '
            'with ":" or "<", or have leading or trailing spaces'
        )

    async def call[T](self, operation: str, work: Callable[[Connection], Awaitable[T]], *, is_write: bool = False) -> T:
        """Run `work` as the bind account. `operation` labels the metrics. Unless `is_write`, `work` may run twice.

        Raises SystemUnreachable, SystemRejected if the bind fails, and DirectoryErrorResult.
        """

        async def bind_and_work(connection: Connection) -> T:
            await self._bind_as_root(connection, config)
            return await work(connection)

        health = self.system.get_health_tracker()
        is_queued = self._connection_semaphore.locked()
        with health.track_waiting():
            await self._connection_semaphore.acquire()
        try:
            if is_queued:
                health.require_reachable()  # fail fast if an earlier call in the queue found the directory unreachable
            config = self.get_config()
            with health.track_call(operation):
                run = partial(_run_on_directory, self._get_directory(config), bind_and_work, is_write=is_write)
                return await (run() if is_write else retry_throttled(run))
        finally:
            self._connection_semaphore.release()
            if self._is_closed:
                await self.close()

    async def store_fallback_password(self, password: str) -> None:
        """Store a password that the bind account may have. It is tried if the directory rejects the current one."""
        with self.view.transaction() as tx:
            if (config := CONFIG.get(tx)) is not None and config.passwords.pending_password == password:
                CONFIG.put(tx, "", config, replace(config, fallback_password=password))
        await tx.commit()

    async def close(self) -> None:
        """Close the idle connections."""
        self._is_closed = True
        if self._directory is not None:
            self._directory.close()

    async def _bind_as_root(self, connection: Connection, connection_config: Config) -> None:
        config = self._get_config_for_servers(connection_config)
        try:
            password = await _bind(connection, config.bind_name, config.bind_passwords)
        except SystemRejected:
            latest = self._get_config_for_servers(connection_config)
            if latest.passwords == config.passwords:
                raise
            await _bind(connection, latest.bind_name, latest.bind_passwords)  # the password was rotated meanwhile
            return
        if password != config.passwords.current_account.password and not config.passwords.pending_password:
            await self._prefer_fallback_password(config)

    async def _prefer_fallback_password(self, config: Config) -> None:
        """Swap the stored password with the fallback, so that later binds do not start with a failed login."""
        with self.view.transaction() as tx:
            if CONFIG.get(tx) == config:
                CONFIG.put(tx, "", config, config.with_swapped_passwords(self.system.now()))
        await tx.commit()

    def _get_config_for_servers(self, connection_config: Config) -> Config:
        """Return the latest configuration, or `connection_config` if one of its servers has since been removed.

        The latest password must not be sent to a server that is no longer configured.
        """
        latest = self.get_config()
        return latest if connection_config.servers <= latest.servers else connection_config

    def _get_directory(self, config: Config) -> Directory:
        settings = _limit_timeouts(config.settings)
        if self._directory is None or self._directory.settings != settings:
            if self._directory is not None:
                self._directory.close()
            self._directory = Directory(settings)
        return self._directory


async def is_bind_accepted(config: Config, name: str, *passwords: str) -> bool:
    """Return whether one of the passwords binds. `config` need not be stored. Raises SystemUnreachable."""
    directory = Directory(_limit_timeouts(config.settings))
    try:
        await _run_on_directory(directory, lambda connection: _bind(connection, name, passwords), is_write=False)
    except SystemRejected:
        return False
    finally:
        directory.close()
    return True


def _limit_timeouts(settings: Settings) -> Settings:
    return replace(
        settings,
        connection_timeout=min(
            settings.connection_timeout or CONNECTION_TIMEOUT_SECONDS_MAX, CONNECTION_TIMEOUT_SECONDS_MAX
        ),
        request_timeout=min(settings.request_timeout or REQUEST_TIMEOUT_SECONDS_MAX, REQUEST_TIMEOUT_SECONDS_MAX),
    )


async def _run_on_directory[T](
    directory: Directory, work: Callable[[Connection], Awaitable[T]], *, is_write: bool
) -> T:
    try:
        return await directory.run(work, is_write=is_write)
    except DirectoryFailed as error:
        if not is_transient(error):
            raise
        url, reason = directory.settings.url, str(error)
        raise translate_transient_error(error, reason if "://" in reason else f"{url}: {reason}") from None


async def _bind(connection: Connection, name: str, passwords: Sequence[str]) -> str:
    """Bind with the first password that works, and return that password."""
    reason = ""
    for password in filter(None, passwords):
        try:
            await connection.bind(name, password)
        except DirectoryErrorResult as error:
            if is_transient(error):
                raise
            reason = describe_result(error, password)
        else:
            return password
    raise SystemRejected(f"the directory rejected the bind as {name}: {reason}")
