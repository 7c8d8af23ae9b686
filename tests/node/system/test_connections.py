"""`sys/connections`, with the example engine as the one that speaks to a system outside."""

from dataclasses import replace

import msgspec
import pytest
from support.fakes.accounts import KEY, FakeAccounts
from support.fakes.example_engine import ENGINE
from support.harness.node import running_node

from strongroom_node.runtime.gauges import UsageCollector, collect_cheap_readings
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.errors import FrameInvalid


@pytest.fixture
async def server():
    async with FakeAccounts() as made:
        yield made


@pytest.fixture
async def node(server):
    async with running_node() as made:
        made.core.components.plugins.register(ENGINE)
        await made.request("update", "sys/mounts/accounts", type="example")
        await made.request("update", "accounts/config", host="127.0.0.1", port=server.port, key=KEY)
        await made.request("update", "accounts/roles/dev", group="people", ttl="1s")
        yield made


async def shown(node):
    (found,) = (await node.request("read", "sys/connections")).data["connections"]
    return found


def gauges(readings):
    return {
        reading.name.removeprefix("connections."): reading.value
        for reading in readings
        if reading.name.startswith("connections.")
    }


async def counted(node):
    """What is counted from time to time: there may be a million leases."""
    metrics = Metrics()
    await UsageCollector(node.core, metrics).count()
    return gauges(metrics.usage)


async def test_a_system_is_shown_before_it_was_asked(node):
    assert await shown(node) == {
        "mount": "accounts/",
        "connection": "",
        "state": "unused",
        "since": None,
        "error": "",
        "next_try": None,
        "requests_waiting": 0,
        "leases_waiting": 0,
    }
    assert not gauges(collect_cheap_readings(node.core))


async def test_an_outage_is_shown_with_the_leases_that_wait(node, server):
    await node.request("read", "accounts/creds/dev")
    assert (await shown(node))["state"] == "ok"
    assert gauges(collect_cheap_readings(node.core)) == {"up": 1}
    assert await counted(node) == {"held_leases": 0}
    await server.close()
    node.time += 10
    await node.core.components.expiration.revoke_all_due()
    found = await shown(node)
    assert (found["state"], found["leases_waiting"]) == ("away", 1)
    assert found["since"] == "2023-11-14T22:13:30Z"
    assert found["next_try"] == "2023-11-14T22:13:31Z"
    assert gauges(collect_cheap_readings(node.core)) == {"up": 0}
    assert await counted(node) == {"held_leases": 1}
    await node.expect_error("read", "accounts/creds/dev")
    await server.open()
    await node.request("update", "accounts/config", key=KEY)
    await node.request("read", "accounts/creds/dev")  # at once, since the settings were written
    assert (await shown(node))["state"] == "ok"


async def test_a_system_that_refuses_the_engine_is_told_from_one_that_is_away(node):
    await node.request("update", "accounts/config", key="other")
    assert isinstance(await node.expect_error("read", "accounts/creds/dev"), SystemRejected)
    found = await shown(node)
    assert (found["state"], found["error"]) == ("refused", "wrong key")
    assert gauges(collect_cheap_readings(node.core)) == {"up": 0}


async def test_what_was_known_ends_with_the_mount(node):
    await node.request("read", "accounts/creds/dev")
    await node.request("delete", "sys/mounts/accounts")
    assert (await node.request("read", "sys/connections")).data == {"connections": []}


@pytest.mark.parametrize(
    ("fails", "error"),
    [
        ("create", BadRequest("plugin not found")),
        ("connections", FrameInvalid()),
        ("connections", msgspec.DecodeError()),
    ],
)
async def test_a_mount_that_cannot_be_read_hides_no_other(node, fails, error):
    """Its plugin was uninstalled, or its configuration damaged; the metrics go on."""

    def fail(_engine):
        raise error

    node.core.components.plugins.register(replace(ENGINE, name="broken"))
    await node.request("update", "sys/mounts/a", type="broken")
    node.core.components.plugins.register(replace(ENGINE, name="broken", **{fails: fail}))
    await node.request("update", "sys/mounts/a/tune", description="made anew")
    await node.request("read", "accounts/creds/dev")
    assert (await shown(node))["mount"] == "accounts/"
    assert gauges(collect_cheap_readings(node.core)) == {"up": 1}
    assert await counted(node) == {"held_leases": 0}
