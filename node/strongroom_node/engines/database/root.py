"""Root credentials of connections: rotating and reading them."""

from typing import Final

from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.password_rotation import (
    REQUEST_TIMEOUT_SECONDS,
    PasswordRotation,
    compute_next_rotation,
    find_next_window,
)
from strongroom_node.engines.database.records import CONFIGS
from strongroom_node.sdk.errors import BadRequest, NotFound, Unavailable
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_empty_response
from strongroom_node.sdk.rotation import Passwords
from strongroom_node.sdk.tasks import TaskType

ROTATE_AFTER_READ_SECONDS: Final = 3600.0
"""A root password is rotated this long after an operator reads it."""


async def _rotate(engine: DatabaseEngine, name: str, *, is_task: bool = False) -> str:
    """Rotate the password, and return a warning or ""."""
    async with engine.get_rotation_lock(f"root/{name}"):
        config = CONFIGS.get(engine.view, name)
        if config is None:
            return ""

        async def store(before: Passwords, after: Passwords) -> None:
            with engine.view.transaction() as tx:
                current = CONFIGS.get(tx, name)
                if current is None or current.root != before:
                    raise Unavailable("the connection was modified concurrently")
                CONFIGS.put(tx, name, current, current.with_rotation_step(after))
                if not is_task:
                    now = engine.system.now()
                    at = (
                        now + REQUEST_TIMEOUT_SECONDS
                        if after.next
                        else compute_next_rotation(*current.rotation_times, now)
                    )
                    engine.system.schedule(tx, ROTATE.name, name, at, name)
            await tx.commit()
            engine.get_database(name)  # queued requests log in with the password just stored

        database = engine.get_database(name)
        rotation = PasswordRotation(engine, database, config.root_rotation_statements, {}, store)
        await rotation.run(config.root)
        return rotation.warning


async def _run_scheduled_rotation(engine: DatabaseEngine, name: str) -> float | None:
    config, now = CONFIGS.get(engine.view, name), engine.system.now()
    if config is None:
        return None
    _, schedule, window = config.rotation_times
    if later := find_next_window(schedule, window, config.root, now):
        return later
    await _rotate(engine, name, is_task=True)
    return compute_next_rotation(*config.rotation_times, engine.system.now()) or None


async def _rotate_now(engine: DatabaseEngine, request: Request) -> Response | None:
    name = CONFIGS.key(request)
    engine.get_database(name)
    warning = await _rotate(engine, name)
    return build_empty_response(warning) if warning else None


async def _read_password_and_schedule_rotation(engine: DatabaseEngine, request: Request) -> Response | None:
    """Return the root password to an operator, and schedule its rotation within an hour."""
    name = CONFIGS.key(request)
    config = CONFIGS.get(engine.view, name)
    if config is None:
        raise NotFound
    if config.hide_root:
        raise BadRequest("hide_root was set for this connection")
    task, at = engine.system.task(ROTATE.name, name), engine.system.now() + ROTATE_AFTER_READ_SECONDS
    if task is None or task.at > at:  # repeated reads must not postpone the rotation
        with engine.view.transaction() as tx:
            engine.system.schedule(tx, ROTATE.name, name, at, name)
        await tx.commit()
    account, next_password = config.root.given, config.root.next
    data = {"username": account.username, "password": account.password}
    return Response(data={**data, "next_password": next_password} if next_password else data)


ROTATE: Final = TaskType("rotate-root", _run_scheduled_rotation)

PATHS = (
    Path(
        "rotate-root/{name}",
        update=_rotate_now,
        fields={"name": Text("Name of the connection.", of="config")},
        help="Rotate the password of a connection's root user.",
    ),
    Path(
        "root-creds/{name}",
        read=_read_password_and_schedule_rotation,
        sudo=True,
        where=Where.ACTIVE,
        answer={"username": Text("Name of the user."), "password": Text("Password of the user.", secret=True)},
        fields={"name": Text("Name of the connection.", of="config")},
        side_effects=True,
        help="Read the password of a connection's root user. It is rotated an hour later.",
    ),
)
