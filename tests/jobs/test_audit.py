"""After mounts were moved and machines replaced, the manual's commands show every access or name what they miss.

An earlier release initializes itself and writes the first records. The auditor is the generated user `admin`.
"""

import json
import re
import shutil
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from support.harness.audit import read_audit_entries
from support.harness.clusters.deployment import Deployment
from support.harness.clusters.upgrades import upgrade_stopped
from support.harness.manual import PROJECT, Step, read_steps, run_steps
from support.servers.released import RELEASE_COMMITS, unpack

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

SET_UP = Step("""
strongroom secrets enable -path=kv kv-v2
strongroom kv put kv/shop/db password=s3cret
strongroom write auth/userpass/users/ann password=correct-horse
strongroom login -token-only -method=userpass username=ann password=correct-horse
""")


class SelfInitializedDeployment(Deployment):
    def _generate_nodes(self, count, *flags):
        return super()._generate_nodes(count, *flags, *([] if self.nodes else ["-initialize"]))

    def bootstrap(self):
        for node in self:
            self.start(node)
        self.wait(lambda: all(self.health(node) in {200, 429} for node in self), "the nodes are initialized")
        login = ("login", "-token-only", "-method=userpass", "username=admin", "password=@cluster/admin-password")
        self.token = self.run_cli(*login, VAULT_ADDR=self.leader().address).stdout.strip()
        self.restart_balancer()


@pytest.fixture
def deployment(tmp_path):
    (tmp_path / "release").mkdir()
    binary = unpack(tmp_path / "release", RELEASE_COMMITS["0.6.0"])
    with closing(SelfInitializedDeployment(tmp_path, binary, "", {})) as cluster:
        cluster.bootstrap()
        yield cluster


def run_manual(deployment, page, heading, log=""):
    """Run the first commands of a section, and return their output."""
    step = read_steps(PROJECT / "docs" / page, heading)[0]
    step = replace(step, commands=step.commands.replace("/var/log/strongroom/audit.log", str(log)))
    run_steps([step], deployment.folder, deployment.client_environment)
    return (deployment.folder / "transcript.log").read_text()


def find(deployment, *arguments):
    return json.loads(deployment.run_cli("audit", "find", "-format=json", *arguments).stdout)


def read_on_each_node(deployment, path):
    """Return the node and the time of each read by its request ID, once its record is in the file and anchored."""
    nodes = {deployment.root(node, "GET", path).body["request_id"]: node for node in deployment}
    reads = {}

    def are_anchored():
        reply = deployment.balancer.request("LIST", "sys/audit-chains", token=deployment.token)
        anchors = reply.body["data"]["key_info"] if reply.status == 200 else {}
        for node in deployment:
            for record in read_audit_entries(node.folder / "logs/audit.log"):
                is_anchored = record["chain"]["number"] <= anchors.get(record["chain"]["id"], {}).get("number", 0)
                if record["type"] == "response" and record["request"]["id"] in nodes and is_anchored:
                    reads[record["request"]["id"]] = node.name, datetime.fromisoformat(record["time"])
        return len(reads) == len(nodes)

    deployment.wait(are_anchored, "the reads are anchored")
    return reads


def check_complete_log(deployment, reads):
    report = find(deployment, "secret/shop/db")
    others = [entry["operation"] for entry in report["entries"] if entry["request_id"] not in reads]
    assert (len(report["entries"]), others) == (len(reads) + 3, ["open-share", "share", "create"])
    assert report["uncovered"] == []
    result = deployment.run_cli("audit", "find", "kv/shop/db")
    assert (result.stdout.count("kv/data/shop/db"), "search below secret/" in result.stderr) == (6, True)
    for node in deployment:
        log = node.folder / "logs/audit.log"
        assert "WARNING" not in run_manual(deployment, "operations/audit-logging.md", "Detect tampering", log)
    output = run_manual(deployment, "troubleshooting/person-left.md", "Revoke their access")
    assert re.search(r"secret/data/shop/db +opened by a link holder", output)
    assert "WARNING" not in output


def replace_standbys(deployment):
    """Replace one machine under its name and one under another, and return the old names."""
    rebuilt, removed = deployment.standbys()
    deployment.kill(rebuilt)
    deployment.wipe(rebuilt)
    shutil.rmtree(rebuilt.folder / "logs")
    (rebuilt.folder / "logs").mkdir()
    deployment.root(deployment.leader(), "POST", "sys/storage/raft/remove-peer", {"server_id": rebuilt.name})
    deployment.start(rebuilt)
    deployment.wait_until_healthy()
    deployment.replace_node(removed)
    return {rebuilt.name, removed.name}


def test_search_shows_every_access_or_names_its_period_after_moves_and_replacements(deployment):
    run_steps([SET_UP], deployment.folder, deployment.client_environment)
    link = deployment.call("POST", "sys/wrapping/share", {"path": "kv/data/shop/db", "data": {"password": "s3cret"}})
    deployment.run_cli("unwrap", VAULT_TOKEN=link.body["wrap_info"]["token"])
    reads = read_on_each_node(deployment, "kv/data/shop/db")
    deployment.run_cli("secrets", "move", "kv", "interim")
    upgrade_stopped(deployment)
    deployment.wait_until_healthy()
    reads |= read_on_each_node(deployment, "interim/data/shop/db")
    deployment.run_cli("secrets", "move", "interim", "secret")
    check_complete_log(deployment, reads)

    lost_names = replace_standbys(deployment)
    later_reads = read_on_each_node(deployment, "secret/data/shop/db")
    report = find(deployment, "secret/shop/db")
    assert sorted(row["node_id"] for row in report["uncovered"]) == sorted(lost_names)
    ends = {row["node_id"]: datetime.fromisoformat(row["to"]) for row in report["uncovered"] if row["from"] is None}
    missing_ids = (reads | later_reads).keys() - {entry["request_id"] for entry in report["entries"]}
    assert missing_ids == {request_id for request_id, (name, _) in reads.items() if name in lost_names}
    assert all(time < ends[name] for name, time in map(reads.get, missing_ids))

    output = run_manual(deployment, "troubleshooting/leaked-secret.md", "Rotate a leaked password or API key")
    assert len(re.findall(r"Z +\S+ +\w+/data/shop/db", output)) == len(report["entries"])
    assert sorted(re.findall(r"WARNING!(?: The audit log of (\S+))?", output)) == sorted(lost_names)
    deployment.wait(lambda: datetime.now(UTC) > max(ends.values()), "the uncovered periods are over")
    assert find(deployment, f"-from={datetime.now(UTC).isoformat()}", "secret/shop/db")["uncovered"] == []
