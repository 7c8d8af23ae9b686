"""Tenants cannot take the watches that other tenants and root need."""

import asyncio

import pytest

from strongroom_node.sdk.errors import TooManyRequests, Unavailable
from strongroom_node.watch import registry as registry_module
from strongroom_node.watch.protocol import SEALED, NodeState
from strongroom_node.watch.registry import Watch, WatchRegistry


@pytest.fixture
async def registry(monkeypatch):
    monkeypatch.setattr(registry_module, "WATCHES_MAX", 4)
    monkeypatch.setattr(registry_module, "PATH_CHARACTERS_MAX", 400)
    registry = WatchRegistry()
    running = asyncio.create_task(registry.run(lambda: NodeState(0, is_read_unavailable=False)))
    await asyncio.sleep(0)
    yield registry
    running.cancel()
    await asyncio.wait([running])


async def add_watch(registry, tenant, path_characters=1):
    async def add():
        registry.add(Watch(registry, tenant, 60, None, None, path_characters=path_characters, tenant=tenant))

    await asyncio.create_task(add())


async def test_tenant_gets_a_quarter_of_the_watches_and_of_the_path_characters(registry):
    with pytest.raises(TooManyRequests, match="this top-level namespace"):
        await add_watch(registry, "a", 101)
    await add_watch(registry, "a", 100)
    await add_watch(registry, "b")
    with pytest.raises(TooManyRequests, match="this top-level namespace"):
        await add_watch(registry, "b")


@pytest.mark.guarantee(label="G41")
async def test_all_tenants_leave_a_quarter_of_the_watches_to_root(registry):
    for tenant in "abc":
        await add_watch(registry, tenant)
    with pytest.raises(TooManyRequests, match="other than root"):
        await add_watch(registry, "d")
    await add_watch(registry, "")
    assert len(registry) == 4


async def test_closed_registry_rejects_a_watch(registry):
    registry.close(SEALED)
    with pytest.raises(Unavailable):
        await add_watch(registry, "")
