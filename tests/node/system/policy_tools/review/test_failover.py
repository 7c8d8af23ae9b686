"""An access review through a standby is complete, even if the active node fails between two pages."""

import io
import json

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.usage import FOLDER, rule

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.slow


def test_review_through_a_standby_continues_after_a_failover(tmp_path):
    with running_cluster(tmp_path, extra="workers = 0\n") as cluster:
        leader = cluster.leader()
        cluster.root(leader, "POST", "sys/mounts/secret", {"type": "kv-v2"})
        cluster.root(leader, "POST", "sys/policies/acl/pay", {"policy": rule(FOLDER + "*", "read")})
        for number in range(6):
            cluster.root(leader, "POST", "identity/entity", {"name": f"person{number}", "policies": ["pay"]})
            cluster.root(leader, "POST", f"auth/token/roles/role{number}", {"allowed_policies": ["pay"]})
        token = cluster.root(leader, "POST", "auth/token/create/role0", {}).body["auth"]["client_token"]
        standby = cluster.standbys()[0]
        standby.request("GET", FOLDER + "db", token=token)

        out = io.StringIO()
        environment = {"VAULT_ADDR": standby.address, "VAULT_TOKEN": cluster.token, "HOME": str(tmp_path)}
        streams = Streams(io.BytesIO(), out, io.StringIO())
        assert run(["policy", "review", "-format=json", "secret/pay/"], environment, streams) == 0
        expected = json.loads(out.getvalue())["rows"]
        assert len(expected) == 14
        assert [row["identity"] for row in expected if row["last_used"]] == ["auth/token/roles/role0", "token"]

        def fetch_page(cursor):
            return cluster.root(
                standby, "POST", "sys/policies/review", {"path": FOLDER, "limit": 4, "after": cursor}
            ).data

        pages = [fetch_page("")]
        cluster.kill(leader)
        cluster.leader()
        cluster.wait(lambda: standby.request("GET", "sys/mounts", token=cluster.token).status == 200, "it has a leader")
        while pages[-1]["next"]:
            pages.append(fetch_page(pages[-1]["next"]))
        columns = ("identity", "path", "policy", "last_used")
        rows = [[row[name] for name in columns] for page in pages for row in page["rows"]]
        assert sorted(rows) == sorted([row[name] for name in columns] for row in expected)
        assert pages[-1]["complete"]
        assert any("1 node(s) are missing" in note for note in pages[1]["notes"])
