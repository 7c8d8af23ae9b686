"""`sys/leases/`: look up, list, renew and revoke leases. Includes the legacy paths directly below `sys/`.

After a migration from Vault (a takeover), the cluster is on hold: it does not change external systems until an operator
activates it. Until then, a revocation that would change one is queued, and `revoke-force` is rejected.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.leased_secrets import collect_revocation_warnings
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.lease_index.lease import Lease
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold, PolicyDenied
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Duration, Field, Text
from strongroom_node.sdk.path import Exposure, Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response, listing
from strongroom_node.sdk.treatment import NamespaceFrom
from strongroom_node.tokens.engine import TIDY_RUNNING, TIDY_STARTED
from strongroom_node.tokens.responses import format_timestamp
from strongroom_node.tokens.ttl import compute_remaining_ttl
from strongroom_storage.errors import InputRefused

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

IRREVOCABLE_LIST_LIMIT_DEFAULT: Final = 10_000
"""Default limit for a listing of irrevocable leases."""

_REPORTED_WARNINGS_MAX: Final = 5
"""Warnings that a response repeats. They are in a header, which some proxies limit to 4 KiB."""

TRUNCATED_WARNING: Final = (
    "Command halted because many irrevocable leases were found. To emit the entire list, re-run the command with "
    "force set true."
)


async def lookup_lease(engine: SystemEngine, request: Request) -> Response:
    """Return a lease's timestamps and TTL."""
    lease_id = _parse_lease_id(request)
    lease = engine.components.leases.get(lease_id)
    if lease is None:
        raise BadRequest("invalid lease")
    data: dict[str, Any] = {
        "id": lease_id,
        "path": lease.path,
        "issue_time": format_timestamp(lease.issue_time),
        "expire_time": format_timestamp(lease.expire_time),
        "last_renewal": format_timestamp(lease.last_renewal),
        "renewable": lease.renewable,
        "ttl": compute_remaining_ttl(lease.expire_time, engine.components.leases.now()),
    }
    return Response(data=data)


async def list_leases(engine: SystemEngine, request: Request) -> Response | None:
    """List the lease IDs and prefixes one level below a prefix."""
    prefix = request.get("prefix", "")
    if prefix and "prefix" in request.data:
        _require_list_permission(engine, request, f"sys/leases/lookup/{prefix.strip('/')}/")
    return listing(engine.components.leases.list_page(prefix, *request.page))


def _require_list_permission(engine: SystemEngine, request: Request, path: str) -> None:
    """Raise PolicyDenied unless the caller has the list and sudo capabilities on `path`.

    A prefix in the query string needs this check, because the ACL has so far been checked only for the URL's path.
    """
    if not engine.components.authorizers.get(request).decide(Operation.LIST, path, request.data).allowed:
        raise PolicyDenied


async def renew_lease(engine: SystemEngine, request: Request) -> Response | None:
    """Renew a secret's lease."""
    increment = max(0.0, request.get("increment", 0.0))
    with engine.components.metrics.measure_duration("expire.renew"):
        return await engine.components.leases.renew(
            _parse_lease_id(request),
            increment,
            engine.components.secrets.renew,
            engine.components.router.get_mount_ttl_limits,
            engine.components.secrets.extend_expiry,
        )


async def revoke_lease(engine: SystemEngine, request: Request) -> Response | None:
    """Revoke a lease, synchronously or in the background."""
    lease_id = _parse_lease_id(request)
    _reject_prefix(engine.components.leases, lease_id)
    if request.get("sync", True):
        with suppress(ClusterOnHold):
            return await _report_warnings(engine.components.leases.revoke(lease_id))
    await engine.components.leases.schedule_revocation(lease_id)
    return _build_queued_response(engine)


def _reject_prefix(leases: LeaseStore, lease_id: str) -> None:
    """Raise BadRequest for a prefix of leases, which would otherwise count as a lease that is already revoked."""
    with suppress(InputRefused):  # the ID is not a valid storage key
        if leases.get_stored(lease_id) is None and leases.list_page(lease_id, limit=1):
            raise BadRequest(
                "nothing was revoked: this is a prefix of leases; use -prefix, or sys/leases/revoke-prefix"
            )


async def revoke_prefix(engine: SystemEngine, request: Request) -> Response | None:
    """Revoke every lease below a prefix."""
    prefix = _parse_prefix(request)
    if request.get("sync", True):
        with suppress(ClusterOnHold):
            return await _report_warnings(engine.components.leases.revoke_prefix(prefix))
    await engine.components.leases.revoke_prefix(prefix, sync=False)
    return _build_queued_response(engine)


async def _report_warnings(revocation: Awaitable[None]) -> Response | None:
    """Wait for a revocation, and return its engines' warnings in a 204, which Vault's clients expect."""
    with collect_revocation_warnings() as warnings:
        await revocation
    if len(warnings) > _REPORTED_WARNINGS_MAX:
        warnings[_REPORTED_WARNINGS_MAX:] = [f"{len(warnings) - _REPORTED_WARNINGS_MAX} more are in the server's log"]
    return build_warning_response("; ".join(warnings)) if warnings else None


def _build_queued_response(engine: SystemEngine) -> Response:
    warning = "this cluster is on hold: secrets in external systems are revoked after `operator activate`"
    return Response(warnings=[warning] if engine.components.takeover_hold.is_on_hold() else [], status=202)


async def revoke_force(engine: SystemEngine, request: Request) -> None:
    """Revoke every lease below a prefix, and delete it even if its engine fails."""
    await engine.components.leases.revoke_prefix(_parse_prefix(request), force=True)


async def tidy_leases(engine: SystemEngine, request: Request) -> Response:  # noqa: ARG001  -- handler signature
    """Start a background tidy of leases."""
    return Response(
        warnings=[TIDY_STARTED if engine.components.expiration.start_tidy("leases") else TIDY_RUNNING], status=202
    )


async def count_irrevocable(engine: SystemEngine, request: Request) -> Response | None:
    """Count the irrevocable leases by mount."""
    if request.get("type", "").lower() != "irrevocable":
        return None
    counts: Counter[str] = Counter()
    async for leases in _iter_lease_stores(engine, request):
        counts.update(leases.count_irrevocable())
    return Response(data={"lease_count": sum(counts.values()), "counts": dict(counts)})


async def list_irrevocable(engine: SystemEngine, request: Request) -> Response | None:
    """List the irrevocable leases with their revocation errors."""
    if request.get("type", "").lower() != "irrevocable":
        return None
    limit = _parse_limit(request)
    irrevocable: list[Lease] = []
    total = 0
    async for store in _iter_lease_stores(engine, request):
        if limit is None or len(irrevocable) <= limit:
            irrevocable += store.list_irrevocable(-1 if limit is None else limit + 1 - len(irrevocable))
        total += sum(store.count_irrevocable().values())
    page = irrevocable if limit is None else irrevocable[:limit]
    leases = [{"lease_id": lease.id, "mount_id": lease.mount_accessor, "error": lease.error} for lease in page]
    warnings = [TRUNCATED_WARNING] if len(page) < len(irrevocable) else []
    return Response(data={"lease_count": total, "leases": leases}, warnings=warnings)


async def _iter_lease_stores(engine: SystemEngine, request: Request) -> AsyncIterator[LeaseStore]:
    """Yield the namespace's lease store and, if requested, that of each descendant with irrevocable leases."""
    yield engine.components.leases
    descendants = engine.descendants
    if request.get("include_child_namespaces", False):
        async for record in descendants.iter_descendants():
            if not record.tainted and descendants.create_view(record, "lease/irrevocable/").walk(limit=1):
                with descendants.keep_open(record.id) as components:
                    yield components.leases


def _parse_limit(request: Request) -> int | None:
    """Parse the `limit` parameter. Return None for no limit."""
    text = request.get("limit", "")
    if not text:
        return IRREVOCABLE_LIST_LIMIT_DEFAULT
    if text == "none":
        return None
    if not text.isdecimal() or len(text) > 9 or int(text) == 0:
        raise BadRequest("invalid 'limit' value")
    return int(text)


def _parse_lease_id(request: Request) -> str:
    """Return the lease ID. One in the URL takes precedence, because that is the path the ACL authorized."""
    lease_id: str = request.get("url_lease_id", "") or request.get("lease_id", "")
    if not lease_id:
        raise BadRequest("lease_id must be specified")
    return lease_id


def _parse_prefix(request: Request) -> str:
    prefix: str = request.get("prefix", "")
    if not prefix.strip("/"):
        # An empty prefix would revoke every lease in the cluster, including that of the caller's token.
        raise BadRequest("prefix must be specified")
    return prefix


_LEASE: Final[dict[str, Field]] = {
    "lease_id": Text("The lease ID."),
    "url_lease_id": Text("The lease ID, in the URL.", alias_of=("lease_id",)),
}
_SYNC: Final[dict[str, Field]] = {"sync": Bool("Whether to wait until the revocation is complete.", default=True)}
_RENEW: Final[dict[str, Field]] = {**_LEASE, "increment": Duration("Requested TTL in seconds, counted from now.")}
_REVOKE: Final[dict[str, Field]] = {**_LEASE, **_SYNC}
_PREFIX: Final[dict[str, Field]] = {"prefix": Text("Prefix of the lease IDs."), **_SYNC}
_LIST: Final[dict[str, Field]] = {
    "prefix": Text("Prefix of the lease IDs."),
    **PAGE_FIELDS,
}
_IRREVOCABLE_FIELDS: Final[dict[str, Field]] = {
    "type": Text("irrevocable", query=True),
    "include_child_namespaces": Bool("Include child namespaces.", query=True),
    "limit": Text("Maximum number of leases to list, or `none` for no limit.", query=True),
}

PATHS: Final = allow_in_namespaces(
    Path("leases", fields=_IRREVOCABLE_FIELDS, read=list_irrevocable, sudo=True, help="List irrevocable leases."),
    Path("leases/count", fields=_IRREVOCABLE_FIELDS, read=count_irrevocable, help="Count irrevocable leases."),
    Path(
        "leases/lookup",
        fields=_LEASE,
        update=lookup_lease,
        where=Where.ANY_NODE,
        namespace_from=NamespaceFrom.LEASE,
        write_exposure=Exposure.NOTHING,
        help="Look up a lease.",
    ),
    Path("leases/lookup", fields=_LIST, list=list_leases, sudo=True, help="List leases."),
    Path("leases/lookup/{prefix+}", fields=_LIST, list=list_leases, sudo=True, help="List leases below a prefix."),
    Path(
        "leases/renew",
        fields=_RENEW,
        update=renew_lease,
        namespace_from=NamespaceFrom.LEASE,
        write_exposure=Exposure.NOTHING,
        help="Renew a lease.",
    ),
    Path(
        "leases/renew/{url_lease_id+}",
        fields=_RENEW,
        update=renew_lease,
        usage_omits_path_params=True,
        namespace_from=NamespaceFrom.LEASE_IN_URL,
        help="Renew a lease.",
    ),
    Path(
        "leases/revoke",
        fields=_REVOKE,
        update=revoke_lease,
        namespace_from=NamespaceFrom.LEASE,
        frees_storage=True,
        write_exposure=Exposure.NOTHING,
        help="Revoke a lease.",
    ),
    Path(
        "leases/revoke/{url_lease_id+}",
        fields=_REVOKE,
        update=revoke_lease,
        usage_omits_path_params=True,
        namespace_from=NamespaceFrom.LEASE_IN_URL,
        frees_storage=True,
        help="Revoke a lease.",
    ),
    Path(
        "leases/revoke-prefix/{prefix+}",
        fields=_PREFIX,
        update=revoke_prefix,
        sudo=True,
        frees_storage=True,
        help="Revoke by prefix.",
    ),
    Path(
        "leases/revoke-force/{prefix+}",
        fields=_PREFIX,
        update=revoke_force,
        sudo=True,
        frees_storage=True,
        help="Revoke by prefix, and ignore errors of the engines.",
    ),
    Path("leases/tidy", update=tidy_leases, help="Tidy the leases in the background."),
    Path("renew", fields=_RENEW, update=renew_lease, namespace_from=NamespaceFrom.LEASE, help="Renew a lease."),
    Path(
        "renew/{url_lease_id+}",
        fields=_RENEW,
        update=renew_lease,
        usage_omits_path_params=True,
        namespace_from=NamespaceFrom.LEASE_IN_URL,
        help="Renew a lease.",
    ),
    Path(
        "revoke",
        fields=_REVOKE,
        update=revoke_lease,
        namespace_from=NamespaceFrom.LEASE,
        frees_storage=True,
        help="Revoke a lease.",
    ),
    Path(
        "revoke/{url_lease_id+}",
        fields=_REVOKE,
        update=revoke_lease,
        usage_omits_path_params=True,
        namespace_from=NamespaceFrom.LEASE_IN_URL,
        frees_storage=True,
        help="Revoke a lease.",
    ),
    Path(
        "revoke-prefix/{prefix+}",
        fields=_PREFIX,
        update=revoke_prefix,
        sudo=True,
        frees_storage=True,
        help="Revoke by prefix.",
    ),
    Path(
        "revoke-force/{prefix+}",
        fields=_PREFIX,
        update=revoke_force,
        sudo=True,
        frees_storage=True,
        help="Revoke by prefix, and ignore errors of the engines.",
    ),
)
