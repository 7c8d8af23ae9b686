"""The handlers of `sys/offboard/`."""

from contextlib import aclosing
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.components import Components
from strongroom_node.core.offboarding.holdings import Person, find_holdings
from strongroom_node.expiration.owners import Owner
from strongroom_node.identity import entities, offboarding
from strongroom_node.identity.display_names import find_display_name
from strongroom_node.identity.records import Entity
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search import RESULTS_MAX
from strongroom_node.system.offboarding.access import Access, iter_subtree_access
from strongroom_node.system.offboarding.plan import build_plan
from strongroom_node.system.offboarding.report import Report

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_PARTIAL_ACCESS_WARNING: Final = (
    "In child namespaces where your token may not use sys/leases/revoke-owner, the person's shares, wrapped responses, "
    "requests and batch tokens' leases remain until they expire. Their tokens are revoked everywhere."
)


async def read_plan(engine: SystemEngine, request: Request) -> Response:
    """Return what an offboarding would revoke, and the report. Nothing is changed."""
    components = engine.components
    home = await Access.load(components, request)
    entity = await _require_entity(home, request, Operation.READ)
    person = _build_person(components, entity)
    plan = await build_plan(home, request, person)
    data = {
        "entity_id": entity.id,
        "name": entity.name,
        "display_name": find_display_name(entity) or entity.name,
        "state": _get_state(components, entity),
        "is_self": _is_self(components, request, entity),
        "holdings": plan.describe_counts(),
        "surviving_tokens": plan.surviving_tokens[:RESULTS_MAX],
    }
    if request.get("report"):
        data |= await Report(engine, request, home, person).build(plan)
    return Response(data=data)


async def read_status(engine: SystemEngine, request: Request) -> Response:
    """Return whether an entity's offboarding is complete."""
    entity = await _require_entity(await Access.load(engine.components, request), request, Operation.READ)
    return Response(data={"state": _get_state(engine.components, entity)})


async def offboard(engine: SystemEngine, request: Request) -> Response:
    """Offboard an entity. If the revocation takes long, the state is `revoking` and a task completes it."""
    components = engine.components
    home = await Access.load(components, request)
    entity = await _require_entity(home, request, Operation.UPDATE, {"disabled": True})
    is_self = _is_self(components, request, entity)
    if is_self and not request.get("force"):
        raise BadRequest("this would offboard you and revoke the token of this request; to do that, set force=true")
    excluded_ids, warnings = await _authorize_revocation(home, request, entity)
    with components.identity.view.transaction() as tx:
        current = entities.get(tx, entity.id)
        if current is None or (current.name, current.merged_ids) != (entity.name, entity.merged_ids):
            raise BadRequest("the entity was renamed, merged or deleted during the request; check it and retry")
        components.offboarding.start(tx, current, excluded_ids)
    await tx.commit()
    is_complete = await components.offboarding.finish(entity.id)
    if is_self:
        warnings.append("You have offboarded yourself: your token no longer works.")
    return Response(data={"state": "complete" if is_complete else "revoking"}, warnings=warnings)


async def _require_entity(
    home: Access, request: Request, operation: Operation, parameters: dict[str, Any] | None = None
) -> Entity:
    """Return the request's entity if the caller may use it. Raises PermissionDenied before NotFound."""
    entity_id: str = request.fields["entity_id"]
    entity = home.components.identity.get_entity_ignoring_merges(entity_id)
    if not await home.may_use_entity(operation, entity_id, entity, parameters):
        raise _deny(request, f"the token may not {operation.value} this entity below identity/entity/")
    if entity is None:
        raise NotFound("no entity has this ID")
    return entity


async def _authorize_revocation(home: Access, request: Request, entity: Entity) -> tuple[list[str], list[str]]:
    """Return the IDs of the descendants in which the caller may not revoke, and warnings. Raises PermissionDenied.

    The entity's own namespace cannot be excluded, because the offboarding invalidates all of its tokens.
    """
    if home.authorizer.is_root:
        return [], []
    owner = Owner(entity.id, "auth/token/")  # represents the batch tokens, which are not stored
    if not home.may_revoke_owner(owner):
        raise _deny(request, "offboarding revokes tokens and leases, and needs sudo on sys/leases/revoke-owner/*")
    person = _build_person(home.components, entity)
    excluded_ids = []
    warnings = []
    may_be_partial = False
    async with aclosing(iter_subtree_access(home.components, request)) as subtree:
        async for access in subtree:
            namespace = access.components.namespace
            holdings = await find_holdings(access.components, person)
            # Otherwise, the warning would tell a caller who may not list namespaces that one exists.
            may_be_partial |= not access.may_list_namespaces()
            if not access.may_revoke_owner(owner):
                may_be_partial = True
                excluded_ids.append(namespace.id)
            elif not await access.may_revoke(holdings):
                if namespace == home.components.namespace:
                    raise _deny(request, "your policies deny revoking some of the leases; you can disable the entity")
                excluded_ids.append(namespace.id)
                warnings.append(
                    f"The namespace {namespace.path} was skipped: your policies deny revoking a lease there."
                )
    return excluded_ids, [_PARTIAL_ACCESS_WARNING, *warnings] if may_be_partial else warnings


def _deny(request: Request, reason: str) -> PermissionDenied:
    request.is_allowed = False
    return PermissionDenied(f"permission denied: {reason}")


def _build_person(components: Components, entity: Entity) -> Person:
    return Person(components.namespace.token_namespace_id, frozenset((entity.id, *entity.merged_ids)))


def _is_self(components: Components, request: Request, entity: Entity) -> bool:
    """Return whether the caller's token has the entity, or descends from a token that has it."""
    person = _build_person(components, entity)
    entry = request.auth
    while entry is not None and not person.owns_token(entry):
        entry = components.tokens.get_stored(entry.parent) if entry.parent else None
    return entry is not None


def _get_state(components: Components, entity: Entity) -> str:
    record = offboarding.get(components.identity.view, entity.id)
    if record is None:
        return "none"
    return "revoking" if record.is_pending else "complete"
