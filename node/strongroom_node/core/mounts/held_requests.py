"""How the requests of a mount are handled while the cluster is on hold: rejected, allowed as a trial, or recorded.

A catch-up replaces the cluster's state with the conversion of a newer snapshot, and so discards what clients wrote
here. Each write is therefore recorded before it is acknowledged, and the catch-up needs consent to discard it.
"""

from functools import partial
from typing import Any

from strongroom_cluster.write_tracker import CURRENT_WRITES
from strongroom_node.core.hold import TakeoverHold, is_rejected_on_hold, permit_own_credentials
from strongroom_node.core.mounts.router import Route
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.sdk.path import Handler, Path
from strongroom_node.sdk.request import LISTS, Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.treatment import NamespaceFrom, OnSecondary
from strongroom_node.tokens.store import TokenStore

_READS = frozenset({Operation.READ, Operation.HEAD, *LISTS})


class HeldRequests:
    """Applies the hold to the requests of one namespace."""

    def __init__(self, hold: TakeoverHold, leases: LeaseStore) -> None:
        self._hold = hold
        self._leases = leases

    def guard_handler(self, request: Request, route: Route, declaration: Path, handler: Handler) -> Handler:
        """Return the handler to run in place of `handler`. Raises ClusterOnHold if the hold rejects the request."""
        if not self._hold.is_mount_on_hold(route.mount):
            return handler
        if declaration.issues_own_credentials:
            return partial(_issue_own_credentials, handler)
        if self._hold.is_on_trial(route.mount) and (request.operation in _READS or declaration.unauthenticated):
            return handler
        if is_rejected_on_hold(route.type, declaration, request.operation):
            raise self._hold.create_error()
        if not self._hold.catch_up.is_possible() or self._is_exempt(request, route, declaration):
            return handler
        return partial(self._run_and_record_write, handler, route, declaration)

    def require_allowed(self, request: Request, route: Route | None) -> None:
        """Raise ClusterOnHold if the hold will reject the request when its engine is called."""
        declaration = request.declaration
        if route is None or declaration is None or (handler := declaration.handlers.get(request.operation)) is None:
            return
        if route.needs_hold_check or declaration.allowed_during_takeover_hold is False:
            self.guard_handler(request, route, declaration, handler)

    def _is_exempt(self, request: Request, route: Route, declaration: Path) -> bool:
        """Return whether a request changes only what a catch-up preserves, or only a credential issued on hold."""
        if OnSecondary.LOCAL in declaration.on_secondary or request.path.startswith("sys/takeover/"):
            return True  # the site's own records are preserved
        if _is_login_step(route, declaration):
            return route.type.has_disposable_login_writes
        if declaration.namespace_from in {NamespaceFrom.LEASE, NamespaceFrom.LEASE_IN_URL}:
            lease_ids = [name for name in (request.fields.get("url_lease_id"), request.data.get("lease_id")) if name]
            leases = [self._leases.get_stored(str(lease_id)) for lease_id in lease_ids]
            return bool(leases) and all(lease is not None and self._hold.is_own_lease(lease) for lease in leases)
        is_own_token = request.auth is not None and not request.auth.is_carried
        # With `token`, an unwrap consumes another token than the caller's, which may be a carried one.
        return is_own_token and declaration.namespace_from is NamespaceFrom.CALLER and not request.data.get("token")

    async def _run_and_record_write(
        self, handler: Handler, route: Route, declaration: Path, engine: Any, request: Request
    ) -> Response | None:
        if request.operation not in _READS and not _is_login_step(route, declaration):  # most logins write nothing
            self._hold.catch_up.require_not_running()
        count_before = _count_writes()
        response = await handler(engine, request)
        has_written = request.written or _count_writes() != count_before
        issues_or_renews_token = (
            response is not None and response.auth is not None and (route.mount.is_auth or declaration.unauthenticated)
        )
        if has_written and not issues_or_renews_token:
            # Only the first segment of a pattern is used, because a path may contain a token or a lease ID.
            area = declaration.pattern.partition("/")[0] + "/" if route.mount.path == "sys/" else ""
            await self._hold.catch_up.record_write(request.resolved_namespace.path + route.mount.path + area)
        return response


async def consume_token_use(hold: TakeoverHold, tokens: TokenStore, entry: TokenEntry) -> TokenEntry:
    """Consume one use of a token, and record that as a write if a catch-up would restore the use."""
    ledger = hold.catch_up
    if not (entry.is_carried and ledger.is_possible()):
        return await tokens.consume_use(entry)
    ledger.require_not_running()
    entry = await tokens.consume_use(entry)
    await ledger.record_write(f"{tokens.namespace.path}auth/token/")
    return entry


def _is_login_step(route: Route, declaration: Path) -> bool:
    return route.mount.is_auth and declaration.unauthenticated


async def _issue_own_credentials(handler: Handler, engine: Any, request: Request) -> Response | None:
    with permit_own_credentials():
        return await handler(engine, request)


def _count_writes() -> tuple[int, int]:
    """Return a value that changes with each write of the current request."""
    writes = CURRENT_WRITES.get()
    return (0, 0) if writes is None else (writes.index, writes.pending_count)
