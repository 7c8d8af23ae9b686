"""Renews one lease for as long as the server allows, and reports when its secret must be replaced."""

import asyncio
import enum

from strongroom_client.common.clock import wait_for_event
from strongroom_client.errors import ClientError, RequestFailed
from strongroom_client.lifetime import REPLACE_FRACTION_DEFAULT, Lifetime
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.session import Session
from strongroom_client.token_renewer import ErrorHandler, log_error
from strongroom_client.watcher import Watcher


class ReplaceReason(enum.Enum):
    """Why a leased secret must be fetched again."""

    EXPIRING = "the lease cannot be extended and expires soon"
    EXPIRED = "the lease expired before it could be renewed"
    DENIED = "the server denied the renewal"
    REVOKED = "the lease was revoked"
    NEW_TOKEN = "the lease expires with the previous token"


class LeaseRenewer:
    """Renews one lease. `lease_id` is empty for a secret that has a TTL but no lease, such as most certificates.

    With a `watcher`, a revocation is noticed at once instead of at the next renewal. `token`, if set, is used instead
    of the session's token. A lease that cannot be renewed is replaced after the fraction `threshold` of its TTL.
    """

    def __init__(
        self,
        session: Session,
        lease_id: str,
        ttl_seconds: float,
        *,
        is_renewable: bool,
        watcher: Watcher | None = None,
        token: str | None = None,
        threshold: float = REPLACE_FRACTION_DEFAULT,
        on_error: ErrorHandler = log_error,
    ) -> None:
        self.lifetime = Lifetime(session.clock.monotonic(), ttl_seconds, is_renewable and bool(lease_id))
        self._session, self._clock, self._lease_id = session, session.clock, lease_id
        self._watcher, self._token, self._threshold, self._on_error = watcher, token, threshold, on_error
        self._interrupted = asyncio.Event()
        self._reason = ReplaceReason.REVOKED

    async def run(self) -> ReplaceReason:
        """Renew the lease, and return when the secret must be fetched again. The lease is not revoked."""
        cleanups = []
        if self._lease_id and self._watcher is not None:
            cleanups.append(self._watcher.watch_lease(self._lease_id, on_change=self._interrupted.set).close)
        if self._lease_id and self._token is None and self._session.tokens is not None:
            cleanups.append(self._session.tokens.subscribe(self._handle_login))
        try:
            return await self._renew_until_due()
        finally:
            for cleanup in cleanups:
                cleanup()

    def _handle_login(self) -> None:
        self._reason = ReplaceReason.NEW_TOKEN
        self._interrupted.set()

    async def _renew_until_due(self) -> ReplaceReason:
        failures = 0
        due_at = self.lifetime.compute_due_time(self._clock.random(), self._threshold)
        while not await wait_for_event(self._clock, self._interrupted, due_at - self._clock.monotonic()):
            if not self.lifetime.is_renewable:
                return ReplaceReason.EXPIRING
            if self._clock.monotonic() >= self.lifetime.expires_at:
                return ReplaceReason.EXPIRED
            try:
                if not await self._renew():
                    return ReplaceReason.EXPIRING
            except ClientError as error:
                self._on_error("lease renewal", error)
                if not isinstance(error, RequestFailed) or not error.is_transient:
                    return ReplaceReason.DENIED
                failures += 1
                retry_at = self._clock.monotonic() + compute_backoff_delay(failures, error, self._clock.random())
                due_at = min(retry_at, self.lifetime.expires_at)
            else:
                failures = 0
                due_at = self.lifetime.compute_due_time(self._clock.random(), self._threshold)
        return self._reason

    async def _renew(self) -> bool:
        """Renew the lease, and return whether it was extended by its full TTL."""
        started_at, previous = self._clock.monotonic(), self.lifetime
        ttl_seconds, is_renewable = await self.send_renewal()
        if ttl_seconds <= 0:
            return False
        self.lifetime = Lifetime(started_at, ttl_seconds, is_renewable)
        return not previous.is_capped(self.lifetime)

    async def send_renewal(self) -> tuple[float, bool]:
        """Request one renewal, and return the new TTL and whether it is renewable. A subclass may renew differently."""
        body = {"lease_id": self._lease_id, "increment": int(self.lifetime.ttl_seconds)}
        response = await self._session.request(
            "PUT", "sys/leases/renew", body, token=self._token, idempotent=True, retries=0
        )
        envelope = response.envelope()
        return (0, False) if envelope is None else (envelope.lease_duration, envelope.renewable)
