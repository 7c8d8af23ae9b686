"""A dynamic secret that stays valid: it is renewed, replaced before it expires, and revoked on exit."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from typing import Any, Final

from strongroom_client.errors import ClientError, RequestFailed
from strongroom_client.lease_renewer import LeaseRenewer
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.secret import Secret
from strongroom_client.session import Session
from strongroom_client.token_renewer import log_error
from strongroom_client.watcher import Watcher

REPLACE_INTERVAL_SECONDS_MIN: Final = 1.0
"""The minimum time between two fetches. It prevents a busy loop if each new lease is revoked at once."""


class Lease(Mapping[str, Any]):
    """A mapping that always shows the current credentials of a dynamic secret. `Client.lease` creates it.

    Replaced credentials stay valid until their own lease expires, so that connections which use them can finish.
    """

    def __init__(self, secret: Secret) -> None:
        self.secret = secret
        """The current credentials. Unlike the Lease, this object never changes."""
        self._replaced = asyncio.Event()

    async def wait_for_replacement(self, secret: Secret | None = None) -> Secret:
        """Wait until `secret`, by default the current one, has been replaced, and return the new credentials."""
        if secret is None or secret is self.secret:
            await self._replaced.wait()
        return self.secret

    def __getitem__(self, key: str) -> Any:
        """Return a value of the current credentials."""
        return self.secret[key]

    def __iter__(self) -> Iterator[str]:
        """Iterate over the keys."""
        return iter(self.secret)

    def __len__(self) -> int:
        """Return the number of keys."""
        return len(self.secret)

    def __repr__(self) -> str:
        """Omit the values."""
        return f"<Lease {self.secret.path}>"

    def _replace(self, secret: Secret) -> None:
        self.secret = secret
        self._replaced.set()
        self._replaced = asyncio.Event()


@contextlib.asynccontextmanager
async def hold_lease(
    session: Session, watcher: Watcher, fetch: Callable[[], Awaitable[Secret]]
) -> AsyncIterator[Lease]:
    """Fetch a secret and keep it valid. On exit, revoke every lease that has not expired."""
    lease = Lease(await fetch())
    expiries: dict[str, float] = {}
    task = asyncio.create_task(_keep_valid(session, watcher, fetch, lease, expiries))
    try:
        yield lease
    finally:
        task.cancel()
        await asyncio.wait([task])
        for lease_id in filter(None, {*expiries, lease.secret.lease_id}):
            await _revoke(session, lease_id)
        if not task.cancelled():
            task.result()


async def _keep_valid(
    session: Session,
    watcher: Watcher,
    fetch: Callable[[], Awaitable[Secret]],
    lease: Lease,
    expiries: dict[str, float],
) -> None:
    clock = session.clock
    while True:
        secret, fetched_at = lease.secret, clock.monotonic()
        renewer = LeaseRenewer(
            session, secret.lease_id, secret.ttl_seconds, is_renewable=secret.is_renewable, watcher=watcher
        )
        await renewer.run()
        now = clock.monotonic()
        expiries[secret.lease_id] = renewer.lifetime.expires_at
        for lease_id in [lease_id for lease_id, expires_at in expiries.items() if expires_at <= now]:
            del expiries[lease_id]
        if (delay := fetched_at + REPLACE_INTERVAL_SECONDS_MIN - now) > 0:
            await clock.sleep(delay)
        failures = 0
        while lease.secret is secret:
            try:
                lease._replace(await fetch())
            except ClientError as error:
                log_error("lease replacement", error)
                failures += 1
                await clock.sleep(compute_backoff_delay(failures, error, clock.random()))


async def _revoke(session: Session, lease_id: str) -> None:
    """Revoke a lease. The ID is in the path, so that a policy can allow revocation for one role only."""
    try:
        await session.request("PUT", f"sys/leases/revoke/{lease_id}", idempotent=True, retries=1)
    except RequestFailed as error:  # must not hide the application's own exception; the lease expires anyway
        log_error("lease revocation", error)
