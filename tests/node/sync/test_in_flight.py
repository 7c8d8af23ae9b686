"""Sync's requests and deliveries recheck what can change while they wait."""

import asyncio
import socket

import pytest

from strongroom_node.engines.kv.engine import VERSIONS
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sync import network
from strongroom_node.system.sync import destinations
from strongroom_node.system.sync.delivery import DestinationSession

pytestmark = pytest.mark.integration


@pytest.fixture
def kind():
    return "azure-kv"


@pytest.fixture
def run_before(monkeypatch):
    """Return a function that awaits a change before the next call of an asynchronous function."""

    def install(owner, name, change):
        original = getattr(owner, name)

        async def call_after_change(*arguments):
            monkeypatch.setattr(owner, name, original)
            await change()
            return await original(*arguments)

        monkeypatch.setattr(owner, name, call_after_change)

    return install


async def test_secret_is_sent_to_a_private_address_only_once_it_is_allowed(sync, node, store, monkeypatch):
    """Only the check sees the private address. The client still connects to the fake, through its proxy."""

    async def resolve_to_loopback(_host, port, **_options):
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", ("127.0.0.1", port))]

    monkeypatch.setattr(network, "getproxies_environment", dict)
    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", resolve_to_loopback)
    await sync.write("app", n=1)
    assert "has a private address" in (await sync.associate("app"))["error"]
    assert store.read_values() == {}
    await node.request("patch", sync.path, allowed_ipv4_addresses=["127.0.0.1/32"])
    assert (await sync.settle(60), store.read_values()) == (["SYNCED"], {"app": '{"n":1}'})


async def test_write_during_a_delivery_is_synced_by_a_later_delivery(synced, store, run_before):
    run_before(DestinationSession, "connect", lambda: synced.write("app", n=3))
    await synced.write("app", n=2)
    await synced.settle()
    assert (await synced.settle(1), store.read_values()) == (["SYNCED"], {"app": '{"n":3}'})


async def test_secret_updated_during_a_failing_sync_is_synced_without_waiting_for_the_backoff(
    synced, store, run_before
):
    async def write_and_reject():
        await synced.write("app", n=3)
        raise BadRequest("rejected")

    run_before(DestinationSession, "connect", write_and_reject)
    await synced.write("app", n=2)
    await synced.settle()
    assert (await synced.settle(1), store.read_values()) == (["SYNCED"], {"app": '{"n":3}'})


async def test_destination_that_is_being_purged_accepts_no_new_association(synced, node, monkeypatch):
    async def return_at_once(*_arguments, **_options):
        pass

    monkeypatch.setattr(destinations, "wait_for_sync_task", return_at_once)
    synced.cloud.is_down = True
    await synced.write("late", n=1)
    await node.request("delete", synced.path, purge=True)
    assert await synced.settle() == ["EXTERNAL_SERVICE_ERROR"]
    with pytest.raises(BadRequest, match="is being deleted"):
        await synced.associate("late")
    assert len(await synced.read_entries()) == 1


async def test_destination_update_is_rejected_after_a_concurrent_update(sync, node, run_before):
    run_before(destinations, "_resolve_location", lambda: node.request("patch", sync.path, custom_tags={"a": "1"}))
    with pytest.raises(BadRequest, match="modified concurrently"):
        await node.request("patch", sync.path, custom_tags={"b": "2"})
    assert (await node.request("read", sync.path)).data["options"]["custom_tags"] == {"a": "1"}


async def test_secret_is_not_associated_if_its_mount_is_disabled_meanwhile(sync, node, run_before):
    await sync.write("app", n=1)
    system = node.core.components.router.find("sys/").engine.system
    run_before(type(system), "run_blocking", lambda: node.request("delete", "sys/mounts/kv"))
    with pytest.raises(NotFound, match="no handler for route"):
        await sync.associate("app")
    assert await sync.read_entries() == []


async def test_missing_kv_version_data_is_an_error_and_does_not_delete_the_remote_secret(synced, node, store):
    view = node.core.components.router.find("kv/").engine.view
    with view.transaction() as tx:
        for key in view.walk(VERSIONS):
            tx.delete(VERSIONS + key)
    await tx.commit()
    await node.request("patch", synced.path, custom_tags={"team": "shop"})
    assert (await synced.settle(), store.read_values()) == (["INTERNAL_VAULT_ERROR"], {"app": '{"n":1}'})


async def test_message_of_an_unexpected_error_is_not_shown(synced, run_before):
    async def fail():
        raise ValueError("MARKED")

    run_before(DestinationSession, "connect", fail)
    await synced.write("app", n=2)
    assert await synced.settle() == ["INTERNAL_VAULT_ERROR"]
    assert (await synced.read_entries())[0]["error"] == "internal error: ValueError"
