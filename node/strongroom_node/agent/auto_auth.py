"""Auto-auth: runs the client's token renewer with the configured method, and reports logins and failures."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import structlog

from strongroom_client.common.backoff import LOGIN_BACKOFF
from strongroom_client.errors import ClientError
from strongroom_client.response import ResponseEnvelope
from strongroom_client.session import Session
from strongroom_client.token_renewer import TokenRenewer
from strongroom_node.agent.config.schema import AutoAuthConfig
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.login_methods import build_login_method, get_file_poll_interval, list_credential_files
from strongroom_node.agent.runtime import Runtime

_FileVersion = tuple[int, int, int]
"""A file's inode, size and modification time."""

_log: Final = structlog.get_logger("agent.auth")


class AutoAuth:
    """Obtains and renews the agent's token. `renewer` is the token source for sessions."""

    def __init__(self, runtime: Runtime, config: AutoAuthConfig, session: Session) -> None:
        """Create the token renewer, which logs in and renews through `session`. Raises SettingsInvalid."""
        self._runtime = runtime
        self._config = config
        self.session = session
        method = config.method
        self.renewer = TokenRenewer(
            session,
            build_login_method(method),
            backoff=LOGIN_BACKOFF._replace(initial_seconds=method.min_backoff, max_seconds=method.max_backoff),
            wrap_ttl=format_wrap_ttl(method.wrap_ttl),
            exit_on_error=method.exit_on_err,
            on_error=self._handle_error,
        )
        self.load_persisted_login: Callable[[Session], Awaitable[ResponseEnvelope | None]] | None = None
        """Returns the login response that an earlier process persisted, if still valid. It replaces the first login."""
        self._next_login = asyncio.Event()
        self._login_failed = asyncio.Event()
        self.has_logged_in = asyncio.Event()
        """Set by the first login, and never cleared."""
        self.renewer.subscribe(self._handle_login)
        runtime.metrics.set_gauge("authenticated", 0)

    async def wait_for_token(self) -> str:
        """Return the current token, waiting for as long as logins fail."""
        while not self.renewer.token:
            await self._next_login.wait()
        return self.renewer.token

    async def run(self) -> None:
        """Keep a valid token until cancelled. Raises AgentFailed if a login fails and `exit_on_err` is set."""
        if (
            self.load_persisted_login is not None
            and (login := await self.load_persisted_login(self.session)) is not None
        ):
            self.renewer.restore(login)
        files = list_credential_files(self._config.method, self.session.settings)
        async with asyncio.TaskGroup() as tasks:
            if files:
                tasks.create_task(self._watch_credentials(files, _stat_files(files)))
            try:
                await self.renewer.run()
            except ClientError as error:
                self._runtime.metrics.increment("auth.failure")
                raise AgentFailed(f"login failed: {describe_error(error)}") from None

    def _handle_login(self) -> None:
        self._runtime.metrics.increment("auth.success")
        self._runtime.metrics.set_gauge("authenticated", 1)
        _log.info("logged in", method=self._config.method.type, ttl_seconds=self.renewer.lifetime.ttl_seconds)
        self._login_failed.clear()
        self.has_logged_in.set()
        self._next_login.set()
        self._next_login = asyncio.Event()

    def _handle_error(self, action: str, error: ClientError) -> None:
        is_expired = self._runtime.clock.monotonic() >= self.renewer.lifetime.expires_at
        self._runtime.metrics.set_gauge("authenticated", int(bool(self.renewer.token) and not is_expired))
        if action == "login":
            self._runtime.metrics.increment("auth.failure")
            self._login_failed.set()
            _log.error("login failed", method=self._config.method.type, error=describe_error(error))
        else:
            _log.warning("token renewal failed", error=describe_error(error))

    async def _watch_credentials(self, files: list[str], versions: dict[str, _FileVersion]) -> None:
        """Log in when a credential file changes, if logins are failing or `enable_reauth_on_new_credentials` is set.

        Otherwise a new secret ID would not be tried until the retry backoff elapses, which can take five minutes.
        """
        while True:
            if not self._config.enable_reauth_on_new_credentials:
                await self._login_failed.wait()
            await self._runtime.clock.sleep(get_file_poll_interval(self._config.method))
            current = _stat_files(files)
            should_log_in = self._config.enable_reauth_on_new_credentials or self._login_failed.is_set()
            if should_log_in and current.items() - versions.items():
                _log.info("found new credentials")
                self.renewer.request_login()
            versions = current


def _stat_files(files: list[str]) -> dict[str, _FileVersion]:
    versions = {}
    for path in files:
        with suppress(OSError):
            status = os.stat(path)  # noqa: PTH116
            versions[path] = (status.st_ino, status.st_size, status.st_mtime_ns)
    return versions


def format_wrap_ttl(seconds: float) -> str:
    """Format a wrapping TTL for `X-Vault-Wrap-TTL`, or return "" for 0."""
    return f"{max(round(seconds), 1)}s" if seconds else ""
