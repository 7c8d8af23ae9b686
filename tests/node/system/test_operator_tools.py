"""The operator tools from the command line, against a cluster whose clients are all served by workers."""

import io
import json

import pytest
from support.harness.clusters.cluster import SHAMIR, running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.kv_tools import build_policy

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration

MARKED = "marked-s3cret-value"
POLICY = """path "secret/data/team/*" { capabilities = ["read"] }
path "secret/data/team/db" { capabilities = ["list"] }
path "secret/metadata/team/" { capabilities = ["list"] }
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tools")
    extra = f'audit_file_dirs = ["{folder}"]\n'
    with running_cluster(
        folder, count=2, seal=SHAMIR, extra=extra, binary=write_workers_only_command(folder)
    ) as running:
        leader = running.leader()
        options = {"file_path": str(folder / "audit.log")}
        running.root(leader, "POST", "sys/audit/file", {"type": "file", "options": options})
        running.root(leader, "POST", "sys/mounts/secret", {"type": "kv-v2"})
        running.root(leader, "POST", "sys/policies/acl/app", {"policy": POLICY})
        for name in ("team/db", "team/api", "hr/api"):
            running.root(leader, "POST", f"secret/data/{name}", {"data": {"password": MARKED}})
        running.wait(lambda: all(map(workers, running)), "every node has workers")
        yield running


@pytest.fixture
def strongroom(cluster, tmp_path):
    """Run a command against the standby, and check that it prints no secret."""

    def run_command(*words, token=cluster.token, stdin=b""):
        out, err = io.StringIO(), io.StringIO()
        environment = {"VAULT_ADDR": cluster.standbys()[0].address, "VAULT_TOKEN": token, "HOME": str(tmp_path)}
        code = run(list(words), environment, Streams(io.BytesIO(stdin), out, err))
        text = out.getvalue() + err.getvalue()
        assert MARKED not in text
        assert token not in text
        return code, text

    yield run_command
    logs = [node.log for node in cluster] + [(cluster.folder / "audit.log").read_text()]
    metrics = [json.dumps(cluster.root(node, "GET", "sys/metrics").body) for node in cluster]
    assert not any(MARKED in text for text in (*logs, *metrics))


def create_token(cluster, name):
    body = {"policies": ["app"], "display_name": name, "ttl": "2h"}
    return cluster.root(cluster.leader(), "POST", "auth/token/create", body).body["auth"]["client_token"]


def test_cli_hint_after_a_403_is_a_command_that_explains_the_denial(cluster, strongroom, tmp_path):
    token = create_token(cluster, "explained")
    hint = strongroom("kv", "get", "secret/team/db", token=token)[1].partition("To see why: strongroom ")[2]
    code, text = strongroom(*hint.splitlines()[0].split(), f"password={MARKED}", token=token)
    print(text)
    assert code == 3
    assert text.startswith('Denied by policy "app", line 2: the rule lacks "read".\n')
    (tmp_path / "app.hcl").write_text("\ufeff" + POLICY + text.partition("nothing else:\n")[2])
    preview = ("-token-file=-", f"-proposed=app={tmp_path}/app.hcl", "-format=json", "read", "secret/data/team/db")
    code, text = strongroom("policy", "explain", *preview, stdin=f"{token}\n".encode())
    assert (code, json.loads(text)["reason"]) == (0, "granted")
    assert strongroom("policy", "explain", "-token-file=-", "read", "a", stdin=MARKED.encode(), token=token)[0] == 2
    assert strongroom("policy", "explain", "peek", "a", f"password={MARKED}")[0] == 2


def test_find_follows_cursors_and_shows_only_visible_names(cluster, strongroom):
    code, text = strongroom("kv", "find", "api", token=create_token(cluster, "finder"))
    print(text)
    assert (code, [line.split()[0] for line in text.splitlines()[2:]]) == (0, ["secret/team/api"])
    assert len(json.loads(strongroom("kv", "find", "-format=json", "-path=secret")[1])) == 3
    assert "-limit=0" in strongroom("kv", "find", "-limit=1", "api")[1]
    assert strongroom("kv", "find", MARKED, f"-where=k={MARKED}")[0] == 2
    first, second = cluster
    cursor = cluster.root(first, "POST", "sys/search", {"limit": 2}).data["next"]
    assert [one["name"] for one in cluster.root(second, "POST", "sys/search", {"after": cursor}).data["results"]] == [
        "team/db"
    ]


def test_revoke_owner_prints_its_plan_and_revokes_only_with_the_yes_flag(cluster, strongroom):
    tokens = [create_token(cluster, "leaky") for _ in range(3)]
    (owner,) = (one for one in json.loads(strongroom("lease", "owners", "-format=json")[1]) if "leaky" in one["name"])
    assert (owner["tokens"], owner["issued_last_hour"]) == (3, 3)
    print(strongroom("lease", "owners")[1], strongroom("lease", "owners", owner["id"])[1])
    assert strongroom("lease", "owners", owner["id"])[1].count("auth/token/create/") == 3
    code, text = strongroom("lease", "revoke-owner", owner["id"])
    assert (code, "3 tokens" in text) == (2, True)
    assert strongroom("kv", "find", "api", token=tokens[0])[0] == 0
    rules = build_policy({"sys/*": "update list sudo", "sys/leases/lookup/*": "deny"})
    cluster.root(cluster.leader(), "POST", "sys/policies/acl/denied", {"policy": rules})
    denied = cluster.root(cluster.leader(), "POST", "auth/token/create", {"policies": ["denied"]}).body["auth"]
    code, text = strongroom("lease", "revoke-owner", "-yes", owner["id"], token=denied["client_token"])
    assert (code, "Skipped 3 leases" in text, "Success" in text) == (2, True, False)
    assert strongroom("lease", "owners", token=denied["client_token"])[1].startswith("No leases are visible")
    assert strongroom("lease", "revoke-owner", "-yes", owner["id"])[0] == 0
    assert "invalid token" in strongroom("kv", "find", "api", token=tokens[0])[1]
    assert "leaky" not in strongroom("lease", "owners")[1]


def test_audit_find_reports_each_request_once_from_any_node(cluster, strongroom):
    token = create_token(cluster, "snoop")
    for node in cluster:
        assert node.request("GET", "secret/data/hr/api", token=token).status == 403

    def find_entries():
        result = json.loads(strongroom("audit", "find", "-format=json", "-from=1h", "secret/hr/api")[1])
        assert [node["error"] for node in result["nodes"]] == ["", ""]
        return [(entry["display_name"], entry["allowed"]) for entry in result["entries"]]

    cluster.wait(lambda: len(find_entries()) >= 3, "the entries are delivered")
    assert find_entries() == [("token-snoop", False), ("token-snoop", False), ("root", True)]
    print(strongroom("audit", "find", "secret/hr/api")[1])
    assert strongroom("audit", "find", "secret/hr/api")[1].count("denied") == 2
    assert strongroom("audit", "find", "secret/hr/api", token=token)[0] == 2


def test_audit_find_names_the_sender_of_a_link_that_was_opened_on_another_node(cluster, strongroom):
    body = {"path": "secret/data/shared", "data": {"k": "v"}}
    first, second = cluster
    link = cluster.root(first, "POST", "sys/wrapping/share", body).body["wrap_info"]["token"]
    assert second.request("POST", "sys/wrapping/unwrap", token=link).data == {"k": "v"}
    opened = "link holder (shared by root at "
    cluster.wait(lambda: opened in strongroom("audit", "find", "secret/shared")[1], "the entry is delivered")


def test_operator_members_reports_disk_status_and_replication_lag(cluster, strongroom):
    def is_reported():
        nodes = json.loads(strongroom("operator", "members", "-format=json")[1])["nodes"]
        return all(
            (node["disk_status"], node["lag_entries"]) == ("ok", 0) and node["disk_free_bytes"] for node in nodes
        )

    cluster.wait(is_reported, "every node reports its disk and no lag")
    assert strongroom("operator", "members")[1].count("0 entries, 0s") == 2
    servers = cluster.root(cluster.leader(), "GET", "sys/storage/raft/autopilot/state").data["servers"]
    assert [server["disk_status"] for server in servers.values()] == ["ok", "ok"]
