"""`sys/offboard/`: the plan, the report and the offboarding of a person. See docs/design/access.md#offboarding.

The handlers are imported on first use, so that they add nothing to the server's start.
"""

from typing import TYPE_CHECKING, Final

from strongroom_node.core.offboarding.service import TASK_KIND
from strongroom_node.sdk.fields import AnyValue, Bool, Map, StringList, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.tasks import TaskType

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def _read_plan(engine: SystemEngine, request: Request) -> Response:
    from strongroom_node.system.offboarding.handlers import read_plan  # noqa: PLC0415

    return await read_plan(engine, request)


async def _offboard(engine: SystemEngine, request: Request) -> Response:
    from strongroom_node.system.offboarding.handlers import offboard  # noqa: PLC0415

    return await offboard(engine, request)


async def _read_status(engine: SystemEngine, request: Request) -> Response:
    from strongroom_node.system.offboarding.handlers import read_status  # noqa: PLC0415

    return await read_status(engine, request)


async def _run_task(engine: SystemEngine, entity_id: str) -> None:
    await engine.components.offboarding.revoke_holdings(entity_id)


TASK: Final = TaskType(TASK_KIND, _run_task)

_ENTITY_ID: Final = Text("ID of the entity.", values_from="/identity/entity/id")
_STATE: Final = Text("State of the latest offboarding: `none`, `revoking` or `complete`.")

PATHS: Final = allow_in_namespaces(
    Path(
        "offboard/{entity_id}",
        fields={
            "entity_id": _ENTITY_ID,
            "report": Bool("Add the secrets to rotate and the surviving credentials.", default=True, query=True),
            "force": Bool("Offboard the entity even if that revokes the caller's own token."),
        },
        read=_read_plan,
        update=_offboard,
        sudo=True,
        frees_storage=True,
        where=Where.ACTIVE,
        response_fields={
            "entity_id": Text("ID of the entity."),
            "name": Text("Name of the entity."),
            "display_name": Text("Name of the entity or, if that was generated, its login name."),
            "state": _STATE,
            "is_self": Bool("Whether the offboarding revokes the caller's own token."),
            "holdings": Map(
                "The numbers of tokens, child_tokens, leases, wrapped_responses, shares, requests and approvals; "
                "null for those that the caller may not see."
            ),
            "next_steps": StringList("What to do."),
            "secrets_to_rotate": AnyValue(
                "Static secrets that the person may know, with path, status, keys, source, last_time and updated_time."
            ),
            "surviving_tokens": AnyValue(
                "The orphan tokens that the person created, which are not revoked, with display_name, policies, path, "
                "lease_id and expire_time. Those that the token may not see are omitted."
            ),
            "surviving_credentials": AnyValue(
                "Credentials that the person created, with kind, path, last_time, lease_id and expire_time."
            ),
            "requests_to_review": AnyValue(
                "Other requests that may have left access, with path, operation, last_time."
            ),
            "limitations": StringList("What the report cannot see."),
            "uncovered": AnyValue("The periods that the audit search lacks, with node_id, from, to and reason."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Offboard a person, or read the plan and the report.",
        description="Disables the entity, invalidates its tokens for good, revokes its leases, and withdraws its "
        "shares, wrapped responses, requests and approvals. The caller must be allowed to disable the entity and to "
        "use `sys/leases/revoke-owner`. The report uses `sys/leases/owners`, `sys/who` and `sys/audit-find`.",
    ),
    Path(
        "offboard/{entity_id}/status",
        fields={"entity_id": _ENTITY_ID},
        read=_read_status,
        sudo=True,
        response_fields={"state": _STATE},
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Read whether an offboarding is complete.",
    ),
)
