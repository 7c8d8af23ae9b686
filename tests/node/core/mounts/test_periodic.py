"""The periodic hooks of mounted engines."""

import asyncio

from support.harness.mounted import build_mount

from strongroom_node.core.mounts import periodic as periodic_module
from strongroom_node.core.mounts.periodic import PeriodicRunner
from strongroom_node.core.mounts.router import Route
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.path import Path, PathTable
from strongroom_node.sdk.response import Response
from strongroom_storage.errors import NotActive


class PeriodicHarness:
    """Mounts whose periodic hooks the test supplies. `visited` lists the hooks that ran."""

    def __init__(self, **works):
        self.visited = []
        self.works = works
        self.table = {f"{name}/": self._mount(name) for name in works}

    def _mount(self, name):
        mount = build_mount(name)
        return type(mount)(uuid=name, path=f"{name}/", type=name, accessor=name, tainted=name == "tainted")

    def all(self):
        return self.table

    def route_of(self, mount):
        work = self.works[mount.type]
        if isinstance(work, Exception):
            raise work

        async def run(_engine):
            self.visited.append(mount.type)
            if work is not None:
                await work()

        kind = EngineType(mount.type, "", create=None, periodic=None if mount.type == "idle" else run)
        return Route(mount=mount, type=kind, engine=None, table=PathTable(()))

    async def run_hooks(self):
        await PeriodicRunner(self, self.route_of, is_on_hold=lambda _mount: False).run_hooks()
        return self.visited


async def test_hooks_run_only_for_untainted_mounts_that_declare_one():
    assert await PeriodicHarness(one=None, idle=None, tainted=None, two=None).run_hooks() == ["one", "two"]


async def test_failing_hook_does_not_block_other_hooks():
    async def broken():
        raise ZeroDivisionError

    async def standby():
        raise NotActive("not active")

    harness = PeriodicHarness(unknown=BadRequest("no such type"), broken=broken, standby=standby, last=None)
    assert await harness.run_hooks() == ["broken", "standby", "last"]


async def test_slow_hook_is_cancelled_after_its_timeout(monkeypatch):
    monkeypatch.setattr(periodic_module, "HOOK_TIMEOUT_SECONDS", 0.0)
    cancelled = []

    async def slow():
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            cancelled.append("slow")
            raise

    assert await PeriodicHarness(slow=slow, last=None).run_hooks() == ["slow", "last"]
    assert cancelled == ["slow"]


async def test_slow_hook_does_not_delay_other_hooks(monkeypatch):
    monkeypatch.setattr(periodic_module, "HOOK_WAIT_SECONDS", 0.0)
    others = asyncio.Event()

    async def slow():
        await others.wait()

    async def last():
        others.set()

    assert await PeriodicHarness(slow=slow, also_slow=slow, last=last).run_hooks() == ["slow", "also_slow", "last"]


async def test_mount_can_be_removed_while_another_hook_runs():
    async def remove():
        harness.table = {}

    harness = PeriodicHarness(one=remove, two=None)
    assert await harness.run_hooks() == ["one"]


async def test_periodic_background_task_runs_only_while_unsealed(node):
    assert "periodic" in node.core.duties
    await node.core.seal_manager.seal()
    assert not await node.core.duties.join()


async def test_mount_disabled_while_periodic_hooks_run_is_skipped_and_stays_unrouted(node):
    others, visited = {"one/": "two", "two/": "one"}, []

    async def disable_the_other(engine):
        visited.append(engine.mount.path)
        if len(visited) == 1:
            await node.request("delete", f"sys/mounts/{others[engine.mount.path]}")

    async def handle(_engine, _request):
        return Response(data={})

    paths = (Path("x", read=handle),)
    node.core.components.plugins.register(EngineType("due", "", create=Engine, paths=paths, periodic=disable_the_other))
    for name in others.values():
        await node.request("update", f"sys/mounts/{name}", type="due")
    await node.core.periodic.run_hooks()
    assert isinstance(await node.expect_error("read", f"{others[visited[0]]}/x"), NotFound)
    assert len(visited) == 1
