"""A Vault guide's production configuration on three nodes, with real PostgreSQL and Consul, and a fake KMS."""

import base64
import json
import subprocess
from contextlib import ExitStack

import pytest
from support.harness.clusters.cluster import Cluster
from support.servers.databases.postgres import running_postgres
from support.servers.databases.standby import run_statements
from support.servers.moto import running_moto
from support.servers.real_services import running_consul
from support.servers.server import BINARY, clean_environment

pytestmark = pytest.mark.interop

CONFIGURATION = """
# Vault production configuration
storage "postgresql" {
  connection_url = "postgres://vault:vault_password@vault-postgres:5432/vault?sslmode=disable"
  table          = "vault_kv_store"
  max_parallel   = 128
}

listener "tcp" {
  address       = "0.0.0.0:8200"
  tls_cert_file = "/vault/config/tls/vault.crt"
  tls_key_file  = "/vault/config/tls/vault.key"
  tls_min_version = "tls12"
}

# High availability configuration
ha_storage "consul" {
  address = "consul:8500"
  path    = "vault/"
}

# Seal configuration (auto-unseal with cloud KMS)
seal "awskms" {
  region     = "us-west-2"
  kms_key_id = "alias/vault-unseal-key"
}

# UI and API configuration
ui = true
api_addr = "https://vault.example.com:8200"
cluster_addr = "https://vault.example.com:8201"

# Logging
log_level = "INFO"
log_format = "json"

# Performance tuning
default_lease_ttl = "168h"
max_lease_ttl = "720h"
disable_mlock = false

# Telemetry
telemetry {
  prometheus_retention_time = "30s"
  disable_hostname = true
}
"""
CONSUL_RULES = 'key_prefix "vault/" { policy = "write" } session_prefix "" { policy = "write" }'
SCHEDULE = "sys/storage/raft/snapshot-auto/{}/daily"


class GuideCluster(Cluster):
    """Nodes with `CONFIGURATION`, in which only addresses and paths are replaced."""

    def __init__(self, folder, postgres, consul, kms):
        environment = {
            "AWS_KMS_ENDPOINT": kms.address,
            "AWS_ACCESS_KEY_ID": kms.admin.access_key,
            "AWS_SECRET_ACCESS_KEY": kms.admin.secret_key,
            "AWS_EC2_METADATA_DISABLED": "true",
            "CONSUL_HTTP_TOKEN": consul.create_token("vault", CONSUL_RULES),
        }
        super().__init__(folder, environment=environment, storage="postgresql", tls="required")
        self.postgres = postgres
        self.consul = consul
        for node in self:
            node.environment["STATE_DIRECTORY"] = str(node.data)

    def configuration(self, node, *, joins=True):
        cluster_address = f"{node.host}:{node.cluster_port}"
        replacements = {
            "vault-postgres:5432": self.postgres.address,
            "consul:8500": self.consul.address.removeprefix("http://"),
            # The default cluster port, which is the next one, may be in use.
            '"0.0.0.0:8200"': f'"{node.host}:{node.port}"\n  cluster_address = "{cluster_address}"',
            "vault.example.com:8200": f"{node.host}:{node.port}",
            "vault.example.com:8201": cluster_address,
            "/vault/config/tls/vault.crt": f"{self.folder}/crt.pem",
            "/vault/config/tls/vault.key": f"{self.folder}/key.pem",
        }
        text = CONFIGURATION
        for printed, actual in replacements.items():
            assert printed in text
            text = text.replace(printed, actual)
        return text

    def read_lock_holder(self):
        status, keys = self.consul.call("GET", "kv/vault/core/lock")
        if status != 200 or not keys[0].get("Session"):
            return None
        return json.loads(base64.b64decode(keys[0]["Value"]))["holder"]

    def wait_until_leader_holds_lock(self):
        """Wait for less than the 10 s that a session has left just before its renewal."""
        leader = self.leader()
        self.wait(lambda: self.read_lock_holder() == leader.address, "the active node holds the key", seconds=9)

    def run_drill(self, *arguments):
        variables = {"VAULT_ADDR": self.leader().address, "VAULT_TOKEN": self.token, "VAULT_CACERT": str(self.ca_file)}
        environment = clean_environment(self.folder, self.environment | variables)
        command = [BINARY, "operator", "drill", *arguments, "-yes"]
        result = subprocess.run(command, env=environment, input="", capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr


@pytest.fixture(scope="module")
def kms():
    with running_moto() as moto:
        moto.kms_region = "us-west-2"
        moto.make_key("alias/vault-unseal-key")
        yield moto


@pytest.fixture(params=[True, False], ids=["consul-up", "consul-down"])
def is_consul_up(request):
    return request.param


@pytest.fixture
def cluster(tmp_path, kms, is_consul_up):
    """Yield a new cluster for each test, because a drill is rejected within a minute of the last one."""
    with running_postgres() as postgres, ExitStack() as consul_stack:
        role = "CREATE ROLE vault LOGIN PASSWORD 'vault_password'"
        run_statements(postgres, role, "CREATE DATABASE vault OWNER vault")
        cluster = GuideCluster(tmp_path, postgres, consul_stack.enter_context(running_consul()), kms)
        try:
            cluster.bootstrap()
            cluster.wait_until_leader_holds_lock()
            cluster.wait(lambda: count_nodes_safe_to_stop(cluster) == 3, "all nodes are members")
            if not is_consul_up:
                consul_stack.close()
            yield cluster
        finally:
            cluster.close(is_graceful=False)


def count_nodes_safe_to_stop(cluster):
    return sum(node["safe_to_stop"] for node in cluster.root(cluster.leader(), "GET", "sys/ha-status").body["nodes"])


@pytest.mark.parametrize("kind", ["step-down", "silence"])
def test_failover_drill_passes(cluster, is_consul_up, kind):
    former_leader = cluster.leader()
    cluster.run_drill(kind)
    assert cluster.leader() is not former_leader
    if is_consul_up:
        cluster.wait_until_leader_holds_lock()


def test_recovery_drill_passes_after_the_active_node_is_killed_and_restarted(cluster, is_consul_up):
    former_leader = cluster.leader()
    cluster.kill(former_leader)
    leader = cluster.leader()
    if is_consul_up:
        cluster.wait_until_leader_holds_lock()
    cluster.start(former_leader)
    cluster.unseal(former_leader)

    backups = leader.data / "postgresql" / "snapshots"
    schedule = {"interval": "24h", "storage_type": "local", "path_prefix": str(backups), "local_max_space": "1GB"}
    schedule |= {"archive_log": True, "archive_interval": 1}
    cluster.wait(
        lambda: leader.request("POST", SCHEDULE.format("config"), schedule, cluster.token).status < 300,
        "the new cluster's storage format allows a log archive",
    )
    cluster.wait(
        lambda: cluster.root(leader, "GET", SCHEDULE.format("status")).data["verified_result"] == "good",
        "a snapshot exists",
    )
    cluster.run_drill("recovery", f"-config={leader.folder}/server.hcl", f"-from={backups}")
