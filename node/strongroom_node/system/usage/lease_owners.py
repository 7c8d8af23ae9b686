"""`sys/leases/owners` and `sys/leases/revoke-owner`: leases by application.

A lease's *owner* is the application that holds it, identified by the entity, auth mount and role of its token.

Each request scans the leases up to a deadline, and returns a cursor if more remain. The scan runs in short time slices,
and yields to the event loop between them. It bypasses the record cache, so that it does not evict the tokens that are
in use.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.expiration.key_scan import count_keys
from strongroom_node.expiration.owner_scan import read_owned_lease
from strongroom_node.expiration.owners import UNKNOWN_ID, OwnedLease, Owner, OwnerTotals
from strongroom_node.identity.display_names import find_display_name
from strongroom_node.lease_index.keys import LEASE_ID_PREFIX
from strongroom_node.policy.visibility import get_folder
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, Int, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search_cursor import (
    CURSOR_CHARACTERS_MAX,
    KEY_PURPOSE,
    ScanPosition,
    decrypt_cursor,
    encrypt_cursor,
)
from strongroom_node.system.usage.path_filter import PathFilter
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

SCAN_TIMEOUT_SECONDS: Final = 10.0
"""Time limit of one scan, well below client and load balancer timeouts. It covers a few hundred thousand leases."""

SCAN_BATCH_SIZE: Final = 64
"""Number of leases to list, or of owners to describe, in one batch. A batch takes about a millisecond."""

SCAN_DELAY_FACTOR: Final = 1.0
"""Ratio of a scan's sleep time to its work time. At 1, all scans together use at most half of a CPU core."""

OWNERS_MAX: Final = 2000
"""Owners per response, which take about 20 ms to describe and encode."""

PATHS_MAX: Final = 20
"""Paths per owner in a response; the most frequent ones."""

LEASES_DEFAULT: Final = 200
LEASES_MAX: Final = 5000
"""Leases that one request lists or revokes."""

REVOKE_BATCH_SIZE: Final = 256

_LOOKUP_PREFIX: Final = "sys/leases/lookup/"
_REVOKE_PREFIXES: Final = ("sys/leases/revoke/", "sys/leases/revoke-prefix/", "sys/revoke/", "sys/revoke-prefix/")


class LeaseFilter:
    """Decides which leases a caller's policies exclude from a listing, or from a revocation."""

    def __init__(self, authorizer: Authorizer, *, is_revocation: bool = False) -> None:
        """Set up the filter for one request."""
        self._authorizer = authorizer
        self._paths = PathFilter(authorizer)
        self._prefixes = (_LOOKUP_PREFIX, *_REVOKE_PREFIXES) if is_revocation else (_LOOKUP_PREFIX,)

    def is_denied(self, lease_id: str, path: str) -> bool:
        """Return whether the caller's policies deny the path that issued a lease, or its lookup or revocation.

        A lookup or revocation that requires MFA or a control group ("conditional") also counts as denied.
        """
        if self._authorizer.is_root:
            return False
        suffixes = (lease_id, get_folder(lease_id))
        return self._paths.is_denied(path) or any(
            self._is_denied_or_conditional(prefix + suffix) for prefix in self._prefixes for suffix in suffixes
        )

    def _is_denied_or_conditional(self, path: str) -> bool:
        operation = Operation.LIST if path.endswith("/") else Operation.UPDATE
        return self._authorizer.is_denied(operation, path) or self._authorizer.has_conditions(operation, path)


class _LeaseScan:
    """The scan of one request. It skips and counts the leases that the caller's policies explicitly deny."""

    def __init__(
        self, engine: SystemEngine, request: Request, authorizer: Authorizer, *, is_revocation: bool = False
    ) -> None:
        """Start after the request's cursor. Raises BadRequest."""
        self._hidden_count = self._scanned_count = 0
        self._engine = engine
        self._filter = LeaseFilter(authorizer, is_revocation=is_revocation)
        self._owner_id: str = request.fields.get("owner", "")
        self._key = engine.components.tokens.derive_key(KEY_PURPOSE)
        self._associated_data = msgspec.json.encode([request.token, "leases", self._owner_id])
        cursor = request.get("after", "")
        self._after = decrypt_cursor(self._key, self._associated_data, cursor).name if cursor else ""
        self._is_page_full = False

    async def run(self, visit: Callable[[OwnedLease], bool]) -> dict[str, Any]:
        """Call `visit` for each lease of the request's owner, or of all, until it returns False.

        Return the response fields of the scan. The cursor is encrypted, because it may name a hidden lease.
        """
        components = self._engine.components
        leases, deadline = components.scope.view(LEASE_ID_PREFIX), components.now() + SCAN_TIMEOUT_SECONDS
        is_first_page = not self._after
        while True:
            lease_ids = leases.walk("", self._after, SCAN_BATCH_SIZE)
            await self._engine.scans.run_steps(self._visit_leases(leases, lease_ids, visit), SCAN_DELAY_FACTOR)
            if len(lease_ids) < SCAN_BATCH_SIZE and not self._is_page_full:
                return {"hidden": self._hidden_count, "next": ""}
            if self._is_page_full or components.now() >= deadline:
                cursor = encrypt_cursor(self._key, self._associated_data, ScanPosition(name=self._after))
                page = {"hidden": self._hidden_count, "next": cursor, "scanned": self._scanned_count}
                # Counting needs a pass over all keys, which is too expensive for a short page.
                if is_first_page and (self._scanned_count >= LEASES_MAX or not self._is_page_full):
                    page["total"] = await count_keys(leases, "", SCAN_DELAY_FACTOR)
                return page

    def _visit_leases(
        self, leases: StorageView, lease_ids: list[str], visit: Callable[[OwnedLease], bool]
    ) -> Iterator[None]:
        tokens, mount_paths = self._engine.components.tokens.view, self._engine.components.mounts.all()
        for lease_id in lease_ids:
            yield
            lease = read_owned_lease(leases, tokens, lease_id, mount_paths)
            if lease is not None and (not self._owner_id or lease.owner.id == self._owner_id):
                if self._filter.is_denied(lease.id, lease.path):
                    self._hidden_count += 1
                elif not visit(lease):
                    self._is_page_full = True
                    return
            self._after = lease_id
            self._scanned_count += 1


async def _start_scan(engine: SystemEngine, request: Request, *, is_revocation: bool = False) -> _LeaseScan:
    return _LeaseScan(engine, request, await engine.components.authorizers.load(request), is_revocation=is_revocation)


async def list_owners(engine: SystemEngine, request: Request) -> Response:
    """Count the leases by owner, and list the owners with the most leases first."""
    totals: defaultdict[Owner, OwnerTotals] = defaultdict(OwnerTotals)
    now = engine.components.now()
    # The pipeline truncates a list to the policy's page limit, and the cursor must not skip the rest.
    owners_max = min(OWNERS_MAX, request.page_limit or OWNERS_MAX)

    def count_lease(lease: OwnedLease) -> bool:
        if len(totals) == owners_max and lease.owner not in totals:
            return False
        totals[lease.owner].add(lease, now)
        return True

    page = await (await _start_scan(engine, request)).run(count_lease)
    if not totals and any(page.values()):  # an empty list would become a 404, which drops the `page` fields
        totals[Owner()] = OwnerTotals()
    sorted_owners = sorted(totals, key=lambda owner: (-totals[owner].paths.total(), owner))
    key_info: dict[str, Any] = {}
    for start in range(0, len(sorted_owners), SCAN_BATCH_SIZE):
        async with engine.scans.run_slice():
            for owner in sorted_owners[start : start + SCAN_BATCH_SIZE]:
                key_info[owner.id] = describe_owner(engine.components, owner) | _describe_totals(totals[owner])
    return Response(data={"keys": list(key_info), "key_info": key_info, **page})


def describe_owner(components: Components, owner: Owner) -> dict[str, Any]:
    """Return an owner's display name, with the entity, auth mount and role that it is derived from."""
    entity = components.identity.get_entity(owner.entity_id) if owner.entity_id else None
    aliases = [] if entity is None else entity.aliases
    mount = components.mounts.get(owner.auth_mount)
    login_name = next((alias.name for alias in aliases if mount and alias.mount_accessor == mount.accessor), "")
    entity_name = "" if entity is None else entity.name
    display_name = find_display_name(entity, mount.accessor if mount else "")
    # An AppRole alias is named after its role ID, which is half of a credential: prefer the role.
    label = f"role {owner.role}" if owner.role else login_name or display_name or owner.label or entity_name
    return {
        "name": f"{owner.auth_mount} {label or owner.entity_id}".strip() or UNKNOWN_ID,
        "entity_id": owner.entity_id,
        "entity_name": entity_name,
        "entity_display_name": display_name or entity_name,
        "auth_mount": owner.auth_mount,
        "role": owner.role,
    }


def _describe_totals(totals: OwnerTotals) -> dict[str, Any]:
    return {
        "leases": totals.tokens + totals.secrets,
        "tokens": totals.tokens,
        "secrets": totals.secrets,
        "issued_last_hour": totals.issued_last_hour,
        "expiring_next_hour": totals.expiring_next_hour,
        "revoking": totals.revoking,
        "revocations_failing": totals.revocations_failing,
        "paths": dict(totals.paths.most_common(PATHS_MAX)),
    }


async def _collect_leases(scan: _LeaseScan, limit: int) -> tuple[list[OwnedLease], dict[str, Any]]:
    """Return up to `limit` leases, and the response fields of the scan."""
    leases: list[OwnedLease] = []

    def collect_lease(lease: OwnedLease) -> bool:
        if len(leases) == limit:
            return False
        leases.append(lease)
        return True

    return leases, await scan.run(collect_lease)


async def list_owner_leases(engine: SystemEngine, request: Request) -> Response:
    """List the leases of one owner."""
    limit: int = request.get("limit")
    if not 1 <= limit <= LEASES_MAX:
        raise BadRequest(f"limit must be between 1 and {LEASES_MAX}")
    leases, page = await _collect_leases(await _start_scan(engine, request), limit)
    now = engine.components.now()
    return Response(data={"leases": [_describe_lease(lease, now) for lease in leases], **page})


def _describe_lease(lease: OwnedLease, now: float) -> dict[str, Any]:
    return {
        "lease_id": lease.id,
        "path": lease.path,
        "type": "token" if lease.is_token else "secret",
        "issue_time": format_rfc3339(lease.issue_time),
        "expire_time": format_rfc3339(lease.expire_time) if lease.expire_time else None,
        "revoking": lease.is_revoking(now),
        "revocation_error": lease.revocation_error,
    }


async def revoke_owner_leases(engine: SystemEngine, request: Request) -> Response:
    """Revoke an owner's tokens, and queue its secrets for revocation. The caller's own token is not revoked."""
    if request.get("owner") == UNKNOWN_ID:
        raise BadRequest("the leases without a known owner belong to different applications; revoke them by prefix")
    leases, page = await _collect_leases(await _start_scan(engine, request, is_revocation=True), LEASES_MAX)
    own_lease_id = "" if request.auth is None else request.auth.lease_id
    tokens = [] if request.get("keep_tokens") else [lease.id for lease in leases if lease.is_token]
    warnings = ["The token of this request was not revoked."] if own_lease_id in tokens else []
    tokens = [lease_id for lease_id in tokens if lease_id != own_lease_id]
    secrets = [lease.id for lease in leases if not lease.is_token]
    lease_ids = tokens + secrets  # tokens first, so that they cannot create further secrets
    for start in range(0, len(lease_ids), REVOKE_BATCH_SIZE):
        await engine.components.leases.schedule_revocation(*lease_ids[start : start + REVOKE_BATCH_SIZE])
    return Response(data={"tokens": len(tokens), "secrets": len(secrets), **page}, warnings=warnings)


_AFTER: Final = Text("The `next` cursor of the previous response.", query=True, max_length=CURSOR_CHARACTERS_MAX)
_NEXT: Final = Text("The cursor for `after`; empty when all leases were scanned.")
_HIDDEN: Final = Int("Number of leases that were skipped because of a `deny`.")
_PROGRESS: Final = {
    "scanned": Int("With `next`: the number of leases that this request scanned."),
    "total": Int("In the first response of a long scan: the total number of leases."),
}
_OWNER: Final = Text("The owner's ID, as listed by sys/leases/owners.")

PATHS: Final = allow_in_namespaces(
    Path(
        "leases/owners",
        fields={"after": _AFTER},
        list=list_owners,
        sudo=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Count the leases by application.",
        description="An owner is an entity with an auth mount and role. If `next` is set, repeat the request with it "
        "and add up the counts.",
    ),
    Path(
        "leases/owners/{owner}",
        fields={
            "owner": _OWNER,
            "after": _AFTER,
            "limit": Int(f"Maximum number of leases, up to {LEASES_MAX}.", default=LEASES_DEFAULT, query=True),
        },
        read=list_owner_leases,
        sudo=True,
        response_fields={
            "leases": AnyValue(
                "Leases, with lease_id, path, type, issue_time, expire_time, revoking and revocation_error."
            ),
            "hidden": _HIDDEN,
            "next": _NEXT,
            **_PROGRESS,
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the leases of an application.",
    ),
    Path(
        "leases/revoke-owner/{owner}",
        fields={
            "owner": _OWNER,
            "after": Text("The `next` cursor of the previous response.", max_length=CURSOR_CHARACTERS_MAX),
            "keep_tokens": Bool("Revoke only the secrets, and not the tokens.", default=False),
        },
        update=revoke_owner_leases,
        sudo=True,
        frees_storage=True,
        where=Where.ACTIVE,
        response_fields={
            "tokens": Int("The number of tokens that were revoked, not counting their child tokens."),
            "secrets": Int("The number of secrets that were queued for revocation."),
            "hidden": _HIDDEN,
            "next": _NEXT,
            **_PROGRESS,
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Revoke the tokens and secrets of an application.",
    ),
)
