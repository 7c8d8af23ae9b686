"""Merge entities that represent the same person or application."""

from typing import Final

from strongroom_node.engines.identity import access_warnings
from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.identity import entities, groups, scim
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

SOURCES_MAX: Final = 500
"""Entities that one request merges, usually one or two. A merge is one transaction, and this many take 40 ms."""

TENANT_RECORDS_MAX: Final = 1000
"""Entities plus memberships that one merge moves outside the root namespace, which takes up to 80 ms.

Batches would not do: in between, the target would have one group's grants without another group's `deny` rules.
"""


async def merge(engine: IdentityEngine, request: Request) -> Response | None:
    """Move the aliases, groups and policies of entities to a target entity, to which their IDs then resolve."""
    target_id, source_ids = request.get("to_entity_id", ""), request.get("from_entity_ids", [])
    if not target_id:
        raise BadRequest("missing entity id to merge to")
    if not source_ids:
        raise BadRequest("missing entity ids to merge from")
    if target_id in source_ids:
        raise BadRequest("to_entity_id should not be present in from_entity_ids")
    alias_ids_to_keep = frozenset(request.get("conflicting_alias_ids_to_keep", []))
    with engine.store.view.transaction() as tx:
        target = entities.get(tx, target_id)
        if target is None:
            raise BadRequest("entity id to merge to is invalid")
        sources = []
        for source_id in dict.fromkeys(source_ids):
            source = entities.get(tx, source_id)
            if source is None:
                raise BadRequest("entity id to merge from is invalid")
            if source.disabled and not target.disabled:
                # Otherwise permission to merge would be enough to re-enable a disabled user.
                raise BadRequest("an entity to merge from is disabled: enable or delete it first")
            sources.append(source)
        merged_ids = [source.id for source in sources]
        if engine.store.ancestors:
            enforce_tenant_limit(tx, merged_ids)
        engine.store.mfa.merge_entities(tx, target_id, merged_ids, keep_target_secrets=request.get("force", False))
        for entity in (target, *sources):
            scim.check_entity_change(tx, entity, None)
        merged = entities.merge(tx, target, sources, alias_ids_to_keep, engine.store.now())
        engine.block_former_users(tx, [target, *sources])
    await tx.commit()
    return access_warnings.build_response(
        [warning for entity in (target, *sources) for warning in access_warnings.describe_entity_change(entity, merged)]
    )


def enforce_tenant_limit(tx: Transaction, source_ids: list[str]) -> None:
    """Raise BadRequest if a merge in a namespace would move too many records."""
    record_count = len(source_ids)
    for source_id in source_ids:
        record_count += len(groups.list_direct_groups(tx, source_id))
        if record_count > TENANT_RECORDS_MAX:
            raise BadRequest(
                f"a merge in a namespace moves at most {TENANT_RECORDS_MAX} entities and group memberships together: "
                "merge fewer entities, merge into the one with the most groups, or move memberships first"
            )


PATHS = (
    Path(
        "entity/merge",
        fields={
            "from_entity_ids": StringList(
                "IDs of the entities to merge from.",
                values_from="/identity/entity/id",
                label="Entities to merge",
                max_items=SOURCES_MAX,
            ),
            "to_entity_id": Text(
                "ID of the entity to merge into.", values_from="/identity/entity/id", label="Entity to keep"
            ),
            "conflicting_alias_ids_to_keep": StringList(
                "IDs of the aliases to keep if both entities have one for the same mount."
            ),
            "force": Bool("If both entities have a TOTP secret for an MFA method, keep the target entity's secret."),
        },
        update=merge,
        help="Merge entities.",
    ),
)
