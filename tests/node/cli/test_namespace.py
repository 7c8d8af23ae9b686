"""The `namespace` commands that Vault lacks, and their output for a deletion."""

import io
import json
import secrets

import pytest

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration


@pytest.fixture
def command(dev_server, tmp_path):
    """Return a function that runs a command in a new namespace with the descendants `a` and `a/c`."""
    environment = {"HOME": str(tmp_path), "VAULT_ADDR": dev_server.address, "VAULT_TOKEN": dev_server.token}

    def run_command(words: str, status: int = 0) -> str:
        streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
        code = run(words.split(), environment, streams, "strongroom")
        output = streams.stdout.getvalue() + streams.stderr.getvalue()
        assert code == status, output
        return output

    run_command(f"namespace create {(name := 'team' + secrets.token_hex(4))}")
    environment["VAULT_NAMESPACE"] = name
    run_command("namespace create a")
    run_command(f"namespace create -namespace={name}/a c")
    run_command.environment = environment
    return run_command


def test_namespace_scan_lists_all_descendants(command):
    assert command("namespace list").split() == ["Keys", "----", "a/"]
    assert json.loads(command("namespace scan -format=json")) == ["a/", "a/c/"]


def test_namespace_limit_updates_are_merged_and_printed_by_namespace_usage(command):
    command("namespace limit -max-bytes=2MiB -rate=50 a")
    command("namespace limit -max-namespaces=1 -rate=0 a")
    command("namespace limit -max-leases=7 a/c")
    usage = json.loads(command("namespace usage -format=json a"))
    assert (usage["max_bytes"], usage["rate"], usage["children"]["c/"]["max_leases"]) == (2 << 20, 0, 7)
    assert " 1 of 1 " in command("namespace usage")


@pytest.mark.parametrize("flag", ["", "-max-bytes=1.5GB", "-max-leases=-1", "-max-mounts=2MiB"])
def test_invalid_namespace_limit_is_rejected_and_stores_no_quota(command, flag):
    assert (flag.partition("=")[0] or "at least one") in command(f"namespace limit {flag} a", 1)
    command("read sys/quotas/namespace/a", 2)


def test_namespace_delete_reports_a_missing_namespace_existing_children_or_success(command):
    assert "does not exist" in command("namespace delete absent")
    assert "child namespaces" in command("namespace delete a", 2)
    command.environment["VAULT_NAMESPACE"] += "/a"
    assert command("namespace delete -force c").startswith(("Success!", "Deletion of the namespace c/ has started"))


def test_permission_denied_hint_includes_the_namespace_flag(command):
    name = command.environment["VAULT_NAMESPACE"]
    command.environment["VAULT_TOKEN"] = command("token create -policy=default -field=token")
    hint = command("read sys/mounts", 2).partition("To see why: strongroom ")[2].splitlines()[0]
    assert hint.split()[:3] == ["policy", "explain", f"-namespace={name}"]
    assert "no rule matches" in command(hint, 3)


def test_a_token_that_is_used_outside_its_namespace_gets_a_hint(command):
    command.environment["VAULT_TOKEN"] = command("token create -policy=default -field=token")
    assert "VAULT_NAMESPACE" not in command("read sys/mounts", 2)
    del command.environment["VAULT_NAMESPACE"]
    assert "VAULT_NAMESPACE" in command("kv get secret/x", 2)


def test_every_command_accepts_the_paths_that_a_scan_prints(command):
    assert command("namespace create -field=path a/c/d").endswith("/a/c/d/")
    command("namespace patch -custom-metadata=owner=ann a/c/d/")
    assert "owner:ann" in command("namespace lookup a/c/d/")
    assert " a/c/d/" in command("namespace delete a/c/d/")


def test_mount_is_not_mistaken_for_a_parent_namespace(command):
    command("secrets enable kv")
    for words in ("create kv/x", "limit -rate=1 kv/x", "delete kv/x", "usage kv"):
        assert "namespace not found" in command(f"namespace {words}", 2)
    assert "No value found" in command("list kv", 2)


@pytest.mark.parametrize(
    "words", ["read %s kv/x", "kv list %s kv", "policy list %s", "policy read %s default", "namespace delete %s a"]
)
def test_an_unknown_namespace_is_not_reported_as_an_empty_one(command, words):
    assert "namespace not found" in command(words % "-namespace=absent", 2)


def test_namespace_delete_rejects_the_root_namespace(command):
    assert "name of a namespace" in command("namespace delete /", 1)
