"""`sys/connections`, with the example engine as the client of an external system."""

from dataclasses import replace

import msgspec
import pytest
from support.fakes.accounts import KEY, FakeAccounts
from support.fakes.example_engine import ENGINE
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node

from strongroom_node.runtime.gauges import UsageCollector, collect_readings_without_scan
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.errors import FrameInvalid


@pytest.fixture
async def server():
    async with FakeAccounts() as accounts:
        yield accounts


@pytest.fixture
async def node(server):
    async with running_node() as running:
        running.core.components.plugins.register(ENGINE)
        await running.request("update", "sys/mounts/accounts", type="example")
        await running.request("update", "accounts/config", host="127.0.0.1", port=server.port, key=KEY)
        await running.request("update", "accounts/roles/dev", group="people", ttl="1s")
        yield running


async def read_connection(node):
    (connection,) = (await node.request("read", "sys/connections")).data["connections"]
    return connection


def select_gauges(readings):
    return {
        reading.name.removeprefix("connections."): reading.value
        for reading in readings
        if reading.name.startswith("connections.")
    }


async def collect_periodic_gauges(node):
    """Return the gauges that are collected only periodically, because there may be a million leases."""
    usage = UsageCollector(node.core, Metrics())
    await usage.refresh_gauges()
    return select_gauges(usage.readings)


async def test_connection_state_is_reported_as_unused_before_the_first_call(node):
    assert await read_connection(node) == {
        "mount": "accounts/",
        "connection": "",
        "state": "unused",
        "since": None,
        "error": "",
        "next_try": None,
        "requests_waiting": 0,
        "leases_waiting": 0,
    }
    assert not select_gauges(collect_readings_without_scan(node.core))


async def test_outage_is_reported_with_the_number_of_waiting_leases(node, server):
    await node.request("read", "accounts/creds/dev")
    assert (await read_connection(node))["state"] == "ok"
    assert select_gauges(collect_readings_without_scan(node.core)) == {"up": 1}
    assert await collect_periodic_gauges(node) == {"held_leases": 0}
    await server.close()
    node.time += 10
    await revoke_all_due(node.core.components.expiration)
    connection = await read_connection(node)
    assert (connection["state"], connection["leases_waiting"]) == ("away", 1)
    assert connection["since"] == "2023-11-14T22:13:30Z"
    assert connection["next_try"] == "2023-11-14T22:13:31Z"
    assert select_gauges(collect_readings_without_scan(node.core)) == {"up": 0}
    assert await collect_periodic_gauges(node) == {"held_leases": 1}
    await node.expect_error("read", "accounts/creds/dev")
    await server.open()
    await node.request("update", "accounts/config", key=KEY)
    await node.request("read", "accounts/creds/dev")  # no backoff, because the configuration was written
    assert (await read_connection(node))["state"] == "ok"


async def test_rejected_credentials_are_distinguished_from_an_outage(node):
    await node.request("update", "accounts/config", key="other")
    assert isinstance(await node.expect_error("read", "accounts/creds/dev"), SystemRejected)
    connection = await read_connection(node)
    assert (connection["state"], connection["error"]) == ("refused", "wrong key")
    assert select_gauges(collect_readings_without_scan(node.core)) == {"up": 0}


async def test_connection_is_removed_with_its_mount(node):
    await node.request("read", "accounts/creds/dev")
    await node.request("delete", "sys/mounts/accounts")
    assert (await node.request("read", "sys/connections")).data == {"connections": []}


@pytest.mark.parametrize(
    ("failing_hook", "error"),
    [
        ("create", BadRequest("plugin not found")),
        ("list_external_systems", FrameInvalid()),
        ("list_external_systems", msgspec.DecodeError()),
    ],
)
async def test_unreadable_mount_does_not_hide_the_others(node, failing_hook, error):
    """Its plugin was uninstalled, or its configuration is corrupt. The metrics are still collected."""

    def fail(_engine):
        raise error

    node.core.components.plugins.register(replace(ENGINE, name="broken"))
    await node.request("update", "sys/mounts/a", type="broken")
    node.core.components.plugins.register(replace(ENGINE, name="broken", **{failing_hook: fail}))
    await node.request("update", "sys/mounts/a/tune", description="reloaded")
    await node.request("read", "accounts/creds/dev")
    assert (await read_connection(node))["mount"] == "accounts/"
    assert select_gauges(collect_readings_without_scan(node.core)) == {"up": 1}
    assert await collect_periodic_gauges(node) == {"held_leases": 0}
