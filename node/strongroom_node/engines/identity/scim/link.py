"""`identity/scim/client/{name}/link`: an administrator hands existing entities and groups to a client.

See docs/design/access.md#scim.
"""

from hashlib import sha256
from typing import Any, Final

import msgspec

from strongroom_node.engines.identity.engine import EquivalentAuthorizer, IdentityEngine
from strongroom_node.engines.identity.scim import access, logins, users
from strongroom_node.engines.identity.scim.groups import nest_group_batch
from strongroom_node.engines.identity.scim.link_plan import LinkPlanner, LinkStep, get_alias_name
from strongroom_node.identity import entities, groups, keys, scim
from strongroom_node.identity.records import Entity, Group
from strongroom_node.identity.scim import SCIMClient, SCIMResource
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import AnyValue, Bool, Name, StringList, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

STEPS_MAX: Final = 2000
"""Steps of one plan. Authorizing and applying them stays well below the timeouts of clients."""
_BATCH_SIZE: Final = 20
"""Steps of one transaction."""


async def link_resources(engine: IdentityEngine, request: Request) -> Response:
    """Return the plan, and apply it if the request has its ID."""
    view = engine.store.view
    client = scim.get_client(view, request.fields["client_name"])
    if client is None or client.deletion:
        raise NotFound("no SCIM client has this name")
    steps = await _build_plan(engine, request, client)
    rows = [step.describe(client) async for step in iter_time_sliced(steps)]
    plan_id = sha256(msgspec.json.encode([client, rows])).hexdigest()[:16]
    if is_applied := bool(request.get("plan_id")):
        if request.fields["plan_id"] != plan_id:
            raise BadRequest("the plan has changed; review the current plan, and send its plan_id")
        await _apply_plan(engine, client, [step for step in steps if step.action != "skip"])
    return Response(
        data={"plan_id": plan_id, "steps": rows, "is_partial": len(steps) == STEPS_MAX, "applied": is_applied}
    )


async def _build_plan(engine: IdentityEngine, request: Request, client: SCIMClient) -> list[LinkStep]:
    """Return the steps. Raises PermissionDenied unless the caller may read and change each of their objects."""
    store = engine.store
    authorizer = await engine.load_authorizer(request)
    records: list[Entity | Group] = []
    is_selective = request.has("entity_ids") or request.has("group_ids") or request.get("unlink")
    for noun, get_record in (("entity", store.get_entity_ignoring_merges), ("group", store.get_group)):
        if not is_selective:
            await access.require_grant(authorizer, request, Operation.LIST, f"identity/{noun}/id/")
        async for record_id in iter_time_sliced(dict.fromkeys(request.get(f"{noun}_ids", []))):
            await access.require_grant(authorizer, request, Operation.READ, f"identity/{noun}/id/{record_id[:80]}")
            if (record := get_record(record_id)) is None:
                raise BadRequest(f'no {noun} has the ID "{record_id[:80]}"')
            records.append(record)
    if is_selective and not records:
        raise BadRequest("name at least one object in entity_ids or group_ids")
    if request.get("unlink"):
        steps = [LinkStep("unlink", record) for record in records]
    else:
        steps = await LinkPlanner(store, client).plan(records, STEPS_MAX)
    async for step in iter_time_sliced(steps):
        await _authorize_step(authorizer, request, client, step)
        if step.action == "unlink" and scim.get_resource(store.view, client, step.kind, step.record.id) is None:
            raise BadRequest(f"the client does not manage {step.record.id}")
    return steps


async def _authorize_step(
    authorizer: EquivalentAuthorizer, request: Request, client: SCIMClient, step: LinkStep
) -> None:
    await access.authorize_link(authorizer, request, client, step.record)
    if step.user is not None:
        await access.authorize_link(authorizer, request, client, step.user)
        parameters = {"to_entity_id": step.user.id, "from_entity_ids": [step.record.id]}
        await access.require_grant(authorizer, request, Operation.UPDATE, "identity/entity/merge", parameters)
    if step.pushed_group is not None and isinstance(step.record, Group):
        await access.authorize_nesting(authorizer, request, client, step.record, step.pushed_group)


async def _apply_plan(engine: IdentityEngine, client: SCIMClient, steps: list[LinkStep]) -> None:
    start = 0
    while start < len(steps):
        with engine.store.view.transaction() as tx:
            for step in steps[start : start + _BATCH_SIZE]:
                if not _is_current(tx, client, step):
                    raise BadRequest(f"the client or {step.record.id} has just changed; request a plan for the rest")
                if step.pushed_group is not None and isinstance(step.record, Group):
                    if nest_group_batch(tx, client, step.record, step.pushed_group, engine.store.now()):
                        start += 1
                    break
                _apply_step(engine, tx, client, step)
                start += 1
                if step.action == "merge":  # it may move thousands of memberships
                    break
        await tx.commit()
        if step.user is not None and step.user.disabled:  # a merge is the last step of its transaction
            await engine.finish_offboarding(step.user.id)


def _is_current(tx: Transaction, client: SCIMClient, step: LinkStep) -> bool:
    """Return whether everything is still as it was when the step was authorized."""
    record_id = step.record.id
    stored = entities.get(tx, record_id) if step.kind == "user" else groups.get(tx, record_id)
    if stored != step.record or scim.get_client(tx, client.name) != client:
        return False
    owner = scim.get_owner(tx, step.kind, record_id)
    is_free = owner is None and scim.get_client_by_principal(tx, record_id) is None
    if step.user is not None:
        return entities.get(tx, step.user.id) == step.user and (
            is_free or scim.is_unconfirmed(tx, client, "user", record_id)
        )
    if step.pushed_group is not None:
        return is_free and groups.get(tx, step.pushed_group.id) == step.pushed_group
    return is_free if step.action == "link" else owner == client


def _apply_step(engine: IdentityEngine, tx: Transaction, client: SCIMClient, step: LinkStep) -> None:
    record = step.record
    now = engine.store.now()
    alias_name = get_alias_name(client, record)
    if step.action == "unlink":
        scim.delete_resource(tx, client, step.kind, record.id)
        scim.clear_deactivation(tx, record.id)
    elif isinstance(record, Group):
        resource = SCIMResource(attributes={}, updated=now, is_unconfirmed=True, display_name=alias_name or record.name)
        scim.put_resource(tx, client, "group", record.id, resource)
    elif step.user is not None:
        expected_name = logins.get_expected_name(engine.store, client, step.user)
        takes_alias = keys.lowercase_name(alias_name) == keys.lowercase_name(expected_name)
        users.merge_duplicate(engine, tx, client, step.user, record, takes_alias=takes_alias)
    elif step.action == "rename-alias":
        entities.put(tx, record, users.set_alias(engine, tx, client, record, step.new_name))
    else:
        if step.new_name:
            entities.put(tx, record, msgspec.structs.replace(record, name=step.new_name, updated=now))
        attributes: dict[str, Any] = {"active": not record.disabled}
        if alias_name and client.alias_attribute == "externalId":
            attributes["externalId"] = alias_name
        scim.put_resource(
            tx, client, "user", record.id, SCIMResource(attributes=attributes, updated=now, is_unconfirmed=True)
        )


PATHS = (
    Path(
        "scim/client/{client_name}/link",
        fields={
            "client_name": Name("Name of the client."),
            "entity_ids": StringList("Link only these entities.", max_items=STEPS_MAX // 4),
            "group_ids": StringList("Link only these groups.", max_items=STEPS_MAX // 4),
            "unlink": Bool("Make the named entities and groups ordinary ones again."),
            "plan_id": Text("Apply the plan that has this ID. Without it, nothing is changed."),
        },
        update=link_resources,
        where=Where.ACTIVE,
        response_fields={
            "plan_id": Text("ID of the plan."),
            "steps": AnyValue("For each object, the `action`: link, merge, nest, rename-alias, unlink or skip."),
            "is_partial": Bool("Whether a further plan may have more steps."),
            "applied": Bool("Whether the plan was applied."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Link existing entities and groups to a SCIM client, after a plan.",
        title="Link to a SCIM client",
        description="By default, the plan covers all entities and groups with an alias on the client's auth method. "
        "The caller must be allowed to read and update each of them.",
    ),
)
