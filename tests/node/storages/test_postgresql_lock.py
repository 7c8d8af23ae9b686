"""`storage "postgresql"` with `ha_storage "consul"`."""

import time

import pytest
from support.fakes.consul import FakeConsul
from support.fakes.vault import running_fake
from support.harness.clusters.cluster import STATIC_SEAL
from support.harness.clusters.database_cluster import running_database_cluster
from support.servers.databases.postgres import running_postgres

KEY = "vault/core/lock"


def is_held_by(fake, node):
    key = fake.keys.get(KEY)
    return key is not None and bool(key.session) and str(node.port) in key.value.decode()


@pytest.mark.integration
def test_consul_lock_follows_the_leader_through_a_step_down(tmp_path):
    fake = FakeConsul(now=time.monotonic)
    with running_fake(vault=fake), running_postgres() as server:
        lock = f'ha_storage "consul" {{{{ address = "{fake.address}" path = "vault/" }}}}\n'
        with running_database_cluster(tmp_path, server.url, 2, seal=STATIC_SEAL + lock) as cluster:
            first = cluster.leader()
            # The cluster was initialized without the lock. A node that took it first cannot lead, and releases it.
            with fake.changed:
                assert fake.changed.wait_for(lambda: is_held_by(fake, first), 60)
            while (second := cluster.leader()) is first:  # a busy machine may take too long to take over
                assert first.request("PUT", "sys/step-down", token=cluster.token).status in {204, 503}
            assert str(second.port) in fake.keys[KEY].value.decode()
            assert "not available" not in second.log
