"""The pipeline of a tenant (a namespace other than root), which also checks locks, root-only paths and rate limits."""

import math
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, Protocol, cast

from strongroom_node.core.components import Components
from strongroom_node.core.logins import LoginProcessor
from strongroom_node.core.mounts.router import Route, Router
from strongroom_node.core.pipeline import ForeignTokenChecker, Pipeline
from strongroom_node.core.services import NodeServices
from strongroom_node.namespaces.ledger import ByteLimitExceeded
from strongroom_node.namespaces.store import NamespaceLineage, build_locked_error
from strongroom_node.namespaces.tokens import TenantTokenStore
from strongroom_node.quotas.bucket import RateLimit
from strongroom_node.quotas.store import QuotaRoute
from strongroom_node.sdk.errors import RootNamespaceOnly, TooManyRequests
from strongroom_node.sdk.path import Handler
from strongroom_node.sdk.request import WRITES, Request
from strongroom_node.sdk.response import Response

UNLOCK_PATH: Final = "sys/namespaces/api-lock/unlock"

RECLAIM_ATTEMPTS_MAX: Final = 5
"""How often the trash makes room for one write. More than once, because a concurrent write may take that room."""


class RoomMaker(Protocol):
    """The root namespace's `sys/` engine, which reaches the trash of every namespace below a limit."""

    async def make_room(self, request: Request, error: ByteLimitExceeded) -> None:
        """Erase superseded entries of the trash, so that a write fits. Raises TooManyRequests if it would not."""


class TenantAdmission:
    """Admission control for one namespace: its API lock and its rate limits.

    `lineage` describes the namespace and its ancestors. `NamespaceRouter` updates it before each request.
    """

    def __init__(self, node: NodeServices, lineage: NamespaceLineage) -> None:
        self._node = node
        self.lineage = lineage

    def check_quotas(self, request: Request, route: QuotaRoute | None = None) -> None:
        """Count a request against the namespace's rate limits and root's quotas. Raises TooManyRequests.

        The innermost limit is checked first, so that a rejected request does not count against an ancestor's limit.
        A quota by entity comes before those, so that a caller that exceeds it does not use up the namespace's rate.
        The error's `is_recorded` flag decides whether the rejection is written to the audit log.
        """
        if not self.lineage.rate_limited:
            self._node.quotas.check(request, route)
        elif self._node.quotas.is_counted_by_entity(request):
            self._node.quotas.check(request, route)
            self._check_namespace_rates()
        else:
            self._check_namespace_rates()
            self._node.quotas.check(request, route)

    def _check_namespace_rates(self) -> None:
        node = self._node
        for record in self.lineage.rate_limited:
            rate = 0 if record.limits is None else record.limits.rate
            decision = node.buckets.count_request(RateLimit(name=record.id, rate=rate), "namespace", node.now())
            if not decision.allowed:
                raise TooManyRequests(
                    f'namespace quota exceeded: rate of "{record.path}" is {rate} requests per second',
                    {"Retry-After": str(max(1, math.ceil(decision.retry_after_seconds)))},
                    is_recorded=node.quotas.get_config().enable_rate_limit_audit_logging,
                )


class TenantPipeline(Pipeline):
    """The pipeline of a namespace other than root. `root_router` identifies the root-only paths."""

    def __init__(
        self,
        node: NodeServices,
        components: Components,
        logins: LoginProcessor,
        token_checker: ForeignTokenChecker,
        admission: TenantAdmission,
        root_router: Router,
    ) -> None:
        super().__init__(node, components, logins, token_checker)
        self._admission = admission
        self._check_quotas = admission.check_quotas
        self._root_router = root_router

    def _check_namespace_restrictions(self, request: Request, route: Route | None) -> None:
        """Reject all requests while the namespace is locked, and always reject requests for root-only paths.

        Root-only paths manage the node or the cluster. The namespace's `sys/` does not have them, so this check only
        produces a clearer error.
        """
        lineage = self._admission.lineage
        if lineage.locked_path and (request.path != UNLOCK_PATH or lineage.locked_path != lineage.namespace.path):
            raise build_locked_error(lineage)
        if route is not None and route.mount.type == "system":
            root_route = self._root_router.find(route.mount.path)
            matched = None if root_route is None else root_route.match(request.relative, request.operation)
            if matched is not None and not matched[0].in_namespaces:
                raise RootNamespaceOnly

    def _run_handler(self, handler: Handler, route: Route, request: Request) -> Awaitable[Response | None]:
        if route.mount.type == "cubbyhole" and request.operation in WRITES:
            return self._run_write(request, partial(self._write_cubbyhole, handler, route, request))
        return self._run_write(request, partial(super()._run_handler, handler, route, request))

    async def _run_write[T](self, request: Request, write: Callable[[], Awaitable[T]], /) -> T:
        """Run a step, and again if the trash has made room for it.

        Only a request's first write that adds bytes can exceed `max_bytes`, so this equals a client's retry of the 429.
        """
        for _ in range(RECLAIM_ATTEMPTS_MAX):
            try:
                return await write()
            except ByteLimitExceeded as error:
                if request.upload is not None or (system_route := self._root_router.find("sys/")) is None:
                    raise  # the handler has consumed the upload
                await cast("RoomMaker", system_route.engine).make_room(request, error)
        return await write()

    async def _write_cubbyhole(self, handler: Handler, route: Route, request: Request) -> Response | None:
        """Write to a cubbyhole.

        For a guest (a token of an ancestor namespace), first store a shadow token, which represents the guest in this
        namespace. Revoking the shadow token deletes the cubbyhole.
        """
        entry, tokens = request.auth, self._components.tokens
        is_guest = entry is not None and entry.namespace != self._components.namespace.id
        if entry is not None and is_guest and entry.type == "service" and isinstance(tokens, TenantTokenStore):
            await tokens.ensure_shadow(entry.key)
        return await super()._run_handler(handler, route, request)
