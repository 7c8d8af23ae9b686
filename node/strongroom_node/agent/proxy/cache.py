"""The `cache` block: puts the lease cache and the static secret cache in front of the server."""

import asyncio
from functools import partial

from strongroom_client.errors import ConnectionFailed
from strongroom_client.response import Response
from strongroom_client.retry import Outcome, classify_response
from strongroom_node.agent.proxy.eviction import Eviction, find_revocation
from strongroom_node.agent.proxy.lease_cache import LeaseCache
from strongroom_node.agent.proxy.messages import ProxyRequest, Send, is_stale, set_headers
from strongroom_node.agent.proxy.static_cache import StaticSecretCache


class ResponseCache:
    """Combines the lease cache and the static secret cache, either of which may be disabled."""

    def __init__(self, leases: LeaseCache | None, static_secrets: StaticSecretCache | None) -> None:
        self._leases, self._static_secrets = leases, static_secrets
        self._in_flight: dict[str, asyncio.Event] = {}

    async def send(self, request: ProxyRequest, send: Send) -> Response:
        """Return a cached response, or else the result of `send`.

        A request waits for an identical one in flight, and shares its response only if that was cached. Two requests
        for a random value or a signature therefore get separate responses.
        """
        # Only the server can verify an inline login, and the proxy has no token that it could watch for revocation.
        if request.has_inline_auth:
            return await self._forward(request, send)
        # A cache hit would accept an MFA passcode that has already been used.
        if request.has_header("X-Vault-MFA"):
            return await self._forward(request, send)
        key = request.compute_cache_key()
        if self._leases is not None:
            await self._leases.check_creator_token(key)
        if (finished := self._in_flight.get(key)) is not None:
            await finished.wait()
            return self._lookup(key, request) or await self._fetch(key, request, send)
        if (response := self._lookup(key, request)) is not None:
            return response
        self._in_flight[key] = asyncio.Event()
        try:
            return await self._fetch(key, request, send)
        finally:
            self._in_flight.pop(key).set()

    def evict(self, eviction: Eviction) -> None:
        """Evict the selected entries from both caches."""
        if self._leases is not None:
            self._leases.evict(eviction)
        if self._static_secrets is not None:
            self._static_secrets.evict(eviction)

    def _lookup(self, key: str, request: ProxyRequest) -> Response | None:
        response = None if self._leases is None else self._leases.lookup(key)
        return response or (None if self._static_secrets is None else self._static_secrets.lookup(request))

    async def _fetch(self, key: str, request: ProxyRequest, send: Send) -> Response:
        forward = partial(self._forward, send=send)

        async def read_through() -> Response:
            if self._static_secrets is None:
                return await forward(request)
            return await self._static_secrets.fetch(request, forward)

        return await (read_through() if self._leases is None else self._leases.fetch(key, request, read_through))

    async def _forward(self, request: ProxyRequest, send: Send) -> Response:
        try:
            response = await send(request)
        except ConnectionFailed as error:
            if error.was_sent:
                self._invalidate(request, Outcome.UNKNOWN)
            raise
        if not 400 <= response.status < 500:  # after a 5xx, the write may have been applied
            self._invalidate(request, classify_response(response))
        if self._static_secrets is not None:
            self._static_secrets.invalidate_after_denial(request, response)
        if is_stale(response):
            return response
        # An upstream proxy may report a hit, but the request missed this proxy's cache.
        return set_headers(response, {"X-Cache": "MISS"}) if response.get_header("X-Cache") else response

    def _invalidate(self, request: ProxyRequest, outcome: Outcome) -> None:
        may_have_written = outcome is not Outcome.RETRYABLE and not request.is_read
        if (revocation := find_revocation(request)) is not None:
            if revocation.kind != "all":
                self.evict(revocation)
                if self._static_secrets is not None and revocation.kind == "token" and outcome is not Outcome.SUCCESS:
                    self._static_secrets.schedule_token_refetches(revocation.value)
            elif self._leases is not None and may_have_written:  # an offboarding; static secrets are refetched
                self._leases.evict(revocation)
        if self._static_secrets is not None and may_have_written:
            self._static_secrets.invalidate_after_write(request, is_acknowledged=outcome is Outcome.SUCCESS)
