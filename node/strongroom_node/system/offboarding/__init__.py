"""Offboarding of a person. See ADR 0090."""

from typing import TYPE_CHECKING, Final

from strongroom_node.core.offboarding.service import TASK_KIND
from strongroom_node.sdk.tasks import TaskType

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def _run_task(engine: "SystemEngine", entity_id: str) -> None:
    await engine.components.offboarding.revoke_holdings(entity_id)


TASK: Final = TaskType(TASK_KIND, _run_task)
