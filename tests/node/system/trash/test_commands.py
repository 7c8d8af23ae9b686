"""`trash list`, `trash restore` and `trash erase`, in a namespace and through a standby."""

import io
import json
import re
import shlex

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.kv_tools import build_policy

from strongroom_node.cli.commands import trash
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration

PATHS = ["shop/", "auth/people/", "ci-1/", "transit/keys/orders", "kv/a b?#%"]
"""In the order of the list."""

SETUP = (
    *("secrets enable -path=kv kv-v2", "kv put 'kv/a b?#%' k=v", "kv metadata delete 'kv/a b?#%'"),
    *("secrets enable transit", "write -f transit/keys/orders"),
    *("write transit/keys/orders/config deletion_allowed=true", "delete transit/keys/orders"),
    *("secrets enable -path=ci-1 kv", "secrets disable ci-1"),
    *("auth enable -path=people userpass", "auth disable people"),
    *("namespace create shop", "namespace delete shop"),
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("trash"), count=2) as running:
        yield running


@pytest.fixture
def strongroom(cluster, tmp_path):
    """Run a command in a new namespace, whose trash has one entry of each kind."""
    address = cluster.standbys()[0].address
    namespace = re.sub(r"\W", "", tmp_path.name)

    def run_command(*words, token=cluster.token):
        out = io.StringIO()
        environment = {"VAULT_ADDR": address, "VAULT_TOKEN": token, "HOME": str(tmp_path), "VAULT_NAMESPACE": namespace}
        return run(list(words), environment, Streams(io.BytesIO(), out, out)), out.getvalue()

    cluster.root(cluster.leader(), "POST", f"sys/namespaces/{namespace}")
    for command in SETUP:
        code, text = run_command(*shlex.split(command))
        assert code == 0, text
    cluster.wait(lambda: list_paths(run_command) == PATHS, "the namespace is in the trash")
    run_command.namespace = namespace
    return run_command


def list_paths(strongroom, *flags):
    return [entry["path"] for entry in json.loads(strongroom("trash", "list", "-format=json", *flags)[1])["entries"]]


def test_each_kind_is_listed_and_restored_only_with_yes(strongroom, monkeypatch):
    monkeypatch.setattr(trash, "PAGE_ENTRIES", 2)
    header, _, *rows = strongroom("trash", "list")[1].splitlines()
    assert header.split() == ["Path", "Kind", "Deleted", "By", "Expires", "ID"]
    assert [row.split("  ")[0] for row in rows] == PATHS
    assert [strongroom("trash", "restore", path)[0] for path in PATHS] == [2] * 5
    assert list_paths(strongroom) == PATHS
    assert strongroom("trash", "restore", "-yes", "-to=auth/staff", "auth/people")[0] == 0
    assert "staff/" in strongroom("auth", "list")[1].split()
    assert [strongroom("trash", "restore", "-yes", path)[0] for path in PATHS] == [0, 2, 0, 0, 0]
    assert strongroom("kv", "get", "-field=k", PATHS[-1]) == (0, "v")
    assert "has no such entries" in strongroom("trash", "list")[1]


def test_ambiguous_path_needs_a_kind_or_an_id(strongroom):
    for path in ("ci-1", "shop"):
        assert [
            strongroom("secrets", *words)[0] for words in (("enable", f"-path={path}", "kv"), ("disable", path))
        ] == [0, 0]
    for command in ("restore", "erase"):
        assert "add -kind=mount or -kind=namespace" in strongroom("trash", command, "-yes", "shop")[1]
    assert strongroom("trash", "erase", "-yes", "-kind=mount", "shop")[0] == 0
    code, text = strongroom("trash", "restore", "-yes", "ci-1")
    assert (code, "Select the entry with -id" in text) == (2, True)
    accessor = re.findall(r"kv_[0-9a-f]{8}", text)[0]
    assert strongroom("trash", "restore", "-yes", f"-id={accessor}", "ci-1")[0] == 0
    assert (accessor in strongroom("secrets", "list")[1], list_paths(strongroom)) == (True, PATHS)


def test_erasure_by_age_or_prefix_needs_yes_and_spares_keys(strongroom):
    for words in ((), ("-prefix=",), ("",), ("-id=", "ci-1"), ("-kind=mount",)):
        assert strongroom("trash", "erase", "-yes", *words)[0] == 1
    assert strongroom("trash", "erase", "-yes", "-older-than=1h")[0] == 0
    assert [strongroom("trash", "erase", *words)[0] for words in (("-older-than=0s",), ("-yes", "ci"))] == [2, 2]
    assert list_paths(strongroom) == PATHS
    assert "Erased 1 entry" in strongroom("trash", "erase", "-yes", "-prefix=ci-")[1]
    code, text = strongroom("trash", "erase", "-yes", "-older-than=0s")
    assert (code, "-kind=key" in text, list_paths(strongroom)) == (0, True, ["transit/keys/orders"])
    assert (strongroom("trash", "erase", "-yes", "transit/keys/orders")[0], list_paths(strongroom)) == (0, [])


def test_erasure_fails_if_the_token_may_not_erase_every_selected_entry(strongroom, tmp_path):
    rules = {"sys/mounts": "read", "sys/auth": "read", "sys/trash/mounts/*": "delete sudo"}
    (tmp_path / "policy.hcl").write_text(build_policy(rules))
    strongroom("policy", "write", "cleaner", str(tmp_path / "policy.hcl"))
    token = strongroom("token", "create", "-policy=cleaner", "-field=token")[1]
    code, text = strongroom("trash", "erase", "-yes", "-older-than=0s", token=token)
    assert (code, "may not erase 1 of the entries, such as auth/people/" in text) == (2, True)
    assert list_paths(strongroom) == [path for path in PATHS if path != "ci-1/"]


def test_command_that_a_full_namespace_names_makes_room(cluster, strongroom):
    usage = cluster.root(cluster.leader(), "GET", f"{strongroom.namespace}/sys/usage/namespace").data
    cluster.root(
        cluster.leader(), "POST", f"sys/quotas/namespace/{strongroom.namespace}", {"max_bytes": usage["bytes"]}
    )
    code, text = strongroom("kv", "put", "kv/new", "k=v")
    words = re.search(r'"strongroom (trash erase [^"]+)"', text)[1].replace("=1h", "=0s").split()
    assert (code, strongroom(*words, "-yes")[0], strongroom("kv", "put", "kv/new", "k=v")[0]) == (2, 0, 0)


def test_erasure_by_age_spares_the_mounts_and_namespaces_that_have_keys(cluster, strongroom):
    child = f"-namespace={strongroom.namespace}/keys"
    for command in (
        *("secrets disable transit", "secrets enable -path=empty transit", "secrets disable empty"),
        *("namespace create keys", f"secrets enable {child} transit", f"write {child} -f transit/keys/a"),
        "namespace delete keys",
    ):
        code, text = strongroom(*command.split())
        assert code == 0, text
    cluster.wait(lambda: "keys/" in list_paths(strongroom), "the namespace is in the trash")
    code, text = strongroom("trash", "erase", "-yes", "-older-than=0s")
    assert (code, list_paths(strongroom)) == (0, ["keys/", "transit/"])
    assert "-kind=mount or -kind=namespace" in text
    assert (strongroom("trash", "erase", "-yes", "-prefix=tr", "-kind=mount")[0], list_paths(strongroom)) == (
        0,
        ["keys/"],
    )
