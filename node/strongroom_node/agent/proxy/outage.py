"""`static_secret_stale_if_error`: what counts as an outage, and until when a token may get a stale secret."""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import structlog

from strongroom_client.common.clock import wait_for_event
from strongroom_client.errors import ClientError, RequestFailed
from strongroom_client.request import encode_json
from strongroom_client.response import Body, Response
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.session import Session
from strongroom_node.agent.errors import describe_error
from strongroom_node.agent.proxy.jobs import JobGroup
from strongroom_node.agent.proxy.messages import NAMESPACE_HEADER

LOOKUP_INTERVAL_SECONDS_MIN: Final = 1.0
LOOKUP_INTERVAL_SECONDS_MAX: Final = 300.0
"""The default interval of Vault Proxy's capability checks, so that the audit log grows no faster than with those."""

OUTAGE_RECHECK_SECONDS: Final = 5.0
"""How long a failed read shortens its token's next reads. On a slow link, it can delay a denial by this much."""

_NAMESPACE_LOCKED: Final = "namespace has been locked"

_log: Final = structlog.get_logger("agent.cache")


def is_locked(response: Response) -> bool:
    """Return whether the server has rejected a request because its namespace is locked."""
    return response.status == 503 and _NAMESPACE_LOCKED.encode() in response.body


def is_outage(response: Response) -> bool:
    """Return whether the server or its load balancer cannot serve requests. A namespace lock's 503 is a denial."""
    return response.status in {502, 503, 504} and not is_locked(response)


@dataclass(slots=True, repr=False)
class _TrackedToken:
    cancel: Callable[[], None] = field(init=False)
    expires_at: float = -math.inf
    recheck_at: float = -math.inf
    renewed: asyncio.Event = field(default_factory=asyncio.Event)
    lookup: Response | None = None
    details: Body = field(default_factory=dict)


class OutagePolicy:
    """Limits stale responses to `stale_seconds_max` and to the expiry of their token, which it looks up in advance."""

    def __init__(self, session: Session, jobs: JobGroup, stale_seconds_max: float) -> None:
        self.stale_seconds_max = stale_seconds_max
        self._session = session
        self._clock = session.clock
        self._jobs = jobs
        self._tokens: dict[str, _TrackedToken] = {}

    def may_serve(self, token: str, fresh_until: float) -> bool:
        """Return whether a tracked token may get a secret that was fresh until a monotonic time."""
        return self._clock.monotonic() < min(fresh_until + self.stale_seconds_max, self._tokens[token].expires_at)

    def has_recent_failure(self, token: str) -> bool:
        """Return whether a read with a tracked token has just detected an outage."""
        return self._clock.monotonic() < self._tokens[token].recheck_at

    def record_read(self, token: str, *, has_failed: bool) -> None:
        """Record whether a read has detected an outage. Each token has its own state, as a 503 may affect only one."""
        if (tracked := self._tokens.get(token)) is not None:
            tracked.recheck_at = self._clock.monotonic() + OUTAGE_RECHECK_SECONDS if has_failed else -math.inf

    def track_token(self, token: str) -> None:
        """Keep a token's expiry current until `release_token`."""
        if token not in self._tokens:
            tracked = self._tokens[token] = _TrackedToken()
            tracked.cancel = self._jobs.start(partial(self._follow_expiry, token, tracked))

    def get_details(self, token: str) -> Body:
        """Return the data of a tracked token's latest lookup, which is empty before the first."""
        return self._tokens[token].details

    def build_lookup_response(self, token: str) -> Response | None:
        """Return a tracked token's latest lookup, with the TTL that remains."""
        tracked = self._tokens[token]
        if tracked.lookup is None or math.isinf(tracked.expires_at):
            return tracked.lookup
        details = tracked.details | {"ttl": math.ceil(tracked.expires_at - self._clock.monotonic())}
        return tracked.lookup._replace(body=encode_json(tracked.lookup.json() | {"data": details}))

    def release_token(self, token: str) -> None:
        """Stop looking a token up."""
        self._tokens.pop(token).cancel()

    def refresh_token(self, token: str) -> None:
        """Look a token up again if it is tracked. A renewal can also shorten a TTL."""
        if (tracked := self._tokens.get(token)) is not None:
            tracked.renewed.set()

    async def _follow_expiry(self, token: str, tracked: _TrackedToken) -> None:
        failures = 0
        while True:
            tracked.renewed.clear()
            started_at = self._clock.monotonic()
            try:
                # The server finds the token's own namespace. That of one of its secrets may be locked or deleted.
                response = await self._session.request(
                    "GET", "auth/token/lookup-self", token=token, headers={NAMESPACE_HEADER: ""}, retries=0
                )
                details = response.data()
            except ClientError as error:
                failures += 1
                delay = compute_backoff_delay(failures, error, self._clock.random())
                if _NAMESPACE_LOCKED in str(error):
                    tracked.expires_at = -math.inf
                elif not (isinstance(error, RequestFailed) and error.is_transient):
                    _log.warning("token gets no stale secrets, because its lookup failed", error=describe_error(error))
                    tracked.expires_at = -math.inf
                    delay = LOOKUP_INTERVAL_SECONDS_MAX
            else:
                ttl = details.get("ttl")
                if details.get("num_uses") or not isinstance(ttl, int):  # only the server can count uses
                    return
                failures = 0
                tracked.lookup = response
                tracked.details = details
                ttl_seconds = ttl if details.get("expire_time") else math.inf
                tracked.expires_at = started_at + ttl_seconds - 1  # the server rounds the TTL
                delay = min(max(ttl_seconds / 4, LOOKUP_INTERVAL_SECONDS_MIN), LOOKUP_INTERVAL_SECONDS_MAX)
            await wait_for_event(self._clock, tracked.renewed, delay)
