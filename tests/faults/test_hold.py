"""The hold after a takeover on a real cluster: through workers and standbys, and across a failover."""

import base64

import msgspec
import pytest
from support.fakes.rabbitmq import running_rabbitmq
from support.harness.clusters.cluster import running_cluster
from support.harness.clusters.workers import write_workers_only_command

from strongroom_node.core.hold import TakeoverState

pytestmark = [pytest.mark.integration, pytest.mark.slow]


def test_takeover_hold_applies_on_every_node_until_the_cluster_is_activated_through_a_standby(tmp_path):
    options = {"extra": "raw_storage_endpoint = true", "binary": write_workers_only_command(tmp_path)}
    with running_rabbitmq() as rabbitmq, running_cluster(tmp_path, **options) as cluster:
        leader = cluster.leader()
        state = base64.b64encode(msgspec.msgpack.encode(TakeoverState(1.0))).decode()
        for path, body in {
            "sys/namespaces/team": {},
            "team/sys/mounts/mq": {"type": "rabbitmq"},
            "team/mq/config/connection": rabbitmq.connection,
            "team/mq/roles/app": {"tags": "management"},
        }.items():
            assert cluster.root(leader, "POST", path, body).status in {200, 204}
        lease = cluster.root(leader, "GET", "team/mq/creds/app").body
        cluster.root(leader, "POST", "sys/raw/core/takeover/state", {"value": state, "encoding": "base64"})
        revocation = {"lease_id": lease["lease_id"]}
        assert cluster.root(cluster.standbys()[0], "POST", "team/sys/leases/revoke", revocation).status == 202
        cluster.kill(leader)
        cluster.leader()
        for node in cluster.running():
            reply = node.request("DELETE", "team/sys/mounts/mq", token=cluster.token)
            assert (reply.status, "operator activate" in reply.errors) == (503, True)
            assert node.request("GET", "team/mq/creds/app", token=cluster.token).status == 200
            assert node.request("GET", "sys/seal-status").body["on_hold"]
        assert lease["data"]["username"] in rabbitmq.users
        assert cluster.root(cluster.standbys()[0], "POST", "sys/takeover/activate").status == 204
        cluster.wait(lambda: lease["data"]["username"] not in rabbitmq.users, "the user is deleted", 20)
