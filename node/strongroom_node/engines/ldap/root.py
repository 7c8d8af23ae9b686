"""Rotate the password of the bind account."""

from functools import partial
from typing import Final

from strongroom_node.engines.ldap.accounts import AccountRotation, find_by_bind_name
from strongroom_node.engines.ldap.engine import LDAPSecretsEngine
from strongroom_node.engines.ldap.records import CONFIG
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.rotation.password_schedule import RotationScheduler
from strongroom_node.sdk.tasks import TaskType

TASK_NAME: Final = "binddn"
SCHEDULER: Final = RotationScheduler("rotate-root", CONFIG, noun="configuration")


async def _rotate(engine: LDAPSecretsEngine, name: str, *, is_task: bool = False) -> None:
    async with SCHEDULER.get_lock(engine, name):
        dn = await find_by_bind_name(engine, engine.get_config().bind_name)
        store_passwords = partial(SCHEDULER.store_step, engine, name, is_task=is_task)
        await AccountRotation(engine, dn, store_passwords, is_root=True).run(engine.get_config().passwords)


async def _rotate_now(engine: LDAPSecretsEngine, _request: Request) -> Response | None:
    engine.system.get_health_tracker().require_reachable()
    await _rotate(engine, TASK_NAME)
    return None


ROTATE: Final = TaskType(SCHEDULER.task, partial(SCHEDULER.run_task, partial(_rotate, is_task=True)))

PATHS = (
    Path(
        "rotate-root",
        update=_rotate_now,
        where=Where.ACTIVE,
        help="Rotate the password of binddn. Only this mount has the new password.",
        title="Rotate the bind password",
    ),
)
