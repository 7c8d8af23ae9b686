"""Replication between clusters of server processes: standbys, workers, killed leaders, and mixed storages."""

import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from uuid import uuid4

import pytest
from cryptography import x509
from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster
from support.harness.clusters.database_cluster import DatabaseCluster, running_database
from support.harness.clusters.sites import DR, running_sites
from support.samples.certificates import SERVER, SampleCA
from support.servers.conda import find_program
from support.servers.released import PREVIOUS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment, free_port

pytestmark = pytest.mark.integration

NAME, VALUE = "payroll-database", "correct-horse-battery"


TLS_LISTENER = """
listener "tcp" {{
  address         = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_cert_file   = "{folder}/crt"
  tls_key_file    = "{folder}/key"
}}
"""


def write(sites, site, name):
    """Write a secret, retrying while the site elects a leader."""
    site.wait(lambda: sites.call(site, f"kv/{name}", {"value": VALUE}).status == 204, f"{name} is written")


def list_names(sites, site):
    replies = []
    site.wait(lambda: replies.append(sites.call(site, "kv/", method="LIST")) or replies[-1].status == 200, "a list")
    return set(replies[-1].data["keys"])


def test_partitions_and_killed_leaders_lose_no_write_need_no_full_copy_and_leak_no_secret(tmp_path):
    east, west = (Cluster(tmp_path / name, seal=SHAMIR, environment=PATIENT) for name in ("east", "west"))
    with running_sites(east, west) as sites:
        for relay in sites.relays.values():
            relay.is_recording = True
        sites.succeed(east, "sys/mounts/kv", {"type": "kv"})
        write(sites, east, NAME)
        sites.link()
        sites.succeed(west, DR + "secondary/config", {"serve_reads": True})
        for node in west:
            west.wait(lambda node=node: west.health(node) == 473, f"{node.name} serves reads")
            assert node.request("GET", "sys/health?standbyok").status in {472, 473}
            redirect = node.request("POST", "kv/a?b=c", {}, sites.token)
            assert (redirect.status, redirect.headers["Location"]) == (307, sites.relays[east].address + "/v1/kv/a?b=c")
        sites.succeed(east, "sys/rotate")
        sites.set_partitioned(True)
        write(sites, east, "partitioned")
        east.kill(sites.find_active(east))
        write(sites, east, "new-leader")
        sites.set_partitioned(False)
        west.kill(sites.find_active(west))
        write(sites, east, f"{NAME}-2")
        sites.wait_until_current(east, west)
        assert list_names(sites, west) == {NAME, "partitioned", "new-leader", f"{NAME}-2"}
        assert sites.read_status(west)["copies"] == 1
        assert sites.switch_over(east, west)["exact"]
        write(sites, west, "switched")
        sites.wait_until_current(west, east)
        assert [node.request("GET", "sys/health", seconds=60).status for node in east.running()] == [472, 472]

    traffic = b"".join(relay.traffic for relay in sites.relays.values())
    assert b"/v1/sys/replication/dr/link" in traffic
    assert not [text for text in (NAME, VALUE, sites.token) if text.encode() in traffic]
    for node in (*east, *west):
        assert not [text for text in (VALUE, sites.token, "Traceback", *east.shares, *west.shares) if text in node.log]
        assert not [file for file in node.data.rglob("*.log") if VALUE.encode() in file.read_bytes()]


@pytest.mark.parametrize("count", [200, pytest.param(20_000, marks=pytest.mark.slow)])
def test_initial_full_copy_under_writes_works_from_raft_to_postgresql_and_back(tmp_path, postgres, count):
    east = Cluster(tmp_path / "east", 1, environment=PATIENT)
    copy_there_and_back(east, DatabaseCluster(tmp_path / "west", postgres.url, 1, table=f"vault_{uuid4().hex}"), count)


@pytest.mark.slow
@pytest.mark.parametrize("database", ["mysql", "mariadb"])
def test_initial_full_copy_under_writes_works_from_one_mysql_storage_to_another_and_back(tmp_path, database):
    with running_database(database) as server:
        east, west = (DatabaseCluster(tmp_path / name, server.url, 2, table=name) for name in ("east", "west"))
        copy_there_and_back(east, west, 500)


def copy_there_and_back(east, west, count):
    """Link the sites under writes, force a promotion, fail back with a second copy, and switch over."""
    with running_sites(east, west) as sites, ThreadPoolExecutor(16) as threads:

        def count_seals():
            return [node.log.count("vault is sealed") for node in (*east, *west)]

        seals = count_seals()  # a database's standby reopens its store when another node initializes it
        sites.succeed(east, "sys/mounts/kv", {"type": "kv"})
        list(threads.map(lambda number: write(sites, east, f"before-{number}"), range(count)))
        names = {f"before-{number}" for number in range(count)}

        def write_during(site, work):
            running = threads.submit(work)
            while not running.done() and len(names) < 2 * count:
                names.add(name := f"during-{len(names)}")
                write(sites, site, name)
            running.result()

        write_during(east, sites.link)
        sites.wait_until_current(east, west)
        sites.succeed(west, DR + "secondary/promote", {"force": True})
        sites.wait_for_state(east, "fenced")
        activation = sites.issue_token(west, east, "east")
        write_during(west, lambda: sites.succeed(east, DR + "secondary/update-primary", activation))
        write_during(west, lambda: sites.wait_until_current(west, east))
        assert sites.switch_over(west, east)["exact"]
        assert list_names(sites, east) == names
        assert [sites.read_status(site)["copies"] for site in (east, west)] == [1, 1]
        assert count_seals() == seals


@pytest.mark.slow
def test_previous_release_replicates_in_both_directions(tmp_path):
    try:
        binary = unpack(tmp_path, PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    east = Cluster(tmp_path / "east", 1, binary=binary)
    west = Cluster(tmp_path / "west", 1)
    with running_sites(east, west) as sites:
        sites.succeed(east, "sys/mounts/kv", {"type": "kv"})
        sites.link()
        for primary, secondary, name in ((east, west, "old-to-new"), (west, east, "new-to-old")):
            write(sites, primary, name)
            sites.wait_until_current(primary, secondary)
            assert sites.switch_over(primary, secondary)["exact"]
        assert list_names(sites, east) == {"old-to-new", "new-to-old"}


def test_the_cli_generates_an_operation_token_and_promotes_with_it(tmp_path):
    run_operation_token_commands(tmp_path, BINARY)


@pytest.mark.slow
def test_vaults_cli_generates_an_operation_token_and_promotes_with_it(tmp_path):
    run_operation_token_commands(tmp_path, find_program("vault", "vault"))


def run_operation_token_commands(tmp_path, binary):
    access = 'enable_unauthenticated_access = ["generate-operation-token"]\n'
    west = Cluster(tmp_path / "west", 1, seal=SHAMIR, plan=(1, 1), extra=access)
    with running_sites(Cluster(tmp_path / "east", 1), west) as sites:
        sites.link()
        address = west["n0"].address
        environment = clean_environment(
            tmp_path, {"VAULT_ADDR": address, "VAULT_FORMAT": "json", "CHECKPOINT_DISABLE": "1"}
        )

        def run(*words):
            result = subprocess.run([binary, *words], env=environment, capture_output=True, timeout=120, check=True)
            return json.loads(result.stdout)

        status = run("status")
        assert not status["sealed"]
        assert status.get("replication_dr_mode") == ("secondary" if binary == BINARY else None)
        command = ("operator", "generate-root", "-dr-token")
        attempt = run(*command, "-init")
        encoded = run(*command, f"-nonce={attempt['nonce']}", west.shares[0])["encoded_token"]
        token = run(*command, f"-decode={encoded}", f"-otp={attempt['otp']}")["token"]
        assert run("operator", "raft", "list-peers", f"-dr-token={token}")["data"]["config"]["servers"]
        sites.succeed(sites.east, DR + "primary/demote")
        assert run("write", DR + "secondary/promote", f"dr_operation_token={token}")["data"]["exact"]


def test_link_verifies_tls_in_both_directions_and_workers_adopt_the_replication_role(tmp_path):
    ca = SampleCA(now=time.time() - 60)
    leaf = ca.issue("nodes", names=[x509.DNSName("localhost")], usages=(SERVER,))
    for name, text in (("crt", leaf.pem), ("key", leaf.key_pem), ("ca", ca.pem.replace("\n", "\r\n"))):
        (tmp_path / name).write_text(text)
    east, west = (Cluster(tmp_path / name, 1, environment={"VAULT_WORKERS": "1"}) for name in ("east", "west"))
    ports = {east: free_port(), west: free_port()}
    for site, port in ports.items():
        site.extra = TLS_LISTENER.format(port=port, cluster_port=free_port(), folder=tmp_path)

    def read_on_every_process(site):
        """Keep the connections open, so that the node spreads them over its processes."""
        with ExitStack() as stack:
            statuses = set()
            for _ in range(8):
                connection = stack.enter_context(closing(HTTPConnection("127.0.0.1", site["n0"].port, timeout=60)))
                connection.request("GET", f"/v1/kv/{NAME}", headers={"X-Vault-Token": east.token})
                statuses.add(connection.getresponse().status)
            return statuses

    with running_sites(east, west) as sites:
        for site in ports:
            site.wait(lambda site=site: "worker started" in site["n0"].log, "the worker serves")
        sites.succeed(east, "sys/mounts/kv", {"type": "kv"})
        write(sites, east, NAME)
        sites.succeed(east, DR + "primary/enable")
        activation = sites.issue_token(east, west, "west", secondary_api_addr=f"https://localhost:{ports[west]}")
        activation["primary_api_addr"] = f"https://localhost:{ports[east]}"
        assert "certificate" in sites.call(west, DR + "secondary/enable", activation).errors
        sites.succeed(west, DR + "secondary/enable", activation | {"ca_file": str(tmp_path / "ca")})
        west.token = east.token
        sites.wait_until_current(east, west)
        assert [read_on_every_process(site) for site in (east, west)] == [{200}, {400}]
        assert sites.switch_over(east, west)["exact"]
        sites.wait_until_current(west, east)
        assert [read_on_every_process(site) for site in (east, west)] == [{400}, {200}]
