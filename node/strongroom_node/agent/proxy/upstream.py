"""Sends a client's request to the server, with the retries and consistency headers of `api_proxy`."""

import base64
from contextlib import AbstractAsyncContextManager, suppress
from typing import Final

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_client.errors import ConnectionFailed
from strongroom_client.response import Response
from strongroom_client.retry_delays import compute_overload_delay
from strongroom_client.session import STALE_RETRIES_MAX, STALE_RETRY_SECONDS, Session
from strongroom_client.transports.async_transport import HeaderPairs, ResponseStream
from strongroom_node.agent.config.schema import APIProxyConfig
from strongroom_node.agent.proxy.messages import INCONSISTENT_HEADER, INDEX_HEADER, ProxyRequest

RETRIES_MAX: Final = 4
"""The cap on `num_retries`. Four seconds of backoff cover a server restart; more would exceed clients' timeouts."""

OVERLOAD_WAIT_SECONDS_MAX: Final = 10.0
"""The total time that a request waits for Retry-After: a third of hvac's timeout. Then the client gets the 503."""


class Upstream:
    """Forwards requests to the server. `retries_max` is the configured `num_retries`."""

    def __init__(self, session: Session, config: APIProxyConfig, retries_max: int) -> None:
        self._session, self._config = session, config
        self._retries_max = min(retries_max, RETRIES_MAX)
        self._index_header = ""
        """The index of the latest write, for `enforce_consistency`."""

    async def send(self, request: ProxyRequest) -> Response:
        """Return the server's response, whatever its status. A write that may have had an effect is not repeated.

        Raises ConnectionFailed or ContentInvalid.
        """
        failures = stale_retries = 0
        retries_max = self._retries_max if request.may_retry else 0
        clock = self._session.clock
        deadline = clock.monotonic() + OVERLOAD_WAIT_SECONDS_MAX
        while True:
            try:
                headers = self._build_headers(request)
                response = await self._session.forward(request.method, request.target, headers, request.body)
            except ConnectionFailed as error:
                failures += 1
                if failures > retries_max or not error.is_retryable or (error.was_sent and not request.is_read):
                    raise
                await clock.sleep(REQUEST_BACKOFF.compute_delay(failures, clock.random()))
                continue
            delay = compute_overload_delay(failures + 1, response, clock.random(), deadline - clock.monotonic())
            if delay is not None and failures < retries_max:
                failures += 1
                await clock.sleep(delay)
                continue
            if (
                response.status != 412
                or self._config.when_inconsistent != "retry"
                or stale_retries >= STALE_RETRIES_MAX
            ):
                self._record_index(response.get_header(INDEX_HEADER))
                return response
            stale_retries += 1
            await clock.sleep(STALE_RETRY_SECONDS)

    def open_stream(self, request: ProxyRequest) -> AbstractAsyncContextManager[ResponseStream]:
        """Send a request once, and yield the response as soon as its head has arrived."""
        return self._session.forward_stream(request.method, request.target, self._build_headers(request), request.body)

    def _build_headers(self, request: ProxyRequest) -> HeaderPairs:
        # A compressed response could be neither cached nor searched for the auto-auth token.
        request = request.with_header("Accept-Encoding", "")
        if self._config.when_inconsistent == "forward":
            request = request.with_header(INCONSISTENT_HEADER, "forward-active-node")
        if self._index_header and not request.get_header(INDEX_HEADER):
            request = request.with_header(INDEX_HEADER, self._index_header)
        return request.headers

    def _record_index(self, header: str) -> None:
        if header and self._config.enforce_consistency == "always":
            cluster, index = _parse_index(header)
            latest_cluster, latest_index = _parse_index(self._index_header)
            if cluster and (cluster != latest_cluster or index > latest_index):
                self._index_header = header


def _parse_index(header: str) -> tuple[bytes, int]:
    """Return the cluster ID and the index in `X-Vault-Index`, which is base64 of `v1:<cluster>:<index>:...`."""
    with suppress(ValueError):
        _, cluster, index, *_ = base64.b64decode(header).split(b":")
        return cluster, int(index)
    return b"", 0
