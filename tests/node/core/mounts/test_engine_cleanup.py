"""Closing engines that hold external resources."""

import asyncio

import pytest
from structlog.testing import capture_logs

from strongroom_node.core.mounts import engine_cleanup as closing_module
from strongroom_node.core.mounts.engine_cleanup import close_in_background
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import Sealed
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.response import Response


class ConnectedEngine(Engine):
    """An engine that holds a connection after its first request."""

    opened = 0

    async def close(self):
        type(self).opened -= 1


async def _connect(engine, _request):
    type(engine).opened += 1
    return Response(data={"path": engine.mount.path})


@pytest.fixture
async def engine_class(node):
    """Mount an engine that holds one connection, and return its class, which counts the open connections."""
    engine_type = type("Holding", (ConnectedEngine,), {})
    node.core.components.plugins.register(
        EngineType("holding", "", create=engine_type, paths=(Path("use", read=_connect),))
    )
    await node.request("update", "sys/mounts/held", type="holding")
    await node.request("read", "held/use")
    assert engine_type.opened == 1
    return engine_type


async def _settle():
    await asyncio.sleep(0)
    await asyncio.sleep(0)


async def test_an_engine_is_closed_when_its_mount_is_tuned(node, engine_class):
    await node.request("update", "sys/mounts/held/tune", description="another")
    await _settle()
    assert engine_class.opened == 0
    await node.request("read", "held/use")
    assert engine_class.opened == 1


async def test_an_engine_is_closed_when_its_mount_is_moved(node, engine_class):
    await node.request("update", "sys/remount", **{"from": "held", "to": "moved"})
    async with asyncio.timeout(60):
        while "moved/" not in node.core.components.mounts.all():
            await asyncio.sleep(0)
    await _settle()
    assert engine_class.opened == 0
    assert (await node.request("read", "moved/use")).data == {"path": "moved/"}


async def test_an_engine_is_closed_when_its_mount_is_disabled(node, engine_class):
    await node.request("delete", "sys/mounts/held")
    await _settle()
    assert engine_class.opened == 0


async def test_an_engine_is_closed_before_the_node_is_sealed(node, engine_class):
    await node.core.seal_manager.seal()
    assert engine_class.opened == 0


async def test_engine_is_closed_when_the_node_steps_down(node, engine_class):
    await node.core.active_duties.stop()
    await _settle()
    assert engine_class.opened == 0
    await node.request("read", "held/use")  # a standby serves reads too
    assert engine_class.opened == 1


async def test_no_engine_is_created_while_the_router_closes(node, engine_class):
    close_task = asyncio.create_task(node.core.components.router.close())
    await asyncio.sleep(0)
    assert isinstance(await node.expect_error("read", "held/use"), Sealed)
    await close_task
    node.core.components.router.reopen()
    await node.request("read", "held/use")
    assert engine_class.opened == 1


async def test_engine_that_hangs_or_fails_to_close_does_not_block_others(monkeypatch):
    monkeypatch.setattr(closing_module, "CLOSE_TIMEOUT_SECONDS", 0.0)
    closed = []

    class Hangs(Engine):
        def __init__(self):
            pass

        async def close(self):
            await asyncio.Event().wait()

    class Fails(Hangs):
        async def close(self):
            raise ZeroDivisionError

    class Closes(Hangs):
        async def close(self):
            closed.append(self)

    tasks = BackgroundTasks()
    with capture_logs() as logs:
        for engine in (Hangs(), Fails(), Closes()):
            close_in_background(engine, f"{type(engine).__name__}/", tasks)
        await tasks.join()
    assert len(closed) == 1
    assert {entry["path"]: entry["event"] for entry in logs} == {
        "Hangs/": "closing an engine timed out",
        "Fails/": "closing an engine failed",
    }
