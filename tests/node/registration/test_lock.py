"""The lock key in Consul, against a fake agent that follows Consul's documentation. Its sessions never expire."""

import json
from contextlib import asynccontextmanager

import msgspec
import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs
from support.fakes.consul import FakeConsul, Key, Session
from support.fakes.vault import FakeResponse, running_fake
from support.harness.polling import wait_until

from strongroom_node.registration import lock
from strongroom_node.registration.agent import ConsulAgent
from strongroom_node.registration.lock import ConsulLock, LockHolder
from strongroom_node.sdk.concurrency.background import BackgroundTasks

KEY = "vault/core/lock"
VAULT_FLAGS = 3304740253564472344
OWN = LockHolder("https://vault:8200", "cluster", "n1", "one:8201", term=5)
PREDECESSOR = replace(OWN, node_id="n0", cluster_address="zero:8201", term=4)
encode = msgspec.json.encode


@pytest.fixture
def consul(monkeypatch):
    monkeypatch.setattr(lock, "POLL_INTERVAL_SECONDS", 0.001)
    monkeypatch.setattr(lock, "RETRY_SECONDS", 0.001)
    with running_fake(vault=FakeConsul()) as fake:
        yield fake


@asynccontextmanager
async def holding(consul):
    """Run the lock of an active node, and yield its duties and its lifetime tasks."""
    consul_lock = ConsulLock(ConsulAgent(consul.address), KEY)
    consul_lock.record_leader(PREDECESSOR.node_id, PREDECESSOR.cluster_address)
    duties = BackgroundTasks()
    lifetime_tasks = BackgroundTasks()
    lifetime_tasks.spawn("lock", consul_lock.run(lambda: OWN))
    duties.spawn("lock", consul_lock.hold())
    try:
        yield duties, lifetime_tasks
    finally:
        await duties.stop()
        await lifetime_tasks.stop()


def occupy_key(consul, value):
    consul.sessions["other"] = Session(ttl=15, delay=0, renewed=0)
    consul.keys[KEY] = Key(value, "other")


def is_watching(consul):
    return consul.requests and f"index={consul.keys.get(KEY, Key()).index}&" in consul.requests[-1].path


async def wait_until_held(consul):
    await wait_until(lambda: is_watching(consul) and consul.keys[KEY].session not in {"", "other"})
    assert consul.keys[KEY].value == encode(OWN)


async def test_key_names_the_active_node_and_keeps_vaults_flags_after_its_release(consul):
    async with holding(consul):
        await wait_until_held(consul)
        key = consul.keys[KEY]
        assert (json.loads(key.value)["holder"], key.flags) == (OWN.api_address, VAULT_FLAGS)
        assert f"PUT session/renew/{key.session}" in consul.paths()
    assert (key.session, key.value, key.flags, consul.sessions) == ("", b"", VAULT_FLAGS, {})


async def test_key_is_released_at_shutdown(consul):
    async with holding(consul) as (_, lifetime_tasks):
        await wait_until_held(consul)
        await lifetime_tasks.stop()
        assert not consul.sessions


@pytest.mark.parametrize("holder", [PREDECESSOR, replace(OWN, term=4), OWN], ids=["peer", "restart", "same term"])
async def test_key_is_taken_from_a_former_leader(consul, holder):
    occupy_key(consul, encode(holder))
    async with holding(consul):
        await wait_until_held(consul)


@pytest.mark.parametrize(
    "value",
    [
        pytest.param(b"0b1d7c5e-8a9f-4c3d-b2e1-6f5a4d3c2b1a", id="Vault"),
        pytest.param(b"", id="empty"),
        pytest.param(encode({"holder": OWN.api_address}), id="0.7.0"),
        pytest.param(encode(replace(PREDECESSOR, cluster_id="other")), id="other cluster"),
        pytest.param(encode(replace(PREDECESSOR, node_id="n2")), id="copy with other node IDs"),
        pytest.param(encode(replace(PREDECESSOR, cluster_address="copy:8201")), id="copy of the predecessor"),
        pytest.param(encode(replace(OWN, cluster_address="copy:8201")), id="copy of this node"),
        pytest.param(encode(replace(PREDECESSOR, term=6)), id="successor"),
    ],
)
async def test_key_of_any_other_holder_is_acquired_only_after_its_session_expires(consul, value):
    occupy_key(consul, value)
    async with holding(consul):
        await wait_until(lambda: is_watching(consul))
        assert consul.keys[KEY] == Key(value, "other")
        consul.invalidate_session("other")
        await wait_until_held(consul)


async def test_invalidated_session_is_replaced(consul):
    async with holding(consul):
        await wait_until_held(consul)
        consul.invalidate_session(consul.keys[KEY].session)
        consul.now = lambda: 1.0  # after the lock delay
        await wait_until_held(consul)


async def test_failed_and_malformed_responses_are_retried_and_logged_once(consul):
    consul.faults = [FakeResponse(500, b"No cluster leader"), FakeResponse(200, b"<html>"), FakeResponse(200, b"{}")]
    consul.faults += [FakeResponse(200, b'{"ID": "expired"}'), FakeResponse(200, b"<html>")]
    with capture_logs() as logs:
        async with holding(consul):
            await wait_until_held(consul)
    events = [entry["event"] for entry in logs]
    assert events == ["cannot acquire the consul lock", "consul lock acquired", "consul lock released"]


async def test_duties_stop_without_waiting_for_a_hanging_consul(consul):
    async with holding(consul) as (duties, _):
        await wait_until_held(consul)
        with consul.changed:  # blocks every request
            await duties.stop()
        await wait_until(lambda: not consul.sessions)  # the release has not timed out
