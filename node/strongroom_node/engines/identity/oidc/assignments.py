"""`oidc/assignment`: the entities and groups that may log in to a client."""

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc.records import WILDCARD, Assignment, OIDCClient
from strongroom_node.engines.identity.oidc.store import ASSIGNMENTS
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.records import apply_request_fields


def is_entity_assigned(engine: IdentityEngine, entity_id: str, client: OIDCClient) -> bool:
    """Return whether the entity is active and one of the client's assignments includes it or one of its groups."""
    if not engine.store.is_active(entity_id):
        return False
    direct_ids, inherited_ids = engine.store.list_group_ids(entity_id)
    groups = {*direct_ids, *inherited_ids, WILDCARD}
    assignments = (ASSIGNMENTS.get(engine.store.oidc, name) for name in client.assignments)
    return any(
        {entity_id, WILDCARD} & set(assignment.entity_ids) or groups & set(assignment.group_ids)
        for assignment in assignments
        if assignment is not None
    )


PATHS = ASSIGNMENTS.paths(
    "oidc/assignment/{name}",
    fields={
        "name": Text("Name of the assignment."),
        "entity_ids": StringList(
            "IDs of entities that may log in.", values_from="/identity/entity/id", label="Entities"
        ),
        "group_ids": StringList(
            "IDs of groups whose members may log in.", values_from="/identity/group/id", label="Groups"
        ),
    },
    describe=msgspec.structs.asdict,
    build_record=lambda before, request: apply_request_fields(before or Assignment(), request),
    help="Manage assignments, which define who may log in to clients.",
    list_help="List the names of assignments.",
    title="OIDC assignment",
    columns=("entity_ids", "group_ids"),
)
