"""Usage counters and their commands on three nodes whose clients are served by workers."""

import gzip
import http.client
import io
import json
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.usage import rule

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration

MARKED = "marked-s3cret-value"
POLICY = rule("secret/data/team/*", "read", "update")
PATHS = [f"secret/data/{folder}/{name}" for folder in ("team", "hr") for name in ("db", "api", "tls")]


def create_role_token(cluster, role):
    leader = cluster.leader()
    cluster.root(leader, "POST", f"auth/token/roles/{role}", {"allowed_policies": ["app"]})
    return cluster.root(leader, "POST", f"auth/token/create/{role}", {}).body["auth"]["client_token"]


def set_up(cluster):
    leader = cluster.leader()
    cluster.root(leader, "POST", "sys/mounts/secret", {"type": "kv-v2"})
    cluster.root(leader, "POST", "sys/policies/acl/app", {"policy": POLICY})
    for path in PATHS:
        cluster.root(leader, "POST", path, {"data": {"password": MARKED}})


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("usage")
    with running_cluster(
        folder, extra=f'audit_file_dirs = ["{folder}"]\n', binary=write_workers_only_command(folder)
    ) as running:
        options = {"file_path": str(folder / "audit.log")}
        running.root(running.leader(), "POST", "sys/audit/file", {"type": "file", "options": options})
        set_up(running)
        running.wait(lambda: all(map(workers, running)), "every node has workers")
        yield running


def count_requests(cluster, role):
    """Return a role's counters: the allowed ones are those that deleting its policy would deny."""
    leader = cluster.leader()
    changes = cluster.root(leader, "POST", "sys/policies/try", {"proposed_policies": {"app": ""}}).data["changes"]
    denials = cluster.root(leader, "GET", "sys/usage/denials").data["denials"]
    return Counter(
        {
            (row["operation"], row["path"], is_allowed): row["requests"]
            for is_allowed, rows in ((True, changes), (False, denials))
            for row in rows
            if row["caller"]["role"] == role
        }
    )


def send_requests(node, token, count, seed):
    generator = random.Random(seed)
    with closing(http.client.HTTPConnection(node.host, node.port, timeout=60)) as connection:
        for _ in range(count):
            method, body = ("POST", '{"data": {"a": "b"}}') if generator.random() < 0.02 else ("GET", None)
            connection.request(method, f"/v1/{generator.choice(PATHS)}", body, {"X-Vault-Token": token})
            with connection.getresponse() as response:
                assert response.status in {200, 403}, response.read()
                response.read()


@pytest.mark.parametrize("count", [1200, pytest.param(10_008, marks=pytest.mark.slow)])
def test_the_counters_match_the_audit_log(cluster, count):
    role = f"load{count}"
    cluster.root(cluster.leader(), "POST", f"auth/token/roles/{role}", {"allowed_policies": ["app"]})
    created = cluster.root(cluster.leader(), "POST", f"auth/token/create/{role}", {"display_name": role})
    token, nodes = created.body["auth"]["client_token"], list(cluster) * 4
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(lambda seed: send_requests(nodes[seed], token, count // len(nodes), seed), range(len(nodes))))

    def count_audited():
        lines = (cluster.folder / "audit.log").read_text().split("\n")[:-1]
        entries = [json.loads(line) for line in lines if f'"token-{role}"' in line and '"type":"response"' in line]
        return Counter(
            (entry["request"]["operation"], entry["request"]["path"], entry["auth"]["policy_results"]["allowed"])
            for entry in entries
            if entry["request"]["path"] in PATHS
        )

    cluster.wait(lambda: count_audited().total() >= count, "the audit log is complete")
    cluster.wait(lambda: count_requests(cluster, role).total() >= count, "the workers have reported")
    assert count_requests(cluster, role) == count_audited()
    assert count_audited().total() == count


def test_killed_node_loses_only_unflushed_usage_counts_and_a_clean_shutdown_loses_none(tmp_path):
    with running_cluster(tmp_path, extra="workers = 0\n") as cluster:
        set_up(cluster)
        token, killed = create_role_token(cluster, "web"), cluster.leader()
        for is_flushed in (True, False):
            for node in cluster:
                for _ in range(10):
                    assert node.request("GET", PATHS[0], token=token).status == 200
            if is_flushed:
                assert count_requests(cluster, "web").total() == 30
        cluster.kill(killed)
        cluster.leader()
        cluster.start(killed)
        cluster.wait(lambda: cluster.health(killed) == 429, "the killed node is a standby")
        cluster.stop(next(node for node in cluster.standbys() if node is not killed))
        assert 50 <= count_requests(cluster, "web").total() <= 60  # above 50 if a slow run crossed a periodic flush
        warnings = cluster.root(cluster.leader(), "GET", "sys/usage/callers").body["warnings"]
        assert "1 node(s) are missing" in warnings[-1]


def test_usage_and_policy_commands_reveal_no_secret_in_their_output_or_errors(cluster, tmp_path):
    token, standby = create_role_token(cluster, "web"), cluster.standbys()[0]
    standby.request("POST", PATHS[0], {"data": {"password": MARKED}}, token)
    standby.request("POST", PATHS[-1], {"data": {"password": MARKED}}, token)
    standby.request("GET", f"{PATHS[0]}?x={MARKED}", token=token)
    standby.request("GET", PATHS[1], token=MARKED)
    cluster.wait(lambda: count_requests(cluster, "web").total() == 3, "the workers have reported")

    def strongroom(*words, caller=cluster.token):
        out, err = io.StringIO(), io.StringIO()
        environment = {"VAULT_ADDR": standby.address, "VAULT_TOKEN": caller, "HOME": str(tmp_path)}
        code = run(list(map(str, words)), environment, Streams(io.BytesIO(), out, err))
        assert not any(secret in out.getvalue() + err.getvalue() for secret in (MARKED, token, cluster.token))
        return code, out.getvalue(), err.getvalue()

    proposal, audit = tmp_path / "app.hcl", tmp_path / "audit.log.gz"
    proposal.write_text(rule("secret/data/team/*", "update"))
    log = cluster.folder / "audit.log"
    cluster.wait(lambda: '"x":"hmac' in log.read_text(), "the audit log is complete")
    audit.write_bytes(gzip.compress(log.read_bytes() + f"torn {MARKED}".encode()))
    for words, expected_code, expected_text in [
        (("usage", "callers", "-since=1h"), 0, "auth/token/ role web"),
        (("usage", "requests", "-interval=day"), 0, "T00:00:00Z"),
        (("usage", "growth", "-daily"), 0, "Entities"),
        (("usage", "growth"), 0, "secret/"),
        (("usage", "paths", "-since=15m"), 0, "secret/data/"),
        (("usage", "stale", "secret/"), 0, "No stale secrets"),
        (("policy", "who", "read", PATHS[0]), 0, "auth/token/roles/web"),
        (("policy", "holders", "app"), 0, "auth/token/roles/web"),
        (("policy", "explain", "-since=1h"), 0, f"auth/token/ role web: update {PATHS[-1]}"),
        (("policy", "try", "app", proposal), 3, f"read {PATHS[0]}"),
        (("policy", "try", "-new", "unused", proposal), 0, "0 newly denied"),
        (("policy", "try", f"-audit={audit}", "app", proposal), 3, f"read {PATHS[0]}"),
    ]:
        code, out, err = strongroom(*words)
        assert (code, expected_text in out) == (expected_code, True), out + err
        assert json.loads(strongroom(*words, "-format=json")[1])
        code, _, err = strongroom(*words, caller=token)
        assert (code, "permission denied" in err) == (2, True)
    for words in (("apb", proposal), ("-delete", "apb"), (f"-audit={audit}", "apb", proposal)):
        code, _, err = strongroom("policy", "try", *words)
        assert (code, 'does not exist, and is not attached to anything. Did you mean "app"?' in err) == (3, True), err
    code, _, err = strongroom("policy", "holders", "apb")
    assert (code, 'The policy "apb" does not exist. Did you mean "app"?' in err) == (2, True), err
    assert strongroom("usage", "callers")[2].startswith("Note: Counting began")
    for words, message in [
        (("policy", "try", "app"), "Specify either"),
        (("policy", "try", "-delete", f"-audit={proposal}", "app"), "no JSON audit entries"),
        (("policy", "try", "-delete", f"-audit={tmp_path / 'absent'}", "app"), "No such file"),
        (("policy", "explain", "-since=1h", "read", "a"), "cannot be combined with a request"),
        (("policy", "explain", "read"), "Not enough arguments"),
    ]:
        code, _, err = strongroom(*words)
        assert (code, message in err) == (1, True), err
    metrics = [json.dumps(cluster.root(node, "GET", "sys/metrics").body) for node in cluster]
    assert not any(MARKED in text for text in (*(node.log for node in cluster), log.read_text(), *metrics))
