"""Keeps a valid token: logs in, renews, and logs in again when the token expires or is revoked."""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from strongroom_client.auth.method import LoginMethod, is_denied_by_policy
from strongroom_client.common.backoff import LOGIN_BACKOFF, REQUEST_BACKOFF, Backoff
from strongroom_client.common.clock import wait_for_event
from strongroom_client.errors import ClientError, RequestFailed, RequestRejected
from strongroom_client.lifetime import RENEW_FRACTION, Lifetime
from strongroom_client.response import Body, ResponseEnvelope
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.session import Session

LOGIN_INTERVAL_SECONDS_MIN: Final = 1.0
"""The minimum time between logins. It prevents a busy loop if new tokens are unusable, as with wrong bound CIDRs."""

ErrorHandler = Callable[[str, ClientError], None]
"""Receives the failed action, such as "login" or "token renewal", and its error. The action will be retried."""


def log_error(action: str, error: ClientError) -> None:
    """Log a failure that will be retried. This is the default ErrorHandler."""
    logging.getLogger("strongroom_client").warning("%s failed: %s", action, error)


class TokenRenewer:
    """Keeps one login method's token valid. Start `run` as a task, and assign the renewer to `Session.tokens`.

    `session` sends the logins and renewals, and may differ from the one that uses the token. With `wrap_ttl`, logins
    are response-wrapped: `envelope` then has `wrap_info`, and there is no token to use or renew.
    """

    def __init__(
        self,
        session: Session,
        method: LoginMethod,
        *,
        backoff: Backoff = LOGIN_BACKOFF,
        wrap_ttl: str = "",
        exit_on_error: bool = False,
        on_error: ErrorHandler = log_error,
    ) -> None:
        self.token = ""
        """The current token; empty before the first login, and from its invalidation until the next login."""
        self.envelope: ResponseEnvelope | None = None
        """The response of the latest login."""
        self.lifetime = Lifetime(0, 0, is_renewable=False)
        self._session, self._clock, self._method = session, session.clock, method
        self._backoff, self._wrap_ttl, self._exit_on_error, self._on_error = backoff, wrap_ttl, exit_on_error, on_error
        self._subscribers: dict[object, Callable[[], None]] = {}
        self._login_requested = asyncio.Event()
        self._login_finished = asyncio.Event()
        self._login_error: ClientError | None = None
        self._logged_in_at = -LOGIN_INTERVAL_SECONDS_MIN
        self._check_lock = asyncio.Lock()
        self._checks_started = self._last_finished_check = 0

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` after each login that yields a different token. Return a function that unsubscribes."""
        handle = object()
        self._subscribers[handle] = callback

        def unsubscribe() -> None:
            del self._subscribers[handle]

        return unsubscribe

    async def get_token(self) -> str:
        """Return the current token, waiting for a login in flight. While logins fail, raise the latest error."""
        while not self.token:
            if isinstance(error := self._login_error, RequestFailed):
                raise RequestRejected(f"login failed: {error}", status=error.status, errors=error.errors)
            if error is not None:
                raise RequestRejected(f"login failed: {error}")
            await self._login_finished.wait()
        return self.token

    def request_login(self) -> None:
        """Log in again without waiting for the token to expire, for example because there are new credentials."""
        self._login_requested.set()

    async def check_token(self, token: str) -> bool:
        """Return whether a token that got a 403 is still valid. If not, discard it and log in again."""
        checks_before = self._checks_started
        async with self._check_lock:
            # A lookup that started after the caller's 403 and has completed makes another one unnecessary.
            if token == self.token and self._last_finished_check <= checks_before:
                self._checks_started += 1
                try:
                    await self._session.request("GET", "auth/token/lookup-self", token=token, retries=0)
                except RequestRejected as error:
                    self._discard_if_invalid(token, error)
                self._last_finished_check = self._checks_started
        return token == self.token

    def restore(self, envelope: ResponseEnvelope) -> None:
        """Adopt the token of an earlier login, whose `lease_duration` is its remaining TTL. Call it before `run`."""
        self._adopt(envelope, self._clock.monotonic())

    async def log_in(self) -> None:
        """Log in once. Raises ClientError."""
        self._login_requested.clear()
        started_at = self._logged_in_at = self._clock.monotonic()
        try:
            self._adopt(await self._method.log_in(self._session, wrap_ttl=self._wrap_ttl), started_at)
        except ClientError as error:
            self._login_error = error
            raise
        finally:
            self._login_finished.set()
            self._login_finished = asyncio.Event()

    async def run(self) -> None:
        """Keep a valid token until cancelled. With `exit_on_error`, raise the ClientError of a failed login."""
        if self.envelope is None:
            await self._log_in_with_backoff()
        while True:
            await self._renew_until_login_is_needed()
            if (delay := self._logged_in_at + LOGIN_INTERVAL_SECONDS_MIN - self._clock.monotonic()) > 0:
                await self._clock.sleep(delay)
            await self._log_in_with_backoff()

    def _adopt(self, envelope: ResponseEnvelope, granted_at: float) -> None:
        auth, previous = envelope.auth or {}, self.token
        self.envelope, self.token, self._login_error = envelope, str(auth.get("client_token") or ""), None
        self.lifetime = _parse_lifetime(auth, granted_at)
        if self.token != previous or not self.token:
            for callback in list(self._subscribers.values()):
                callback()

    def _discard_if_invalid(self, token: str, error: RequestRejected) -> None:
        if error.status == 403 and not is_denied_by_policy(error) and token == self.token:
            self.token = ""
            self._login_requested.set()

    async def _log_in_with_backoff(self) -> None:
        failures = 0
        while True:
            try:
                return await self.log_in()
            except ClientError as error:
                if self._exit_on_error:
                    raise
                self._on_error("login", error)
                failures += 1
                await wait_for_event(
                    self._clock, self._login_requested, self._compute_delay(self._backoff, failures, error)
                )

    async def _renew_until_login_is_needed(self) -> None:
        """Renew the token until a login is needed. An unreachable server never invalidates the token."""
        failures = 0
        due_at = self.lifetime.compute_due_time(self._clock.random(), RENEW_FRACTION)
        while not await wait_for_event(self._clock, self._login_requested, due_at - self._clock.monotonic()):
            if not self.lifetime.is_renewable:
                return
            try:
                if not await self._renew():
                    return
            except ClientError as error:
                self._on_error("token renewal", error)
                if isinstance(error, RequestRejected) and not error.is_transient:
                    self._discard_if_invalid(self.token, error)
                    return
                if self._clock.monotonic() >= self.lifetime.expires_at and _is_definitive_error(error):
                    return  # the server responds, but cannot renew this token
                failures += 1
                due_at = self._clock.monotonic() + self._compute_delay(REQUEST_BACKOFF, failures, error)
            else:
                failures = 0
                due_at = self.lifetime.compute_due_time(self._clock.random(), RENEW_FRACTION)

    async def _renew(self) -> bool:
        """Renew the token, and return whether it was extended by its full TTL."""
        started_at, previous = self._clock.monotonic(), self.lifetime
        response = await self._session.request(
            "PUT", "auth/token/renew-self", {}, token=self.token, idempotent=True, retries=0
        )
        envelope = response.envelope()
        renewed_lifetime = _parse_lifetime((envelope and envelope.auth) or {}, started_at)
        if renewed_lifetime.ttl_seconds > 0:
            self.lifetime = renewed_lifetime
        return not previous.is_capped(renewed_lifetime)

    def _compute_delay(self, backoff: Backoff, failures: int, error: ClientError) -> float:
        return compute_backoff_delay(failures, error, self._clock.random(), backoff)


def _is_definitive_error(error: ClientError) -> bool:
    """Return whether the server itself rejected the request, as opposed to an outage."""
    return not isinstance(error, RequestFailed) or error.status == 500


def _parse_lifetime(auth: Body, granted_at: float) -> Lifetime:
    ttl = auth.get("lease_duration")
    return Lifetime(granted_at, ttl if isinstance(ttl, int) else 0, auth.get("renewable") is True)
