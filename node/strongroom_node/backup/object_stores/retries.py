"""The deadlines and retries of a bucket's requests."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from strongroom_client.common.backoff import Backoff
from strongroom_client.common.clock import SystemClock
from strongroom_node.backup.object_stores.clients import BucketAccess
from strongroom_node.backup.object_stores.failures import (
    CLIENT_ERRORS,
    CredentialsRejected,
    NoConnection,
    classify_error,
)
from strongroom_node.sdk.errors import SystemUnreachable

RESPONSE_TIMEOUTS: Final = Backoff(5.0, 120.0)
"""A lost response costs one default `archive_interval`. The timeout doubles, so that a slow service works too."""
BYTES_PER_SECOND_MIN: Final = 140_000
"""The rate by which a request's content extends its deadline."""
CREDENTIAL_TIMEOUT_SECONDS: Final = 60.0

ATTEMPTS_MAX: Final = 4
"""The limit in a node, which reports the failure and repeats the whole job later."""
OFFLINE_RETRY_SECONDS: Final = 180.0
"""The limit in an offline command, which would have to start again."""
RETRY_BACKOFF: Final = Backoff(0.2, 10.0, 0.5)
_NOTICE_INTERVAL_SECONDS: Final = 15.0
_CLOCK: Final = SystemClock()


class Retrier:
    """Sends the requests of one store. With `on_retry`, it retries for minutes, and reports that it does."""

    def __init__(self, access: BucketAccess, on_retry: Callable[[str], None] | None = None) -> None:
        self._access = access
        self._on_retry = on_retry
        self._has_succeeded = False
        self._next_notice_at = 0.0

    async def run[T](self, action: str, url: str, send: Callable[[], Awaitable[T]], size: int = 0) -> T:
        """Call `send`, which transfers up to `size` bytes, until no temporary error occurs. Raises RequestError."""
        deadline = _CLOCK.monotonic() + OFFLINE_RETRY_SECONDS
        attempt = 0
        while True:
            attempt += 1
            credential = self._access.credential
            timeout_seconds = RESPONSE_TIMEOUTS.compute_delay(attempt) + size / BYTES_PER_SECOND_MIN
            try:
                return await self.run_once(action, url, send, timeout_seconds)
            except CredentialsRejected:
                if attempt >= ATTEMPTS_MAX or not await self._replace_credential(credential, action, url):
                    raise
            except SystemUnreachable as error:
                if attempt >= ATTEMPTS_MAX and not self._extend_retries(error, deadline):
                    raise
                await _CLOCK.sleep(RETRY_BACKOFF.compute_delay(attempt, _CLOCK.random()))

    async def run_once[T](
        self, action: str, url: str, send: Callable[[], Awaitable[T]], timeout_seconds: float | None
    ) -> T:
        """Call `send` with a valid credential. Raises RequestError."""
        await self._refresh_credential(action, url)
        try:
            async with asyncio.timeout(timeout_seconds):
                result = await send()
        except CLIENT_ERRORS as error:
            raise classify_error(error, action, url) from None
        self._has_succeeded = True
        return result

    async def _refresh_credential(self, action: str, url: str) -> None:
        try:
            async with asyncio.timeout(CREDENTIAL_TIMEOUT_SECONDS):
                await self._access.refresh_credential()
        except TimeoutError:
            raise NoConnection(f"cannot {action} {url}: the source of its credentials did not respond") from None
        self._access.require_valid_credential()

    async def _replace_credential(self, rejected: object, action: str, url: str) -> bool:
        """Return whether a credential that used to work has been rotated at its source."""
        self._access.invalidate_credential()
        if self._has_succeeded:
            await self._refresh_credential(action, url)
        return self._has_succeeded and self._access.credential != rejected

    def _extend_retries(self, error: SystemUnreachable, deadline: float) -> bool:
        now = _CLOCK.monotonic()
        may_be_mistyped = isinstance(error, NoConnection) and not self._has_succeeded
        if self._on_retry is None or may_be_mistyped or now >= deadline:
            return False
        if now >= self._next_notice_at:
            self._next_notice_at = now + _NOTICE_INTERVAL_SECONDS
            self._on_retry(f"Retrying for up to {deadline - now:.0f} more seconds: {error}")
        return True
