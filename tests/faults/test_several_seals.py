"""Real clusters lose one seal, and then all of them."""

import json
import os
import signal
import subprocess
from contextlib import ExitStack, closing

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL, Cluster
from support.harness.clusters.database_cluster import DatabaseCluster, running_database
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.sites import running_sites
from support.harness.clusters.upgrades import EACH_RELEASE, upgrade_stopped
from support.samples.seal_sets import format_static_seals
from support.servers import released
from support.servers.server import BINARY, clean_environment
from support.servers.softhsm import PIN, running_softhsm
from support.servers.transit_server import running_transit_server

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

TRANSIT_SEAL = """enable_multiseal = true
seal "transit" {{ name = "main" priority = 1 address = "{}" token = "{}" key_name = "unseal" mount_path = "transit" }}
"""
HSM_SEAL = 'seal "pkcs11" {{ priority = "2" lib = "{}" token_label = "seal" pin = "{}" key_label = "{}" }}\n'


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def run_operator(cluster, node, *arguments, status=0, stdin=""):
    variables = {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token}
    if node.tls:
        variables |= {"VAULT_ADDR": node.tls_address, "VAULT_CACERT": str(cluster.ca_file)}
    result = subprocess.run(
        [BINARY, "operator", *arguments],
        env=clean_environment(node.folder, variables),
        input=stdin,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout + result.stderr if status else result.stdout


def run_ceremony(cluster, command, *flags):
    """Start a ceremony on a standby, submit the cluster's one recovery key, and return the last output."""
    node = cluster.standbys()[0]
    nonce = json.loads(run_operator(cluster, node, *command, "-init", "-format=json", *flags))["nonce"]
    return json.loads(
        run_operator(cluster, node, *command, "-format=json", f"-nonce={nonce}", "-", stdin=cluster.shares[0])
    )


def initialize_with(cluster, *flags):
    def initialise(node):
        keys = json.loads(
            run_operator(cluster, node, "init", "-format=json", "-recovery-shares=1", "-recovery-threshold=1", *flags)
        )
        cluster.token = keys["root_token"]
        cluster.shares = keys["recovery_keys_b64"]
        cluster.wait(lambda: cluster.health(node) == 200, f"{node.name} is active")

    cluster.initialise = initialise
    cluster.bootstrap()
    leader = cluster.leader()
    cluster.wait(lambda: len(cluster.root(leader, "GET", "sys/ha-status").body["nodes"]) == 3, "all nodes are known")
    cluster.root(leader, "PUT", "cubbyhole/app", {"password": "hunter2"})


def reload_all(cluster, nodes=()):
    for node in nodes or cluster:
        count = node.log.count("configuration reloaded")
        (node.folder / "server.hcl").write_text(cluster.configuration(node) + cluster.extra + node.extra)
        os.kill(node.pid, signal.SIGHUP)
        cluster.wait(lambda node=node, count=count: node.log.count("configuration reloaded") > count, "a reload")


def restart_all(cluster):
    for node in cluster:
        cluster.kill(node)
    for node in cluster:
        cluster.start(node)


def assert_serves_secret(cluster):
    for node in cluster:
        cluster.wait(
            lambda node=node: node.request("GET", "cubbyhole/app", token=cluster.token).status == 200, "a read"
        )
        assert not any(share in node.log for share in cluster.shares)


def read_backends(node):
    return node.request("GET", "sys/seal-backend-status", token="").body


def test_cluster_gains_an_hsm_and_survives_the_loss_of_transit_and_then_of_both(tmp_path, monkeypatch, stack):
    hsm = stack.enter_context(running_softhsm(tmp_path, monkeypatch))
    transit = stack.enter_context(running_transit_server("openbao"))
    transit.make_key("unseal")
    cluster = stack.enter_context(closing(KVCluster(tmp_path, seal=STATIC_SEAL, tls="optional")))
    for node in cluster:
        node.environment |= PATIENT
    cluster.seal = TRANSIT_SEAL.format(transit.address, transit.make_token("unseal"))
    initialize_with(cluster)
    cluster.root(cluster.leader(), "PUT", "sys/audit/file", {"type": "file", "options": {"file_path": "stdout"}})

    cluster.seal += HSM_SEAL.format(hsm.library, PIN, hsm.add_key())
    reload_all(cluster)
    assert run_ceremony(cluster, ["change-seal"])["seal_type"] == "multiseal"
    recovery_rekey = run_ceremony(cluster, ["rekey", "-target=recovery"], "-n=1", "-t=1", "-recovery-unseal")
    cluster.shares = recovery_rekey["keys_base64"]
    assert all(read_backends(node)["fully_wrapped"] and "vault is sealed" not in node.log for node in cluster)

    transit.stop()
    restart_all(cluster)
    assert_serves_secret(cluster)
    assert 'seal "main"' in run_operator(cluster, cluster.leader(), "rekey", "-init", status=2)
    run_ceremony(cluster, ["rekey"], "-skip-seals=main")
    status = read_backends(cluster.leader())
    assert (status["fully_wrapped"], [backend["healthy"] for backend in status["backends"]]) == (False, [False, True])
    snapshot = str(tmp_path / "backup.snap")
    run_operator(cluster, cluster.leader(), "raft", "snapshot", "save", snapshot)
    for flags in ([], [f"-config={cluster['n0'].folder}/server.hcl"], ["-recovery-keys"]):
        run_operator(cluster, cluster.leader(), "raft", "snapshot", "verify", *flags, snapshot, stdin=cluster.shares[0])

    cluster.seal = cluster.seal.replace(hsm.library, str(tmp_path / "missing.so"))
    restart_all(cluster)
    for node in cluster:
        assert (cluster.health(node), read_backends(node)["healthy"]) == (503, False)
        assert "used on this node" in run_operator(cluster, node, "unseal", "-recovery", "-", stdin=cluster.shares[0])
    assert_serves_secret(cluster)
    cluster.wait(lambda: all('"recovery":true' in node.log for node in cluster), "audit")
    cluster.seal = format_static_seals("new")
    reload_all(cluster)
    assert run_ceremony(cluster, ["change-seal"])["seal_type"] == "static"
    restart_all(cluster)
    assert_serves_secret(cluster)


@pytest.mark.parametrize("storage", ["raft", "postgresql", "mariadb"])
def test_any_one_seal_or_the_recovery_keys_unseal_each_storage(tmp_path, stack, storage):
    if storage == "raft":
        cluster = Cluster(tmp_path, environment=PATIENT)
    else:
        cluster = DatabaseCluster(tmp_path, stack.enter_context(running_database(storage)).url)
    stack.enter_context(closing(cluster))
    cluster.seal = ""
    for node, names in zip(cluster, (["main", "other"], ["main"], ["other", "foreign"]), strict=True):
        node.extra = format_static_seals(*names)
    cluster.unseal = lambda node: cluster.wait(lambda: cluster.health(node) in {200, 429}, "auto-unseal")
    initialize_with(cluster, "-recovery-unseal")
    assert_serves_secret(cluster)

    for node in cluster:
        node.extra = format_static_seals("new", "newer")
    restart_all(cluster)
    for node in cluster:
        run_operator(cluster, node, "unseal", "-recovery", "-", stdin=cluster.shares[0])
    assert_serves_secret(cluster)
    run_ceremony(cluster, ["change-seal"])
    assert not any("unsealed_by_recovery_keys" in node.request("GET", "sys/seal-status").body for node in cluster)
    restart_all(cluster)
    assert_serves_secret(cluster)


@EACH_RELEASE
def test_cluster_of_a_release_gains_a_second_seal_after_the_upgrade(tmp_path, stack, commit):
    (tmp_path / "release").mkdir()
    old_binary = released.unpack(tmp_path / "release", commit)
    cluster = stack.enter_context(closing(Cluster(tmp_path, binary=old_binary, environment=PATIENT)))
    cluster.seal = format_static_seals("main").partition("\n")[2].replace('name = "main"', "")
    initialize_with(cluster)

    def restart(node, binary):
        cluster.stop(node)
        cluster.binary = binary
        cluster.start(node)
        assert_serves_secret(cluster)

    *upgraded, last = cluster
    if commit == released.PREVIOUS:
        for node in upgraded:
            restart(node, BINARY)
    else:
        upgrade_stopped(cluster)
    cluster.activate(upgraded[0])
    run_ceremony(cluster, ["rekey"])
    cluster.shares = run_ceremony(cluster, ["rekey", "-target=recovery"], "-n=1", "-t=1")["keys_base64"]
    if commit == released.PREVIOUS:
        restart(last, old_binary)  # it reads the records that this version wrote
        cluster.activate(upgraded[0])
    cluster.seal = format_static_seals("main", "other")
    reload_all(cluster, upgraded)
    restart(last, BINARY)
    run_ceremony(cluster, ["change-seal"])
    assert all("changed=seals,enable_multiseal" in node.log for node in upgraded)
    cluster.seal = format_static_seals("other")
    restart_all(cluster)
    assert_serves_secret(cluster)


def test_secondary_site_keeps_its_own_seals(tmp_path):
    east, west = (Cluster(tmp_path / name, 1, environment=PATIENT) for name in ("east", "west"))
    east.seal = format_static_seals("main", "other")
    west.seal = format_static_seals("west", "west-other")
    with running_sites(east, west) as sites:
        sites.link()
        west.stop(west["n0"])
        west.seal = format_static_seals("west-other")
        west.start(west["n0"])
        sites.succeed(east, "sys/rotate")
        sites.wait_until_current(east, west)
        assert [backend["name"] for backend in read_backends(west["n0"])["backends"]] == ["west-other", "west"]
