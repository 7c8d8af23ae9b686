"""Root credentials of connections: rotating and reading them."""

from functools import partial
from typing import Final

from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.events import emit_events, send_events_on_failure
from strongroom_node.engines.database.external_rotation import rotate_root
from strongroom_node.engines.database.password_rotation import PasswordRotation
from strongroom_node.engines.database.records import CONFIGS
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.rotation.password_schedule import RotationScheduler
from strongroom_node.sdk.rotation.passwords import Passwords
from strongroom_node.sdk.tasks import TaskType

ROTATE_AFTER_READ_SECONDS: Final = 3600.0
"""A root password is rotated this long after an operator reads it."""

SCHEDULER: Final = RotationScheduler(
    "rotate-root",
    CONFIGS,
    noun="connection",
    get_system_name=lambda name, _config: name,
    on_rotated=lambda engine, tx, name: emit_events(engine, tx, name, "rotate-root"),
)


async def _rotate(engine: DatabaseEngine, name: str, *, is_task: bool = False) -> str:
    """Rotate the root password of a connection. Return a warning, or an empty string if there is none."""
    async with SCHEDULER.get_lock(engine, name), send_events_on_failure(engine, name, "rotate-root-fail"):
        config = CONFIGS.get(engine.view, name)
        if config is None:
            return ""
        if not config.username:
            raise BadRequest("unable to rotate root credentials: no username in configuration")
        if config.is_external:
            await rotate_root(engine, name, partial(SCHEDULER.store_step, engine, name, is_task=is_task))
            return ""

        async def store(before: Passwords, after: Passwords) -> None:
            await SCHEDULER.store_step(engine, name, before, after, is_task=is_task)
            engine.get_database(name)  # queued requests log in with the password just stored

        database = engine.get_database(name)
        rotation = PasswordRotation(engine, database, config.root_rotation_statements, {}, store)
        await rotation.run(config.root)
        return rotation.warning


async def _rotate_now(engine: DatabaseEngine, request: Request) -> Response | None:
    name = CONFIGS.key(request)
    engine.get_config(name)
    warning = await _rotate(engine, name)
    return build_warning_response(warning) if warning else None


async def _read_password_and_schedule_rotation(engine: DatabaseEngine, request: Request) -> Response | None:
    """Return the root password to an operator, and schedule its rotation within an hour."""
    name = CONFIGS.key(request)
    config = CONFIGS.get(engine.view, name)
    if config is None:
        raise NotFound
    if config.hide_root:
        raise BadRequest("the root password cannot be read: hide_root is set for this connection")
    current_account, next_password = config.root.current_account, config.root.pending_password
    data = {"username": current_account.username, "password": current_account.password}
    if not config.username or (config.is_external and not current_account.password):  # every rotation would fail
        return Response(data=data, warnings=["no rotation is scheduled: the connection lacks a username or a password"])
    task, rotate_at = engine.system.get_task(ROTATION_TASK.name, name), engine.system.now() + ROTATE_AFTER_READ_SECONDS
    if task is None or task.at > rotate_at:  # repeated reads must not postpone the rotation
        with engine.view.transaction() as tx:
            engine.system.schedule(tx, ROTATION_TASK.name, name, rotate_at, name)
        await tx.commit()
    return Response(data={**data, "next_password": next_password} if next_password else data)


ROTATION_TASK: Final = TaskType(SCHEDULER.task, partial(SCHEDULER.run_task, partial(_rotate, is_task=True)))

PATHS = (
    Path(
        "rotate-root/{name}",
        update=_rotate_now,
        fields={"name": Text("Name of the connection.", values_from="config")},
        help="Rotate the password of a connection's root user.",
        title="Rotate the root password",
    ),
    Path(
        "root-creds/{name}",
        read=_read_password_and_schedule_rotation,
        sudo=True,
        where=Where.ACTIVE,
        response_fields={"username": Text("Name of the user."), "password": Text("Password of the user.", secret=True)},
        fields={"name": Text("Name of the connection.", values_from="config")},
        side_effects=True,
        reaches=(
            Equivalent(Operation.READ, "config/{name}"),
            Equivalent(Operation.UPDATE, "rotate-root/{name}", applies_to=Operation.READ),
        ),
        read_exposure=Exposure.STATIC_SECRET,
        help="Read the password of a connection's root user. It is rotated an hour later.",
        title="Read the root password",
        ui_shown_if=({"hide_root": False},),
    ),
)
