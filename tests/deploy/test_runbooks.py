"""Each alert is triggered in a real cluster, and the commands of its runbook, run as printed, resolve it."""

import re
import shlex
import signal
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import psycopg2
import pytest
from drills.clocks import prepare
from drills.stage import Drill, Skipped
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.monitored import MonitoredNodes, Prometheus, make_credentials, small_disk
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment, free_port, stop
from support.servers.transit_server import running_transit_server

from strongroom_node.expiration.schedule import ATTEMPTS_MAX

RUNBOOKS = Path(__file__).resolve().parents[2] / "deploy" / "runbooks"
HOUR = 3600
CLIENTS = 8
SEAL = """
seal "transit" {{
  address    = "{address}"
  token      = "{token}"
  key_name   = "unseal"
  mount_path = "transit/"
}}
telemetry {{
  disable_hostname   = true
  usage_gauge_period = "1s"
}}
"""


class AgingNodes(MonitoredNodes):
    """Nodes whose clocks a test can advance by hours."""

    def __init__(self, folder, more):
        super().__init__(folder)
        self.seal = more
        self._clock = folder / "clock"
        self._seconds = 0
        self.age(0)
        self.binary = folder / "strongroom"
        prepare(Drill(Cluster(folder, 0), times=1))  # compiles the library
        preloaded = f"LD_PRELOAD={folder}/clock.so DRILL_CLOCK={self._clock}"
        self.binary.write_text(f'#!/bin/sh\nexport {preloaded}\nexec {BINARY} "$@"\n')
        self.binary.chmod(0o755)

    def age(self, seconds):
        """Advance the clocks of all nodes."""
        self._seconds += seconds
        with self._clock.open("r+b" if self._clock.exists() else "wb") as file:
            file.write(struct.pack("=qq", self._seconds, self._seconds))


class Runbook:
    """An alert's runbook. Only its printed commands run, with the policy that the runbooks specify."""

    def __init__(self, alert, nodes, prometheus):
        self._alert = alert
        self._text = (RUNBOOKS / f"{alert}.md").read_text()
        self._nodes = nodes
        self._prometheus = prometheus
        policy = re.search(r"```hcl\n(.*?)```", (RUNBOOKS / "README.md").read_text(), re.DOTALL)[1]
        assert nodes.leader().request("PUT", "sys/policies/acl/on-call", {"policy": policy}).status == 204
        response = nodes.leader().request("POST", "auth/token/create", {"policies": ["on-call"], "period": "800h"})
        self._token = response.body["auth"]["client_token"]

    @property
    def is_needed(self):
        return self._alert in self._prometheus.firing

    def comes(self):
        self._nodes.eventually(lambda: self.is_needed, f"{self._alert} comes")

    def ends(self):
        self._nodes.eventually(lambda: not self.is_needed, f"{self._alert} ends")

    def look(self, node, words):
        """Search the logs as `journalctl -g` does."""
        assert f"-g '{words}'" in self._text
        assert re.search(words, node.log)

    def type(self, node, command, **names):
        """Run a runbook command on a node, with its placeholders replaced."""
        assert command in self._text, command
        for name, value in names.items():
            command = command.replace(name, value)
        environment = {"VAULT_ADDR": node.address, "VAULT_TOKEN": self._token}
        done = subprocess.run(
            [BINARY, *shlex.split(command)[1:]], env=clean_environment(node.folder, environment),
            capture_output=True, text=True, timeout=120, check=False, stdin=subprocess.DEVNULL,
        )  # fmt: skip
        assert done.returncode == 0, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout


@pytest.fixture
def keys():
    with running_transit_server("strongroom") as server:
        server.make_key("unseal")
        yield server


@pytest.fixture
def database():
    with running_postgres() as server:
        yield server


@pytest.fixture
def watched(tmp_path, keys):
    """Three nodes with a transit seal, and a Prometheus that scrapes them."""
    try:
        nodes = AgingNodes(tmp_path, SEAL.format(address=keys.address, token=keys.make_token("unseal")))
    except Skipped as reason:
        pytest.skip(f"NOT TESTED: {reason}")
    prometheus = None
    try:
        nodes.bootstrap()
        prometheus = Prometheus(nodes, tmp_path)
        nodes.eventually(lambda: prometheus.has("vault_core_active == 1"), "Prometheus looks")
        yield nodes, prometheus
    finally:
        if prometheus is not None:
            stop(prometheus.process)
        nodes.close()


def seal_away(nodes, runbook, keys):
    """Make the key service unreachable, and later invalidate the seal's token."""
    node = nodes.leader()
    keys.stop()
    nodes.age(HOUR // 4)
    nodes.eventually(lambda: "seal is not healthy" in node.log, "the node looks at its seal")
    assert not runbook.is_needed
    nodes.age(HOUR)
    runbook.comes()
    runbook.look(node, "seal is not healthy")
    keys.start()
    nodes.age(HOUR // 4)
    runbook.ends()

    token = re.search(r'token +=+ "(.*)"', nodes.seal)[1]
    keys.request("POST", "auth/token/revoke", {"token": token})
    nodes.age(HOUR // 4)
    nodes.eventually(lambda: node.log.count("seal is not healthy") > 1, "the node looks at its seal")
    nodes.age(HOUR)
    runbook.comes()
    new = keys.make_token("unseal")
    nodes.seal = nodes.seal.replace(token, new)
    for node in (*nodes.standbys(), nodes.leader()):
        file = node.folder / "server.hcl"
        file.write_text(file.read_text().replace(token, new))
        node.process.send_signal(signal.SIGHUP)
        nodes.eventually(lambda node=node: "staged seal adopted" in node.log, "the node uses the new token")
    runbook.ends()


def secrets_not_revoked(nodes, runbook, database):
    """Remove a privilege from the engine's account, so that it cannot revoke its credentials."""
    execute(database, "CREATE ROLE engine LOGIN CREATEROLE PASSWORD 'engine'")
    lease = make_credentials(nodes.leader(), database, "engine", "engine")
    execute(database, "ALTER ROLE engine NOCREATEROLE")

    def count_attempts():
        return sum(node.log.count("leases not revoked") for node in nodes)

    # Each jump causes an election, which can lose the record of the previous attempt.
    while not runbook.is_needed:
        attempts = count_attempts()
        assert attempts < 10 * ATTEMPTS_MAX
        nodes.age(HOUR)
        nodes.eventually(lambda: runbook.is_needed or count_attempts() > attempts, "an attempt")
        nodes.leader().request("POST", "cubbyhole/commit", {"after": "the attempt"})
    assert count_attempts() >= ATTEMPTS_MAX
    runbook.look(max(nodes, key=lambda node: node.log.count("leases not revoked")), "leases not revoked")
    assert lease in runbook.type(nodes.leader(), "strongroom read sys/leases type=irrevocable")
    execute(database, "ALTER ROLE engine CREATEROLE")
    runbook.type(nodes.leader(), "strongroom lease revoke -sync LEASE_ID", LEASE_ID=lease)
    runbook.ends()


def execute(database, statement):
    """Run SQL as the database administrator."""
    connection = psycopg2.connect(database.url)
    connection.autocommit = True
    connection.cursor().execute(statement)
    connection.close()


def audit_refuses(nodes, runbook):
    """Make an audit device fail, and fill the disk of the node's fallback."""
    node = nodes.standbys()[0]
    with small_disk(node) as disk:
        device = {"type": "socket", "options": {"address": f"127.0.0.1:{free_port()}", "skip_test": "true"}}
        assert nodes.leader().request("PUT", "sys/audit/dead", device).status == 204
        disk.fill(left_bytes=200 << 20)
        large = {"input": "", **{f"{number:0200d}": "" for number in range(5000)}}  # the record contains names
        nodes.eventually(
            lambda: node.request("POST", "sys/tools/hash/sha2-256", large).status == 500, "requests are refused"
        )
        runbook.comes()
        runbook.look(node, "cannot write to the audit spool")
        runbook.type(nodes.leader(), "strongroom audit disable PATH", PATH="dead")
        runbook.ends()
    rejoin(node)  # the small disk is gone, so restart with an empty directory as the runbook says


def rejoin(node):
    """Start a node with an empty data directory."""
    node.cluster.start(node)
    node.cluster.unseal(node)
    node.cluster.eventually(lambda: node.name in node.cluster.voters(), f"{node.name} is a voter again")


def slow(nodes, runbook):
    """Overload a node's CPU from one client."""
    node, numbers, is_over = nodes.leader(), count(), threading.Event()
    assert node.request("POST", "sys/mounts/transit", {"type": "transit"}).status == 204

    def client():
        while not is_over.wait(0.02):
            node.request("POST", f"transit/keys/k{next(numbers)}", {"type": "rsa-4096"}, seconds=120)

    with ThreadPoolExecutor(CLIENTS) as clients:
        running = [clients.submit(client) for _ in range(CLIENTS)]
        try:
            runbook.comes()
            assert "transit/keys/k" in runbook.type(node, "strongroom read -format=json sys/in-flight-req")
            command = "strongroom write sys/quotas/rate-limit/NAME path=MOUNT rate=100"
            runbook.type(node, command, NAME="client", MOUNT="transit", **{"100": "1 interval=1h"})  # keys take seconds
            runbook.ends()
        finally:
            is_over.set()
        for each in running:
            each.result()


def strangers(nodes, runbook):
    """Remove a node while it is down, and restart it."""
    node = nodes.standbys()[0]
    nodes.stop(node)
    assert nodes.leader().request("POST", "sys/storage/raft/remove-peer", {"server_id": node.name}).status == 204
    nodes.start(node)
    runbook.comes()
    runbook.look(nodes.leader(), "cluster connection rejected|connection to the active node rejected")
    nodes.stop(node)
    runbook.ends()
    nodes.wipe(node)
    rejoin(node)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_runbook_commands_resolve_their_alerts(watched, keys, database):
    nodes, prometheus = watched
    drills = {
        "StrongroomSealAway": lambda runbook: seal_away(nodes, runbook, keys),
        "StrongroomSecretsNotRevoked": lambda runbook: secrets_not_revoked(nodes, runbook, database),
        "StrongroomAuditRefuses": lambda runbook: audit_refuses(nodes, runbook),
        "StrongroomSlow": lambda runbook: slow(nodes, runbook),
        "StrongroomStrangers": lambda runbook: strangers(nodes, runbook),
    }
    for alert, drill in drills.items():
        drill(Runbook(alert, nodes, prometheus))
