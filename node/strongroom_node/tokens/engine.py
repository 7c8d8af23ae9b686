"""The `token/` auth method: create, look up, renew and revoke tokens."""

import asyncio
import math
from typing import Final

import msgspec

from strongroom_node.sdk.engine import Engine, EngineType, MountContext
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, format_multierror
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Duration, DurationText, Field, Int, KeyValue, StringList, Text
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.treatment import NamespaceFrom
from strongroom_node.tokens import creation, responses
from strongroom_node.tokens.mount import TokenEngine
from strongroom_node.tokens.responses import TOKEN_DETAILS
from strongroom_node.tokens.role_paths import ROLE_PATHS
from strongroom_node.tokens.roles import TokenRole
from strongroom_node.tokens.store import require_renewable
from strongroom_node.tokens.ttl import GrantedTTL, RequestedTTL, compute_ttl, min_positive
from strongroom_node.tokens.vault_tokens import extract_stored_token

ACCESSORS_PAGE_SIZE: Final = 200
"""Number of accessors listed before yielding to other requests; about 5 ms of work."""
TIDY_STARTED: Final = (
    "Tidy operation successfully started. Any information from the operation will be printed to Vault's server logs."
)
TIDY_RUNNING: Final = "Tidy operation already in progress."


# --- creating


async def create_child(engine: TokenEngine, request: Request) -> Response:
    """Create a child of the calling token."""
    return await _create_token(engine, request, None)


async def create_orphan(engine: TokenEngine, request: Request) -> Response:
    """Create a token without a parent."""
    return await _create_token(engine, request, None, is_orphan_path=True)


async def create_against_role(engine: TokenEngine, request: Request) -> Response:
    """Create a token against a role."""
    name = request.get("role_name")
    role = engine.get_role(name)
    if role is None:
        raise BadRequest(f"unknown role {name}")
    return await _create_token(engine, request, role)


async def _create_token(
    engine: TokenEngine, request: Request, role: TokenRole | None, *, is_orphan_path: bool = False
) -> Response:
    support = engine.support
    guard = None if role is None else engine.guard_against_deletion(role)
    parent = creation.require_parent(request.auth)
    token_request = creation.parse_token_request(request)
    creators = creation.list_creators(parent)  # before the parent's entity is removed for another namespace
    if namespace_id := engine.store.namespace.token_namespace_id:
        parent = creation.restrict_to_namespace(token_request, parent, namespace_id, is_sudo=support.is_sudo(request))
    alias = creation.validate_entity_alias(token_request, role)
    entity_id, entity_generation = await support.resolve_entity_alias(alias) if alias else ("", 0)
    context = creation.CreationContext(
        path=request.path,
        is_orphan_path=is_orphan_path,
        is_sudo=token_request.needs_sudo and support.is_sudo(request),
        limits=support.get_mount_ttl_limits(request.path),
        now=engine.store.now(),
        entity_id=entity_id,
        entity_generation=entity_generation,
        creators=creators,
        namespace_id=namespace_id,
    )
    draft = creation.draft_token(token_request, parent, role, context)
    await support.require_approval_and_mfa_inherited(request, draft.entry)
    named_draft = support.record_creator_names(draft.entry, parent)
    token, entry = await engine.store.create(named_draft, token=token_request.id, guard=guard)
    auth = responses.build_auth(entry, token, support.get_identity_policies(entry.entity_id) if entry.entity_id else ())
    policy_warnings = [f'Policy "{name}" does not exist' for name in entry.policies if not support.policy_exists(name)]
    return Response(auth=auth, warnings=[*draft.warnings, *policy_warnings])


# --- looking up


async def lookup_token(engine: TokenEngine, request: Request) -> Response:
    """Return the properties of a token, by default the calling token."""
    token = request.get("token", "") or request.token
    entry = request.auth if token == request.token and request.auth is not None else engine.store.lookup(token)
    if entry is None:
        raise PermissionDenied("bad token")
    return _build_lookup_response(engine, request, entry, token)


async def lookup_self(engine: TokenEngine, request: Request) -> Response:
    """Return the properties of the calling token."""
    if request.auth is None:
        raise PermissionDenied
    return _build_lookup_response(engine, request, request.auth, request.token)


async def lookup_accessor(engine: TokenEngine, request: Request) -> Response:
    """Return the properties of the token with this accessor, without the token ID."""
    return _build_lookup_response(engine, request, _lookup_by_accessor(engine, request), "")


def _build_lookup_response(engine: TokenEngine, request: Request, entry: TokenEntry, token: str) -> Response:
    identity_policies = engine.support.get_identity_policies(entry.entity_id) if entry.entity_id else ()
    data = responses.describe_token(entry, token, identity_policies, engine.store.now())
    if entry.creators and (creators := engine.support.name_creators(request, entry)):
        data["created_by"] = creators
    if entry.namespace:
        data["namespace_path"] = engine.store.namespace.path
    return Response(data=data)


def _lookup_by_accessor(engine: TokenEngine, request: Request) -> TokenEntry:
    entry = engine.store.lookup_accessor(_require_accessor(request))
    if entry is None:
        raise BadRequest(format_multierror("invalid accessor"))
    return entry


def _require_accessor(request: Request) -> str:
    accessor: str = request.get("accessor", "")
    if not accessor:
        raise BadRequest(format_multierror("missing accessor"))
    return accessor


async def list_accessors(engine: TokenEngine, request: Request) -> Response | None:
    """List all accessors, or one page of them. A page starts after the last accessor of the previous page."""
    last_accessor, limit = request.page
    after = engine.store.compute_accessor_key(last_accessor)
    accessors: list[str] = []
    while limit < 0 or len(accessors) < limit:
        page_size = ACCESSORS_PAGE_SIZE if limit < 0 else min(limit - len(accessors), ACCESSORS_PAGE_SIZE)
        page, after = engine.store.list_accessors(after, page_size)
        accessors += page
        if not after:
            break
        await asyncio.sleep(0)
    return listing(accessors)


# --- renewing


async def renew_token(engine: TokenEngine, request: Request) -> Response:
    """Renew a token."""
    token = request.get("token", "")
    if not token:
        raise BadRequest("missing token ID")
    entry = engine.store.lookup(token)
    if entry is None:
        raise BadRequest("token not found")
    return await _renew_token(engine, request, entry, token)


async def renew_self(engine: TokenEngine, request: Request) -> Response:
    """Renew the calling token."""
    if request.auth is None:
        raise PermissionDenied
    return await _renew_token(engine, request, request.auth, request.token)


async def renew_accessor(engine: TokenEngine, request: Request) -> Response:
    """Renew the token with this accessor."""
    return await _renew_token(engine, request, _lookup_by_accessor(engine, request), "")


async def _renew_token(engine: TokenEngine, request: Request, entry: TokenEntry, token: str) -> Response:
    require_renewable(entry)
    increment = max(0.0, request.get("increment", 0.0))
    current_ttls = await _resolve_renewal_ttls(engine, request, entry)
    limits = engine.support.get_mount_ttl_limits(entry.path)

    def compute_renewal_ttl(stored_entry: TokenEntry) -> GrantedTTL:
        requested_ttl = msgspec.structs.replace(
            current_ttls,
            increment=increment,
            explicit_max_ttl=min_positive(stored_entry.explicit_max_ttl, current_ttls.explicit_max_ttl),
        )
        return compute_ttl(requested_ttl, limits, stored_entry.creation_time, engine.store.now())

    renewed_entry, granted_ttl = await engine.store.renew(entry, compute_renewal_ttl)
    identity_policies = engine.support.get_identity_policies(entry.entity_id) if entry.entity_id else ()
    auth = responses.build_auth(renewed_entry, token, identity_policies)
    auth.lease_duration = int(granted_ttl.ttl)
    return Response(auth=auth, warnings=granted_ttl.warnings)


async def _resolve_renewal_ttls(engine: TokenEngine, request: Request, entry: TokenEntry) -> RequestedTTL:
    """Return the TTL settings that currently apply to a token, from its role or the auth method that issued it."""
    unchanged_ttl = RequestedTTL(ttl=entry.ttl, period=entry.period, max_ttl=entry.max_ttl)
    if not entry.path.startswith("auth/token/"):
        params = await engine.support.renew_login(entry, request, engine.store.now())
        return (
            unchanged_ttl
            if params is None
            else RequestedTTL(ttl=params.ttl, period=params.period, max_ttl=params.max_ttl)
        )
    if not entry.role:
        return unchanged_ttl
    role = engine.get_role(entry.role)
    if role is None:
        raise BadRequest(f'failed to renew entry: original token role "{entry.role}" could not be found, not renewing')
    creation.require_policies_permitted(role, entry.policies)
    return RequestedTTL(
        ttl=entry.ttl,
        period=role.token_period or entry.period,
        max_ttl=role.token_max_ttl,
        explicit_max_ttl=role.token_explicit_max_ttl,
    )


# --- revoking


async def revoke_token(engine: TokenEngine, request: Request) -> None:
    """Revoke a token and its children. An unknown token is treated as already revoked."""
    token = request.get("token", "")
    if not token:
        raise BadRequest("missing token ID")
    entry = engine.store.lookup(token)
    if entry is not None:
        await _revoke_token(engine, entry)
        return
    if engine.store.lookup_accessor(token) is not None:
        raise BadRequest("nothing was revoked: this is an accessor; use -accessor, or auth/token/revoke-accessor")
    key = engine.store.compute_key(extract_stored_token(token))
    await _revoke_invalidated_token(engine, key)
    await engine.support.expire_detached_leases(key)


async def revoke_self(engine: TokenEngine, request: Request) -> None:
    """Revoke the calling token and its children."""
    if request.auth is None:
        raise PermissionDenied
    await _revoke_token(engine, request.auth)


async def revoke_accessor(engine: TokenEngine, request: Request) -> Response | None:
    """Revoke the token with this accessor and its children."""
    accessor = _require_accessor(request)
    entry = engine.store.lookup_accessor(accessor)
    if entry is None:
        if engine.store.lookup(accessor) is not None:
            raise BadRequest("nothing was revoked: this is a token; omit -accessor, or use auth/token/revoke")
        accessor_key = engine.store.compute_accessor_key(accessor)
        await _revoke_invalidated_token(engine, engine.store.find_key_by_accessor(accessor_key))
        await engine.support.expire_detached_leases(accessor_key)
        return Response(warnings=["No token found with this accessor"])
    await _revoke_token(engine, entry)
    return None


async def revoke_orphan(engine: TokenEngine, request: Request) -> None:
    """Revoke a token and leave its children as orphans."""
    token = request.get("token", "")
    if not token:
        raise BadRequest("missing token ID")
    entry = engine.store.lookup(token)
    if entry is None:
        raise BadRequest("token to revoke not found")
    if not engine.support.is_sudo(request):
        raise BadRequest("root or sudo privileges required to revoke and orphan")
    _require_revocable(entry)
    await engine.store.revoke_orphan(entry.key)


async def _revoke_token(engine: TokenEngine, entry: TokenEntry) -> None:
    _require_revocable(entry)
    await engine.store.revoke(entry.key)
    await engine.support.expire_detached_leases(entry.key)  # those of its children from a deleted token role


async def _revoke_invalidated_token(engine: TokenEngine, key: str) -> None:
    """Revoke a deleted role's token that is still stored. Its removal would otherwise keep its leases."""
    entry = engine.store.get_stored(key) if key else None
    if entry is not None and engine.store.tombstones.find(entry) is not None:
        await engine.store.revoke(key)


def _require_revocable(entry: TokenEntry) -> None:
    if entry.type == "batch":
        raise BadRequest("batch tokens cannot be revoked")


async def tidy_tokens(engine: TokenEngine, request: Request) -> Response:  # noqa: ARG001  -- handler signature
    """Start a background cleanup of dangling token data."""
    has_started = engine.support.start_tidy("tokens")
    return Response(warnings=[TIDY_STARTED if has_started else TIDY_RUNNING], status=202)


async def delete_expired_vault_batch_keys(engine: TokenEngine) -> float:
    """Delete the batch token keys that a takeover imported from Vault, once all of Vault's batch tokens have expired.

    Returns infinity, which schedules no further run. None is needed, because only the root namespace has these keys,
    and its periodic hooks run whether or not they are scheduled.
    """
    await engine.store.delete_expired_vault_batch_keys()
    return math.inf


# --- declarations

_CREATE_FIELDS: Final[dict[str, Field]] = {
    "id": Text("Custom token ID; requires root or sudo."),
    "policies": StringList(
        "Policies of the token; defaults to the caller's. A child token also has those of the caller's entity.",
        values_from="/sys/policies/acl",
        common=True,
    ),
    "meta": KeyValue("Metadata that is written to the audit log."),
    "display_name": Text("A name for the token.", common=True),
    "type": Text("Type of the token: service or batch.", options=("service", "batch")),
    "ttl": DurationText("Initial TTL of the token.", common=True),
    "lease": DurationText("Use ttl.", deprecated=True),
    "explicit_max_ttl": DurationText("Maximum lifetime, regardless of renewals."),
    "period": DurationText("Renewal period of a periodic token; requires root or sudo."),
    "num_uses": Int("Maximum number of uses; 0 means unlimited."),
    "renewable": Bool("Whether the token may be renewed.", default=True),
    "no_parent": Bool("Create an orphan token; requires root or sudo."),
    "no_default_policy": Bool("Omit the default policy."),
    "entity_alias": Text("Entity alias to associate with the token; must be allowed by the role."),
}
_TOKEN: Final[dict[str, Field]] = {"token": Text("The token.", secret=True)}
_ACCESSOR: Final[dict[str, Field]] = {"accessor": Text("The token's accessor.")}
_INCREMENT: Final[dict[str, Field]] = {"increment": Duration("Requested TTL in seconds, counted from now.")}

PATHS: Final = (
    Path(
        "create",
        fields=_CREATE_FIELDS,
        update=create_child,
        write_exposure=Exposure.UNKNOWN,
        help="Create a token.",
        shown_once=True,
    ),
    Path(
        "create-orphan",
        fields=_CREATE_FIELDS,
        update=create_orphan,
        write_exposure=Exposure.TOKEN,
        help="Create an orphan token.",
        shown_once=True,
    ),
    Path(
        "create/{role_name}",
        fields={"role_name": Text("Name of the role"), **_CREATE_FIELDS},
        update=create_against_role,
        write_exposure=Exposure.TOKEN,
        help="Create a token against a role.",
    ),
    Path(
        "lookup",
        fields=_TOKEN,
        read=lookup_token,
        update=lookup_token,
        where=Where.ANY_NODE,
        response_fields=TOKEN_DETAILS,
        namespace_from=NamespaceFrom.TOKEN_OR_CALLER,
        read_exposure=Exposure.NOTHING,
        write_exposure=Exposure.NOTHING,
        help="Look up a token's properties.",
        title="Look up a token",
    ),
    Path(
        "lookup-self",
        fields=_TOKEN,
        read=lookup_self,
        update=lookup_self,
        where=Where.ANY_NODE,
        response_fields=TOKEN_DETAILS,
        namespace_from=NamespaceFrom.CALLER,
        read_exposure=Exposure.NOTHING,
        write_exposure=Exposure.NOTHING,
        help="Look up the properties of the caller's token.",
        title="Look up your token",
    ),
    Path(
        "lookup-accessor",
        fields=_ACCESSOR,
        update=lookup_accessor,
        where=Where.ANY_NODE,
        response_fields=TOKEN_DETAILS,
        write_exposure=Exposure.NOTHING,
        help="Look up a token's properties by accessor.",
        title="Look up by accessor",
    ),
    Path(
        "accessors",
        fields=PAGE_FIELDS,
        list=list_accessors,
        sudo=True,
        help="List the accessors of all tokens.",
    ),
    Path(
        "renew",
        fields={**_TOKEN, **_INCREMENT},
        update=renew_token,
        namespace_from=NamespaceFrom.TOKEN,
        write_exposure=Exposure.NOTHING,
        help="Renew a token.",
    ),
    Path(
        "renew-self",
        fields={**_TOKEN, **_INCREMENT},
        update=renew_self,
        namespace_from=NamespaceFrom.CALLER,
        write_exposure=Exposure.NOTHING,
        help="Renew the caller's token.",
        title="Renew your token",
        ui_shown_if=({"token.renewable": True},),
    ),
    Path(
        "renew-accessor",
        fields={**_ACCESSOR, **_INCREMENT},
        update=renew_accessor,
        write_exposure=Exposure.NOTHING,
        help="Renew a token by accessor.",
    ),
    Path(
        "revoke",
        fields=_TOKEN,
        update=revoke_token,
        namespace_from=NamespaceFrom.TOKEN,
        frees_storage=True,
        write_exposure=Exposure.NOTHING,
        help="Revoke a token and its children.",
        title="Revoke a token",
    ),
    Path(
        "revoke-self",
        update=revoke_self,
        namespace_from=NamespaceFrom.CALLER,
        frees_storage=True,
        write_exposure=Exposure.NOTHING,
        help="Revoke the caller's token and its children.",
        title="Revoke your token",
    ),
    Path(
        "revoke-accessor",
        fields=_ACCESSOR,
        update=revoke_accessor,
        frees_storage=True,
        write_exposure=Exposure.NOTHING,
        help="Revoke a token by accessor.",
    ),
    Path(
        "revoke-orphan",
        fields=_TOKEN,
        update=revoke_orphan,
        namespace_from=NamespaceFrom.TOKEN,
        frees_storage=True,
        help="Revoke a token and orphan its children.",
        title="Revoke a token, but not its children",
    ),
    Path(
        "tidy",
        update=tidy_tokens,
        help="Delete dangling accessors, index entries and cubbyholes.",
        title="Tidy the token store",
    ),
    *ROLE_PATHS,
)


def _reject_direct_creation(context: MountContext) -> Engine:
    raise TypeError(f"the token engine at {context.mount.path} needs a token store, so only the core can create it")


ENGINE = EngineType(
    name="token",
    summary="Token-based credentials.",
    create=_reject_direct_creation,
    paths=PATHS,
    periodic=delete_expired_vault_batch_keys,
    periodic_during_takeover_hold=delete_expired_vault_batch_keys,
    is_auth=True,
    built_in_mount_only=True,
    help="The token credential backend is always enabled and built in.",
)
"""The engine declaration. The core replaces `create` to pass the token store and `TokenSupport`."""
