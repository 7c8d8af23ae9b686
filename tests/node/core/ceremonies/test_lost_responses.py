"""Wherever a rekey is cut off, the previous keys work or the new ones were printed, and the exit code says which."""

import json
import os
from contextlib import ExitStack
from pathlib import Path

import pytest
from support.harness.clients.key_holder import running_key_holder
from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import SHAMIR, STATIC_SEAL, Cluster, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.servers import released

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

FIRST_KEYS = ("write", "-format=json", "sys/rotate/recovery/init", "secret_shares=3", "secret_threshold=2")


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:

        def start_cluster(seal, count=1, **options):
            cluster = stack.enter_context(running_cluster(tmp_path, count, seal, **options))
            return stack.enter_context(running_key_holder(cluster, cluster.leader().address))

        yield start_cluster


def flatten(text):
    return " ".join(text.split())


def read_keys(result):
    return json.loads(result.stdout)["keys_base64"]


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["raft", pytest.param("postgresql", marks=pytest.mark.interop)])
@pytest.mark.parametrize("seal", [SHAMIR, STATIC_SEAL], ids=["unseal keys", "recovery keys"])
def test_exit_code_names_the_valid_keys_after_a_cut_and_a_failover(tmp_path, seal, storage):
    with (
        running_storage(storage) as stanza,
        running_cluster(tmp_path, 3, seal, storage=stanza, tls="optional") as cluster,
        running_haproxy(tmp_path, cluster.tls_endpoints) as balancer,
        running_key_holder(cluster, balancer.address, cluster.create_tls_context()) as holder,
    ):
        for step, is_delivered, code in (("update", True, 2), ("verify", False, 2), ("verify", True, 0)):
            leader = cluster.leader()
            cluster.wait(lambda: holder.rekey("-status").returncode == 0, "the balancer reaches a node")
            holder.start_rekey()
            holder.proxy.cut(step, is_delivered=is_delivered, then=lambda node=leader: cluster.kill(node))
            result = holder.submit_last_key()
            assert result.returncode == code, result.stderr
            holder.assert_valid(holder.keys if code else read_keys(result))
            if code:
                cluster.start(leader)
                cluster.unseal(leader)


@pytest.mark.parametrize("seal", [SHAMIR, STATIC_SEAL], ids=["unseal keys", "recovery keys"])
def test_lost_keys_never_take_effect_and_a_lost_verification_is_repeated(start, seal):
    holder = start(seal)
    holder.start_rekey()
    holder.proxy.cut("update", is_delivered=True)
    result = holder.submit_last_key()
    assert (result.returncode, result.stdout) == (2, "")
    assert "has not replaced the keys" in result.stderr
    holder.assert_valid(holder.keys)
    assert holder.rekey("-cancel").returncode == 0
    for is_delivered in (False, True):
        holder.start_rekey()
        holder.proxy.cut("verify", is_delivered=is_delivered)
        result = holder.submit_last_key()
        assert (result.returncode, json.loads(result.stdout)["verification_required"]) == (0, False)
        holder.assert_valid(read_keys(result))


def test_keys_of_a_rekey_that_another_client_started_also_wait_for_verification(start):
    holder = start(STATIC_SEAL)
    body = {"secret_shares": 1, "secret_threshold": 1}
    holder.nonce = holder.cluster.root(holder.cluster.leader(), "PUT", "sys/rekey-recovery-key/init", body).body[
        "nonce"
    ]
    holder.proxy.cut("update", is_delivered=True)
    assert holder.submit_last_key().returncode == 2
    holder.assert_valid(holder.keys)


def test_output_that_fails_leaves_the_previous_keys_valid(start):
    holder = start(SHAMIR)
    reader, closed_pipe = os.pipe()
    os.close(reader)
    with (
        Path("/dev/full").open("w") as full_disk,
        Path(os.devnull).open("w") as null,
        os.fdopen(closed_pipe, "w") as pipe,
    ):
        for stdout, output_format in ((full_disk, "json"), (null, "table"), (pipe, "table")):
            holder.start_rekey()
            result = holder.submit_last_key(output_format, stdout=stdout)
            assert (result.returncode, "previous keys remain valid" in flatten(result.stderr)) == (1, True)
            holder.assert_valid(holder.keys)


def test_reader_that_exits_after_the_keys_does_not_change_the_exit_code(start):
    holder = start(STATIC_SEAL)
    reader, writer = os.pipe()
    output = []
    holder.start_rekey()
    holder.proxy.cut(
        "verify", is_delivered=False, then=lambda: (output.append(os.read(reader, 4096)), os.close(reader))
    )
    with os.fdopen(writer, "w") as pipe:
        assert holder.submit_last_key("table", stdout=pipe).returncode == 0
    holder.assert_valid([line.split()[-1] for line in output[0].decode().splitlines() if line.startswith("Key ")])


def test_unreachable_server_gives_exit_code_3_and_a_command_that_settles_the_outcome(start):
    holder = start(STATIC_SEAL)
    cluster = holder.cluster
    node = cluster.leader()
    for is_delivered in (False, True):
        holder.start_rekey()
        holder.proxy.cut("verify", is_delivered=is_delivered, then=lambda: cluster.kill(node))
        result = holder.submit_last_key(VAULT_CLIENT_TIMEOUT="3s")
        assert (result.returncode, "KEEP BOTH" in flatten(result.stderr)) == (3, True)
        cluster.start(node)
        cluster.leader()
        command = flatten(result.stderr).split('"')[1].split()[1:]
        assert holder.run(*command, stdin=",".join(read_keys(result)) + "\n").returncode == (0 if is_delivered else 2)
        holder.assert_valid(read_keys(result) if is_delivered else holder.keys)


def test_verify_flag_leaves_the_verification_to_the_key_holders(start):
    holder = start(SHAMIR)
    holder.start_rekey("-verify")
    response = json.loads(holder.submit_last_key().stdout)
    holder.assert_valid(holder.keys)
    for key in response["keys_base64"][:2]:
        assert holder.rekey("-verify", f"-nonce={response['verification_nonce']}", key).returncode == 0
    holder.assert_valid(response["keys_base64"])


def test_node_that_is_elected_again_has_discarded_the_unverified_keys(start):
    holder = start(STATIC_SEAL, 3)
    cluster = holder.cluster
    leader = cluster.leader()
    holder.start_rekey("-verify")
    keys = read_keys(holder.submit_last_key())
    cluster.activate(cluster.standbys()[0])
    cluster.activate(leader)
    assert "not in effect" in leader.request("PUT", "sys/rotate/recovery/verify", {"keys": keys}, cluster.token).errors


def test_first_recovery_keys_take_effect_only_once_printed(tmp_path):
    with ExitStack() as stack:
        cluster = Cluster(tmp_path, 1)
        stack.callback(cluster.close)
        node = cluster["n0"]
        cluster.start(node)
        cluster.token = node.request("PUT", "sys/init", {}).body["root_token"]
        holder = stack.enter_context(running_key_holder(cluster, cluster.leader().address))
        policy = 'path "sys/rotate/recovery/init" { capabilities = ["update", "sudo"] }'
        cluster.root(node, "PUT", "sys/policy/keys", {"policy": policy})
        token = cluster.root(node, "PUT", "auth/token/create", {"policies": ["keys"]}).body["auth"]["client_token"]
        assert "auto_verify" not in holder.run(*FIRST_KEYS, "-output-curl-string").stdout
        assert holder.run(*FIRST_KEYS, stdout=stack.enter_context(Path("/dev/full").open("w"))).returncode == 1
        holder.proxy.cut("init", is_delivered=True)
        assert holder.run(*FIRST_KEYS, VAULT_TOKEN=token).returncode == 2
        result = holder.run(*FIRST_KEYS, VAULT_TOKEN=token)
        assert result.returncode == 0, result.stderr
        holder.assert_valid(json.loads(result.stdout)["data"]["keys_base64"])


@pytest.mark.slow
def test_rekey_of_the_previous_release_is_verified_share_by_share(start, tmp_path):
    holder = start(SHAMIR, binary=released.unpack(tmp_path, released.RELEASE_COMMITS["0.9.0"]))
    holder.start_rekey()
    holder.proxy.cut("verify", is_delivered=True)
    result = holder.submit_last_key()
    assert result.returncode == 0, result.stderr
    holder.assert_valid(read_keys(result))
