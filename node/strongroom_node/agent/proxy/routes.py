"""Routing for one listener: `/agent/v1/*` and `/proxy/v1/*` are handled here, and the rest goes to the API proxy."""

import re
from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import Final
from urllib.parse import parse_qs

import structlog

from strongroom_client.response import Response
from strongroom_client.transports.async_transport import ResponseStream
from strongroom_node.agent.config.schema import AgentListener
from strongroom_node.agent.proxy.api_proxy import APIProxy
from strongroom_node.agent.proxy.eviction import parse_cache_clear
from strongroom_node.agent.proxy.messages import ProxyRequest, build_error_response, build_response
from strongroom_node.agent.runtime import Runtime
from strongroom_node.telemetry.exposition import render_json_summary

_LOCAL_ROUTE: Final = re.compile(r"/(?:agent|proxy)/v1/(cache-clear|metrics|quit)")
_METHODS: Final = {"cache-clear": ("POST", "PUT"), "metrics": ("GET",), "quit": ("POST",)}

_log: Final = structlog.get_logger("agent.proxy")


class Router:
    """The handler of one listener. `stop` stops the agent."""

    def __init__(self, runtime: Runtime, listener: AgentListener, proxy: APIProxy, stop: Callable[[], None]) -> None:
        self._runtime, self._listener, self._proxy, self._stop = runtime, listener, proxy, stop

    async def handle(self, request: ProxyRequest, cleanup: AsyncExitStack) -> Response | ResponseStream:
        """Return the response to a request.

        As in OpenBao, `require_request_header` covers every route, except on a listener that serves only metrics.
        """
        config = self._listener.config
        is_metrics_only = config.role == "metrics_only"
        if config.require_request_header and not is_metrics_only and request.get_header("X-Vault-Request") != "true":
            return build_error_response(412, "missing 'X-Vault-Request' header")
        route = match[1] if (match := _LOCAL_ROUTE.fullmatch(request.path)) else ""
        is_disabled = route == "quit" and not self._listener.enable_quit
        if is_disabled or (is_metrics_only and route != "metrics"):
            return build_error_response(404)
        if not route:
            return await self._proxy.handle(request, cleanup)
        return self._handle_locally(route, request, cleanup)

    def _handle_locally(self, route: str, request: ProxyRequest, cleanup: AsyncExitStack) -> Response:
        if request.method not in _METHODS[route]:
            return build_error_response(405)
        if route == "metrics":
            return self._render_metrics(request)
        if route == "cache-clear":
            return self._clear_cache(request)
        _log.info("stopping after a quit request")
        cleanup.callback(self._stop)
        return build_response(200)

    def _render_metrics(self, request: ProxyRequest) -> Response:
        accept = request.get_header("Accept")
        wants_prometheus = "prometheus/telemetry" in accept or "application/openmetrics-text" in accept
        default = "prometheus" if wants_prometheus else "json"
        families = self._runtime.metrics.collect()
        match parse_qs(request.query).get("format", [default])[0]:
            case "prometheus":
                from strongroom_node.telemetry import prometheus  # noqa: PLC0415 -- loads prometheus-client

                content_type, body = prometheus.CONTENT_TYPE, prometheus.render_prometheus(families)
            case "json":
                content_type, body = "application/json", render_json_summary(families, self._runtime.clock.time())
            case _:
                return build_error_response(400, 'unknown metrics format; use "prometheus" or "json"')
        return build_response(200, [("Content-Type", content_type)], body)

    def _clear_cache(self, request: ProxyRequest) -> Response:
        try:
            eviction = parse_cache_clear(request.parse_body())
        except ValueError as error:
            return build_error_response(400, f"failed to parse clear input: {error}")
        self._proxy.evict(eviction)
        _log.info("cache cleared", type=eviction.kind)
        return build_response(200)
