"""The stages between a listener and a pipeline. They are the same in the core process and in its workers.

dispatcher -> forwarder -> seal, clock and site checks -> inline authentication -> namespace router -> a pipeline
"""

from collections.abc import Awaitable, Callable
from typing import Any

from strongroom_cluster.port import OrderedLog
from strongroom_node.core.dispatcher import RequestDispatcher
from strongroom_node.ha.clock.monitor import ClockMonitor
from strongroom_node.ha.forwarder import ForwarderHooks, RequestForwarder
from strongroom_node.namespaces.inline_login import PATH_HEADER
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.runtime.inline_auth import InlineAuthenticator
from strongroom_node.sdk.errors import Sealed
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sites.gate import SiteGate


def build_request_dispatcher(
    namespaces: NamespaceTree,
    site_gate: SiteGate,
    log: OrderedLog,
    *,
    create_forwarder: Callable[[ForwarderHooks], RequestForwarder | None],
    list_other_process_requests: Callable[[], dict[str, Any]] = dict,
    clock_monitor: ClockMonitor | None = None,
) -> RequestDispatcher:
    """Connect the stages that a request passes through, and return the first stage, the dispatcher.

    The forwarder runs a request on this node or forwards it to the active node. `create_forwarder` returns None for a
    standalone node. `site_gate` restricts the requests that a replication secondary serves.
    `list_other_process_requests` returns the in-flight requests of the node's other processes. A worker has no
    `clock_monitor`, because it starts after the first comparison of the clocks.
    """
    barrier, namespace_router = namespaces.node.barrier, namespaces.router
    inline = InlineAuthenticator(namespaces)  # handles requests that name a login path in `PATH_HEADER`

    def run(request: Request) -> Awaitable[Response | None]:  # not a coroutine, which saves a stack frame
        if barrier.is_sealed:
            raise Sealed
        if clock_monitor is not None and not clock_monitor.is_checked:
            return run_after_clock_check(request, clock_monitor)
        if site_gate.is_restricted:
            return run_restricted(request)
        return inline.handle(request) if PATH_HEADER in request.headers else namespace_router.handle(request)

    async def run_after_clock_check(request: Request, monitor: ClockMonitor) -> Response | None:
        await monitor.require_checked()
        return await run(request)

    async def run_restricted(request: Request) -> Response | None:
        request.operation_token = await site_gate.admit(request)
        try:
            return await (inline if PATH_HEADER in request.headers else namespace_router).handle(request)
        finally:
            request.operation_token = None  # the forwarder may retry the request after the site's role has changed

    hooks = ForwarderHooks(
        run=run,
        select_node=namespace_router.select_node,
        is_replayable=inline.is_replayable,
        cluster_id=namespaces.node.settings.cluster_id,
        wait_for_other_cluster_index=site_gate.wait_for_other_cluster_index,
        uses_database=namespaces.root.components.config.storage_type in {"mysql", "postgresql"},
    )
    return RequestDispatcher(
        namespaces.root.components,
        log,
        run,
        create_forwarder(hooks),
        site_gate.translate_fencing_error,
        list_other_process_requests,
    )
