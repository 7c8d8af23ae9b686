"""Test clusters that a real Prometheus monitors with the files of `deploy/monitoring`, and triggers for alerts."""

import json
import re
import shutil
import subprocess
import urllib.parse
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from support.harness.clusters.cluster import STATIC_SEAL
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.faults.tiny_disk import tiny_disks
from support.servers.databases.postgres import ADMIN, ADMIN_PASSWORD
from support.servers.debian import package
from support.servers.server import free_port

MONITORING = Path(__file__).resolve().parents[4] / "deploy" / "monitoring"


class MonitoredNodes(KVCluster):
    """Nodes whose listeners serve metrics without a token, as `prometheus.yml` expects."""

    def __init__(self, folder, extra=""):
        super().__init__(folder, seal=STATIC_SEAL, extra=extra, tls="optional")

    def configuration(self, node, *, joins=True):
        telemetry = "  telemetry { unauthenticated_metrics_access = true }\n"
        return super().configuration(node, joins=joins).replace('listener "tcp" {\n', f'listener "tcp" {{\n{telemetry}')


class Prometheus:
    """A Prometheus with the files of `deploy/monitoring`.

    Unless `is_as_shipped`, it scrapes the plain listeners every second, fires alerts without delay, and shortens ranges
    of minutes to seconds.
    """

    def __init__(self, nodes, folder, *, is_as_shipped=False):
        prometheus_package = package("promtool")
        environment = dict(prometheus_package.environment)
        text = (MONITORING / "prometheus.yml").read_text()
        rules = (MONITORING / "rules.yml").read_text()
        targets = ", ".join(f'"127.0.0.1:{node.tls_port if is_as_shipped else node.port}"' for node in nodes)
        wanted = {"one.example.com:8200, two.example.com:8200, three.example.com:8200": targets}
        if is_as_shipped:
            environment["SSL_CERT_FILE"] = str(nodes.ca_file)
        else:
            wanted |= {"interval: 10s": "interval: 1s", "scheme: https": "scheme: http"}
            rules = re.sub(r"\[\d+m\]", "[20s]", re.sub(r"\n +for: .*", "", rules))
        for before, after in wanted.items():
            assert before in text
            text = text.replace(before, after)
        (folder / "prometheus.yml").write_text(text)
        (folder / "rules.yml").write_text(rules)
        self.port = free_port()
        self.process = subprocess.Popen(
            [
                prometheus_package.path("/usr/bin/prometheus"), f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data",
                f"--web.listen-address=127.0.0.1:{self.port}",
            ],
            env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip

    def request(self, path, **query):
        with urllib.request.urlopen(
            f"http://127.0.0.1:{self.port}/api/v1/{path}?{urllib.parse.urlencode(query)}"
        ) as response:
            return json.load(response)["data"]

    @property
    def firing(self):
        """Return the alerts whose first rule fires. The second would hide a broken one, and needs its `for`."""
        labels = [alert["labels"] for alert in self.request("alerts")["alerts"] if alert["state"] == "firing"]
        return {each["alertname"] for each in labels if "origin" not in each}

    @property
    def alerts(self):
        """Return the alerts, except those that the test itself causes: a busy machine and repeated restarts."""
        return self.firing - {"StrongroomSlow", "StrongroomStalls", "StrongroomElections"}

    def has(self, expression):
        return bool(self.request("query", query=expression)["result"])


@contextmanager
def small_disk(node):
    """Move a node's data to a disk that the test can fill."""
    node.cluster.stop(node)
    kept = node.data.rename(node.folder / "kept")
    with tiny_disks(node.data, mebibytes=300) as (disk,):
        shutil.copytree(kept, node.data, dirs_exist_ok=True)
        node.cluster.start(node)
        yield disk
        node.cluster.stop(node)


def make_credentials(node, server, username=ADMIN, password=ADMIN_PASSWORD):
    """Mount a database engine with a database user's privileges, and return the lease of one account."""
    connection = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@{server.address}/app?sslmode=disable",
        "allowed_roles": "*",
        "username": username,
        "password": password,
    }
    statement = "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';"
    assert node.request("POST", "sys/mounts/database", {"type": "database"}).status == 204
    for path, body in {
        "config/app": connection,
        "roles/readonly": {"db_name": "app", "creation_statements": statement, "default_ttl": "1h"},
    }.items():
        response = node.request("POST", f"database/{path}", body)
        assert response.status in {200, 204}, response
    credentials = node.request("GET", "database/creds/readonly")
    assert credentials.status == 200, credentials
    return credentials.body["lease_id"]
