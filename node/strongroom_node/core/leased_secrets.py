"""Calls engines outside of requests, to revoke and renew secrets and to run due tasks."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from dataclasses import replace
from typing import Final, NamedTuple

import structlog

from strongroom_node.core.hold import TakeoverHold, permit_own_credentials
from strongroom_node.core.mounts.router import Route, Router
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.engines import registry as engine_registry
from strongroom_node.lease_index.lease import Lease
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest, Internal, RequestError, SystemUnreachable
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import LeaseTerms, Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

_WARNINGS: Final[ContextVar[list[str] | None]] = ContextVar("revocation warnings", default=None)

_log = structlog.get_logger("expiration")


@contextmanager
def collect_revocation_warnings() -> Iterator[list[str]]:
    """Yield a list that receives the warnings of the engines that revoke secrets for the current task."""
    warnings: list[str] = []
    token = _WARNINGS.set(warnings)
    try:
        yield warnings
    finally:
        _WARNINGS.reset(token)


class _SecretHandler(NamedTuple):
    """The route and the secret type that handle a lease."""

    route: Route
    secret_type: SecretType


class LeasedSecrets:
    """Dispatches to the engine of a lease or a task, even if its mount has moved."""

    def __init__(self, mounts: MountTable, router: Router, hold: TakeoverHold, now: Callable[[], float]) -> None:
        self._mounts = mounts
        self._router = router
        self._hold = hold
        self._now = now

    def is_on_hold(self) -> bool:
        """Return whether the cluster is on hold.

        After a takeover (the conversion of a Vault backup), the cluster must not modify external systems until an
        operator activates it.
        """
        return self._hold.is_on_hold()

    def is_mount_on_hold(self, accessor: str) -> bool:
        """Return whether the hold applies to a mount. It applies to one that no longer exists, too."""
        if not self._hold.is_on_hold():
            return False
        mount = self._mounts.get_by_accessor(accessor)
        return mount is None or self._hold.is_mount_on_hold(mount)

    def is_blocked_by_hold(self, lease: Lease) -> bool:
        """Return whether the hold forbids revoking and renewing a lease, because the old cluster has it too."""
        mount = self._mounts.get_by_accessor(lease.mount_accessor) if self._hold.is_on_hold() else None
        if mount is None or lease.is_token or self._hold.is_own_lease(lease):
            return False
        return self._hold.is_mount_on_hold(mount) and self.has_external_secrets(mount)

    def has_external_secrets(self, mount: Mount) -> bool:
        """Return whether revoking a mount's leases may change an external system."""
        try:
            return self._router.get_route(mount).type.has_external_secrets
        except RequestError:
            return True  # its plugin is not installed, and failed attempts would make the lease irrevocable

    async def revoke(self, lease: Lease) -> None:
        """Revoke a leased secret through its engine. Raises if that fails."""
        handler = self._find_handler(lease)
        if handler is not None and handler.secret_type.revoke is not None:
            with self._permit_if_own(lease):
                response = await handler.secret_type.revoke(
                    handler.route.engine, self._build_revocation(handler.route, lease)
                )
            if response is not None and (warnings := _WARNINGS.get()) is not None:
                warnings += response.warnings

    async def revoke_together(self, leases: Sequence[Lease]) -> bool:
        """Revoke leases of one mount and secret type as a batch. Return False if the engine has no batch revocation."""
        handler = self._find_handler(leases[0])
        if handler is None or handler.secret_type.revoke is None:
            return True
        route, secret_type = handler
        if secret_type.revoke_together is None:
            return False
        with self._permit_if_own(*leases):
            await secret_type.revoke_together(route.engine, [self._build_revocation(route, lease) for lease in leases])
        return True

    def delete_records(self, tx: Transaction, leases: Sequence[Lease]) -> None:
        """Delete the records that the engine stores for these leases, if any.

        All leases must have the same mount and secret type.
        """
        handler = self._find_handler(leases[0])
        if handler is None:
            for lease in leases:
                _log.warning("lease deleted without revocation, its mount does not exist", lease_id=lease.id)
        elif (delete_engine_records := handler.secret_type.drop) is not None:
            engine_tx = tx.for_view(handler.route.engine.view)
            for lease in leases:
                delete_engine_records(engine_tx, lease.internal)

    async def renew(self, lease: Lease, increment: float) -> Response:
        """Renew a lease through its engine. Raises BadRequest if it is not renewable, or ClusterOnHold."""
        handler = self._find_handler(lease)
        if handler is None or handler.secret_type.renew is None:
            raise BadRequest("lease is not renewable")
        if self.is_blocked_by_hold(lease):
            raise self._hold.create_error()
        route = handler.route
        request = _build_request(Operation.RENEW, route, lease)
        request.increment = increment
        with self._permit_if_own(lease):
            response = await handler.secret_type.renew(route.engine, request) or Response()
        if response.secret is not None and (route.mount.is_external or route.mount.type not in engine_registry.BUILTIN):
            # A plugin may omit the limit at a renewal, which must not lift it.
            response.secret = replace(response.secret, max_ttl=response.secret.max_ttl or lease.max_ttl)
        return response

    async def extend_expiry(self, lease: Lease, expire_time: float) -> None:
        """Have the engine set a lease's new expiry in the external system."""
        handler = self._find_handler(lease)
        if handler is not None and handler.secret_type.extend_expiry is not None:
            with self._permit_if_own(lease):
                await handler.secret_type.extend_expiry(
                    handler.route.engine, _build_request(Operation.RENEW, handler.route, lease), expire_time
                )

    async def run_task(self, accessor: str, kind: str, name: str) -> float | None:
        """Run an engine's task and return its next due time, or None. Raises SystemUnreachable for a tainted mount."""
        mount = self._mounts.get_by_accessor(accessor)
        if mount is None and not self._mounts.trash.contains(accessor):
            return None
        if mount is None or mount.tainted:  # keep the task: the mount may be restored
            raise SystemUnreachable("the mount is being disabled or moved")  # causes an early retry
        route = self._router.get_route(mount)
        task = next((task for task in route.type.tasks if task.name == kind), None)
        if task is None:
            raise Internal(f'the engine at "{mount.path}" has no handler for tasks of type "{kind}"')
        return await task.run(route.engine, name)

    def describe_account(self, lease: Lease) -> str:
        """Return the name of a lease's external account if its engine declares one, or an empty string."""
        with suppress(RequestError):
            if (handler := self._find_handler(lease)) is not None:
                name = lease.internal.get(handler.secret_type.account_field) or ""
                return ", ".join(map(str, name)) if isinstance(name, list | tuple) else str(name)
        return ""

    def _build_revocation(self, route: Route, lease: Lease) -> Request:
        return _build_request(Operation.REVOKE, route, lease, is_revoked_early=lease.is_revoked_early(self._now()))

    def _permit_if_own(self, *leases: Lease) -> AbstractContextManager[None]:
        return permit_own_credentials() if all(map(self._hold.is_own_lease, leases)) else nullcontext()

    def _find_handler(self, lease: Lease) -> _SecretHandler | None:
        """Return the route and secret type of a lease, or None if its mount no longer exists."""
        mount = self._mounts.get_by_accessor(lease.mount_accessor)
        if mount is None:
            return None
        route = self._router.get_route(mount)
        secret_type = route.get_secret_type(lease.kind)
        if secret_type is None:
            # The secret may still be valid, so it must not be reported as revoked.
            raise Internal(f'the engine at "{mount.path}" has no handler for secrets of type "{lease.kind}"')
        return _SecretHandler(route, secret_type)


def _build_request(operation: Operation, route: Route, lease: Lease, *, is_revoked_early: bool = False) -> Request:
    return Request(
        operation=operation,
        path=lease.path,
        mount=route.mount,
        relative=lease.path.removeprefix(lease.mount),
        secret_data=dict(lease.internal),
        lease=LeaseTerms(lease.id, lease.issue_time, lease.ttl, lease.max_ttl, lease.renewable, is_revoked_early),
    )
