"""Get a request's secret from any engine: read KV each time, and share the short-lived credential of another engine.

Each use of a shared credential follows a fresh decision of the server, so a revocation applies as it does to KV. A read
that issues a credential runs in its own task: it outlives a request that leaves, because its lease must be ended.
"""

import asyncio
import uuid
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_client.common.clock import wait_for_event
from strongroom_client.errors import ClientError
from strongroom_client.lease_revocation import end_lease
from strongroom_client.response import parse_envelope
from strongroom_client.session import Session
from strongroom_node.broker import server_api
from strongroom_node.broker.errors import BrokerError, Cause, RelayFailed
from strongroom_node.broker.rotation import CredentialCache, IssuedSecret, parse_lifetime

REFRESH_WAIT_SECONDS: Final = 0.5
"""How long a read delays requests that have a valid credential. AWS's JavaScript SDK waits only one second."""
REMAINING_SECONDS_MIN: Final = 2.0
"""With less time left, a request waits for the read. boto3 keeps an expired key for a minute if it is served one."""
CLOSE_TIMEOUT_SECONDS: Final = 10.0
"""How long the exit waits for a read in flight, which may create a lease."""

_NONCE_HEADER: Final = "X-Cache-Nonce"
"""A caching proxy keys a lease by the request's headers. Without a unique one, it would return the replaced lease."""
_SYSTEM_SEGMENTS: Final = frozenset({"auth", "sys", "cubbyhole"})
"""`auth/token/lookup-self` has a lifetime, and would send the user's token to an API. A namespace may precede them."""


@dataclass(slots=True)
class _Source:
    cache: CredentialCache = field(default_factory=CredentialCache)
    read_finished: asyncio.Event | None = None
    """None unless a read is in flight."""
    error: ClientError | BrokerError | None = None
    """Why the latest read failed."""


@dataclass(frozen=True, slots=True, repr=False)
class SecretLoan:
    """A secret that one request uses, until `SecretSources.release`. `issued` is None for KV."""

    values: Mapping[str, Any]
    previous_values: Mapping[str, str] = field(default_factory=dict)
    issued: IssuedSecret | None = None


class SecretSources:
    """The secrets that `session` reads. `warn` reports a failure that no request sees."""

    def __init__(self, session: Session, warn: Callable[[str], None]) -> None:
        self.session = session
        self._warn = warn
        self._sources: dict[str, _Source] = {}
        self._leased: set[IssuedSecret] = set()
        self._reads: set[asyncio.Task[None]] = set()
        self._revocations: set[asyncio.Task[None]] = set()
        if session.tokens is not None:
            session.tokens.subscribe(self._invalidate)  # leases expire with the token that created them

    async def borrow(self, path: str, subject: str, headers: Mapping[str, str]) -> SecretLoan:
        """Return the secret at a path, which messages call `subject`. `headers` name the request in the audit log.

        Raises RelayFailed, or ClientError in an outage.
        """
        with server_api.translate_rejection(self.session, path, subject):
            values = await server_api.read_kv_secret(self.session, path, headers)
            if values is not None:
                return SecretLoan(values)
            if _SYSTEM_SEGMENTS.intersection(path.split("/")[:-1]):
                message = f"{subject} must be in a secrets engine, and not below auth/, sys/ or cubbyhole/"
                raise RelayFailed(Cause.SECRET_MISSING, message, path)
            await server_api.require_read_access(self.session, path, headers)
            source = self._sources.setdefault(path, _Source())
            secret = await self._get_valid_secret(path, source)
        secret.request_count += 1
        return SecretLoan(secret.values, source.cache.previous_values, secret)

    def release(self, loan: SecretLoan, *, is_rejected: bool = False) -> None:
        """End a request's use of a secret. `is_rejected` means that the API did not accept it."""
        if loan.issued is not None:
            loan.issued.request_count -= 1
            if is_rejected:
                self._sources[loan.issued.path].cache.report_rejection(loan.issued)
            self._end_replaced_leases()

    def keep_lease(self, loan: SecretLoan) -> None:
        """Let a secret's lease expire by itself, because the secret is used beyond its request."""
        self._leased -= {loan.issued}

    async def close(self) -> None:
        """End every lease, including that of a read in flight if it completes in time."""
        if self._reads:
            await asyncio.wait(self._reads, timeout=CLOSE_TIMEOUT_SECONDS)
        for read in self._reads:
            read.cancel()
        self._end_leases(self._leased)
        await asyncio.gather(*self._reads, *self._revocations, return_exceptions=True)

    async def _get_valid_secret(self, path: str, source: _Source) -> IssuedSecret:
        clock = self.session.clock
        cache = source.cache
        if source.read_finished is None and cache.is_read_due(clock.monotonic()):
            cache.read_at = clock.monotonic()
            source.read_finished = asyncio.Event()
            _start_task(self._reads, self._refresh(path, source, source.read_finished))
        if (read_finished := source.read_finished) is not None:
            await wait_for_event(clock, read_finished, cache.read_at + REFRESH_WAIT_SECONDS - clock.monotonic())
            if cache.get_valid(clock.monotonic() + REMAINING_SECONDS_MIN) is None:
                await read_finished.wait()
        if (secret := cache.get_valid(clock.monotonic())) is None:
            error = source.error or RelayFailed(Cause.SERVER_UNAVAILABLE, "the latest credential has expired", path)
            raise error.with_traceback(None)  # which would grow with each request
        return secret

    async def _refresh(self, path: str, source: _Source, read_finished: asyncio.Event) -> None:
        source.error = None
        try:
            source.cache.store(await self._issue_secret(path, source.cache.read_at))
        except (ClientError, RelayFailed) as error:
            source.error = error
            if source.cache.get_valid(self.session.clock.monotonic()) is not None:
                self._warn(f"The credential from {path} is used until it expires, unless a later read works: {error}")
        finally:
            source.read_finished = None
            read_finished.set()
            self._end_replaced_leases()

    async def _issue_secret(self, path: str, now: float) -> IssuedSecret:
        token = None if self.session.tokens is None else await self.session.tokens.get_token()
        headers = {_NONCE_HEADER: uuid.uuid4().hex}
        # Repeating a read whose outcome is unknown could create a second credential.
        response = await self.session.request(
            "GET", path, token=token, headers=headers, idempotent=False, retries=server_api.RETRIES
        )
        envelope = parse_envelope(response.json())
        lifetime_seconds = parse_lifetime(response)
        if not lifetime_seconds:
            message = "a secret outside KV states no lifetime: a lease, ttl, token_ttl, or an expire_time in the future"
            raise RelayFailed(Cause.SECRET_MISSING, message, path)
        values = {name: value for name, value in (envelope.data or {}).items() if isinstance(value, str)}
        secret = IssuedSecret(path, values, token, envelope.lease_id, now + lifetime_seconds)
        if secret.lease_id:
            self._leased.add(secret)
        return secret

    def _invalidate(self) -> None:
        for source in self._sources.values():
            source.cache.invalidate()

    def _end_replaced_leases(self) -> None:
        replaced = self._leased - {source.cache.current for source in self._sources.values()}
        self._end_leases({secret for secret in replaced if not secret.request_count})

    def _end_leases(self, secrets: set[IssuedSecret]) -> None:
        self._leased = self._leased - secrets
        for secret in secrets:
            _start_task(self._revocations, self._end_lease(secret))

    async def _end_lease(self, secret: IssuedSecret) -> None:
        warning = await end_lease(self.session, secret.lease_id, secret.path, secret.token)
        if warning and self.session.clock.monotonic() < secret.expires_at:
            self._warn(warning)


def _start_task(tasks: set[asyncio.Task[None]], coroutine: Coroutine[None, None, None]) -> None:
    task = asyncio.create_task(coroutine)
    tasks.add(task)
    task.add_done_callback(tasks.discard)
