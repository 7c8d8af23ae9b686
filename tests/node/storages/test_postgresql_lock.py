"""`storage "postgresql"` with `ha_storage "consul"`."""

import json
import time

import pytest
from support.fakes.consul import FakeConsul, Key
from support.fakes.vault import running_fake
from support.harness.clusters.cluster import SHAMIR
from support.harness.clusters.database_cluster import DatabaseCluster
from support.servers.databases.postgres import running_postgres
from support.servers.released import PREVIOUS, ReleaseMissing, unpack

pytestmark = pytest.mark.integration

KEY = "vault/core/lock"


@pytest.fixture
def consul():
    """Yield a Consul whose clock is so slow that no session expires during a test."""
    with running_fake(vault=FakeConsul(now=lambda: time.monotonic() / 100)) as fake:
        yield fake


@pytest.fixture
def cluster(tmp_path, consul):
    stanza = f'ha_storage "consul" {{ address = "{consul.address}" path = "vault/" }}\n'
    with running_postgres() as server:
        cluster = DatabaseCluster(tmp_path, server.url, 2, SHAMIR, extra=stanza)
        try:
            yield cluster
        finally:
            cluster.close()


def wait_until_active_with_key(cluster, consul, node):
    def holds_key():
        with consul.changed:
            key = consul.keys.get(KEY, Key())
            return key.session and json.loads(key.value)["holder"] == node.address

    cluster.wait(lambda: cluster.health(node) == 200 and holds_key(), f"{node.name} is active and holds the key")


def test_key_follows_the_leader_through_a_step_down_a_pause_and_a_kill(cluster, consul):
    first, second = cluster
    cluster.bootstrap()
    wait_until_active_with_key(cluster, consul, first)
    cluster.activate(second)
    wait_until_active_with_key(cluster, consul, second)
    session = consul.keys[KEY].session
    cluster.pause(second)
    wait_until_active_with_key(cluster, consul, first)
    cluster.resume(second)
    cluster.wait(lambda: session not in consul.sessions, "the former leader has destroyed its session")
    cluster.root(second, "GET", "sys/mounts")
    cluster.kill(first)
    wait_until_active_with_key(cluster, consul, second)
    assert cluster.stop(second) == 0
    assert not consul.keys[KEY].session
    assert "not available" not in second.log


def test_step_down_seal_unseal_and_failover_work_while_consul_hangs(cluster, consul):
    first, second = cluster
    cluster.bootstrap()
    wait_until_active_with_key(cluster, consul, first)
    with consul.changed:  # blocks every request
        cluster.activate(second)
        cluster.root(second, "PUT", "sys/seal")
        assert cluster.leader() is first
        cluster.unseal(second)
        cluster.kill(first)
        assert cluster.leader() is second
    wait_until_active_with_key(cluster, consul, second)


@pytest.mark.slow
def test_leadership_passes_to_and_from_a_node_of_the_previous_release(cluster, consul, tmp_path_factory):
    old, new = cluster
    try:
        old.binary = unpack(tmp_path_factory.mktemp("release"), PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    cluster.bootstrap()
    for node in (new, old, new):
        cluster.activate(node)
        wait_until_active_with_key(cluster, consul, node)
    cluster.stop(new)
    wait_until_active_with_key(cluster, consul, old)
