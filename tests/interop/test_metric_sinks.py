"""A real collector receives the metrics of servers and agents, under the names and types that Vault sends."""

import os
import shutil
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.harness.clients.agents import Application, agent_process
from support.harness.clocks import ManualClock
from support.harness.clusters.cluster import running_cluster
from support.harness.polling import wait_for
from support.servers.conda import find_program
from support.servers.debian import PROJECT
from support.servers.server import BINARY, START_SECONDS_MAX, free_port, is_responding, running_production, stop

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.config.telemetry import TelemetryConfig, build_sink_settings
from strongroom_node.telemetry.exposition import to_prometheus_name
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.telemetry.sinks import MetricSink

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

SCRAPE_INTERVAL_SECONDS = 1.0
SHARED_METRICS = """
    autopilot.failure_tolerance autopilot.healthy autopilot.node.healthy barrier.estimated_encryptions core.active
    core.handle_request core.in_flight_requests core.locked_users core.mount_table.num_entries core.unsealed
    expire.num_irrevocable_leases expire.num_leases raft.apply raft.commitNumLogs raft.commitTime
    raft.leader.dispatchLog raft.leader.dispatchNumLogs raft.peers raft.state.candidate raft.state.leader
    raft_storage.stats.applied_index raft_storage.stats.commit_index raft_storage.stats.fsm_pending route.create.kv-
    route.read.kv- route.update.auth-token- runtime.alloc_bytes runtime.num_goroutines runtime.sys_bytes
    runtime.total_gc_pause_ns runtime.total_gc_runs token.count token.creation core.response_status_code
    secret.kv.count token.count.by_auth token.count.by_policy token.count.by_ttl
"""
EXPORTER_VERSION = "v0.31.0"


@dataclass(frozen=True)
class StatsdExporter:
    """Prometheus' statsd_exporter, which receives at `address` over UDP and TCP."""

    address: str
    url: str

    def scrape(self) -> list:
        with urllib.request.urlopen(f"{self.url}/metrics", timeout=START_SECONDS_MAX) as response:
            return list(text_string_to_metric_families(response.read().decode()))

    def sum_samples(self, name: str, **labels: str) -> float:
        samples = (sample for family in self.scrape() for sample in family.samples if sample.name == name)
        return sum(sample.value for sample in samples if labels.items() <= sample.labels.items())


def build_exporter() -> Path:
    binary = PROJECT / ".cache/statsd_exporter" / EXPORTER_VERSION / "statsd_exporter"
    if not binary.exists():
        if shutil.which("go") is None:
            pytest.skip("Go is not installed")
        command = ["go", "install", f"github.com/prometheus/statsd_exporter@{EXPORTER_VERSION}"]
        subprocess.run(command, env=os.environ | {"GOBIN": str(binary.parent)}, check=True)
    return binary


@contextmanager
def running_exporter(*flags: str) -> Iterator[StatsdExporter]:
    """Run a collector, and check afterwards that it has parsed every line."""
    address = f"127.0.0.1:{free_port()}"
    web_address = f"127.0.0.1:{free_port()}"
    listeners = [f"--statsd.listen-udp={address}", f"--statsd.listen-tcp={address}"]
    command = [build_exporter(), *listeners, f"--web.listen-address={web_address}", "--log.level=warn", *flags]
    process = subprocess.Popen(command)
    try:
        exporter = StatsdExporter(address, f"http://{web_address}")
        wait_for(lambda: is_responding(exporter.url), seconds=START_SECONDS_MAX)
        yield exporter
        assert exporter.sum_samples("statsd_exporter_sample_errors_total") == 0
    finally:
        stop(process)


def list_series(exporter):
    return {
        (family.name, family.type, tuple(sorted(sample.labels.items())))
        for family in exporter.scrape()
        for sample in family.samples
    }


def list_unmatched_metrics(vault_exporter, own_exporter):
    """Return the shared metrics of which no series has the same name, type and labels in both collectors."""
    names = " ".join(name for name, _, _ in list_series(vault_exporter) & list_series(own_exporter))
    return [metric for metric in SHARED_METRICS.split() if to_prometheus_name(metric) not in names]


def initialize_and_use(server):
    client = SyncClient(Settings(server.address))
    keys = client.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1}).json()
    client.call("PUT", "sys/unseal", {"key": keys["keys"][0]})
    wait_for(lambda: client.call("GET", "sys/leader").json().get("is_self"))
    client = client.with_token(keys["root_token"])
    client.call("PUT", "sys/mounts/kv", {"type": "kv"})
    client.call("PUT", "kv/a", {"a": "b"})
    client.call("GET", "kv/a")
    client.call("PUT", "auth/token/create", {"ttl": "1h"})


@pytest.mark.parametrize(
    "settings",
    [
        "",
        'enable_hostname_label = true metrics_prefix = "p" prefix_filter = ["-p.route.update.sys"]',
    ],
    ids=["defaults", "renamed"],
)
def test_names_types_and_labels_equal_those_of_vault(settings, tmp_path):
    exporters = {"statsd_address": [], "statsite_address": [], "dogstatsd_addr": []}
    with ExitStack() as stack:
        for binary in (find_program("vault", "vault"), BINARY):
            telemetry = f'{settings} usage_gauge_period = "2s" dogstatsd_tags = ["env:test"]'
            for name, pair in exporters.items():
                pair.append(stack.enter_context(running_exporter()))
                telemetry += f' {name} = "{pair[-1].address}"'
            configuration = f'disable_mlock = true\ncluster_name = "c"\ntelemetry {{ {telemetry} }}'
            initialize_and_use(stack.enter_context(running_production(tmp_path / binary.name, configuration, binary)))

        def list_differences():
            time.sleep(SCRAPE_INTERVAL_SECONDS)
            return [(name, metric) for name, pair in exporters.items() for metric in list_unmatched_metrics(*pair)]

        wait_for(lambda: not list_differences(), list_differences)
        for pair in exporters.values():
            assert ["route_update_sys" in str(list_series(exporter)) for exporter in pair] == [not settings] * 2


def test_each_read_is_counted_once_with_workers_standbys_a_failover_and_a_stuck_collector(tmp_path):
    with running_exporter() as exporter, socket.create_server(("127.0.0.1", 0), backlog=0) as stuck_collector:
        sinks = f'dogstatsd_addr = "{exporter.address}" statsite_address = ":{stuck_collector.getsockname()[1]}"'
        options = {"extra": f"telemetry {{ {sinks} }}", "environment": {"VAULT_WORKERS": "1"}, "tls": "required"}
        with running_cluster(tmp_path, **options) as cluster:

            def read_on_every_node(expected_total):
                for node in cluster.running() * 20:
                    assert cluster.root(node, "GET", "cubbyhole/a").status == 200
                name = "vault_route_read_cubbyhole__count"
                cluster.wait(lambda: exporter.sum_samples(name) >= expected_total, "the reads' metrics")
                assert exporter.sum_samples(name) == expected_total

            cluster.wait(lambda: all("worker started" in node.log for node in cluster), "the workers")
            cluster.root(cluster.leader(), "PUT", "cubbyhole/a", {"a": "b"})
            read_on_every_node(60)
            assert cluster.stop(cluster.leader()) == 0
            cluster.leader()
            read_on_every_node(100)
            assert not any("background task failed" in node.log for node in cluster)


async def test_collector_restores_the_count_and_sum_of_sampled_timings():
    metrics = Metrics()
    for _ in range(20_001):
        metrics.record_request(0.002, "", "read")
    with running_exporter() as exporter:
        (settings,) = build_sink_settings(TelemetryConfig(statsite_address=exporter.address), "")
        with closing(MetricSink(settings, metrics, ManualClock())) as sink:
            assert await sink.push()
        wait_for(lambda: exporter.sum_samples("vault_core_handle_request_count") == 20_001)
        assert exporter.sum_samples("vault_core_handle_request_sum") == pytest.approx(40.002)


@pytest.mark.parametrize("program", ["vault", "strongroom"])
def test_agent_without_a_listener_pushes_to_a_unix_socket(program, dev_server, tmp_path, tmp_path_factory):
    path = tmp_path_factory.mktemp("dsd") / "socket"
    app = Application(dev_server.address, dev_server.token, tmp_path)
    config = app.configure(f'telemetry {{ dogstatsd_addr = "unix://{path}" dogstatsd_tags = ["env:test"] }}')
    binary = find_program("vault", "vault") if program == "vault" else BINARY
    with (
        running_exporter(f"--statsd.listen-unixgram={path}") as exporter,
        agent_process(config, binary=binary) as agent,
    ):
        agent.wait_for(lambda: exporter.sum_samples("vault_agent_auth_success_total", env="test"))
        agent.wait_for(lambda: exporter.sum_samples("vault_agent_authenticated", env="test") == 1)
