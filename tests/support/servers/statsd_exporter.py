"""Prometheus' statsd_exporter: a real collector for statsd and DogStatsD over UDP, TCP and a Unix socket."""

import os
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.harness.polling import wait_for
from support.servers.debian import PROJECT
from support.servers.server import START_SECONDS_MAX, free_port, is_responding, stop

VERSION = "v0.28.0"


@dataclass(frozen=True)
class StatsdExporter:
    """A collector that receives at `address` over UDP and TCP."""

    address: str
    url: str

    def scrape(self) -> list:
        with urllib.request.urlopen(f"{self.url}/metrics", timeout=START_SECONDS_MAX) as response:
            return list(text_string_to_metric_families(response.read().decode()))

    def sum_samples(self, name: str, **labels: str) -> float:
        samples = (sample for family in self.scrape() for sample in family.samples if sample.name == name)
        return sum(sample.value for sample in samples if labels.items() <= sample.labels.items())


def build_exporter() -> Path:
    binary = PROJECT / ".cache/statsd_exporter" / VERSION / "statsd_exporter"
    if not binary.exists():
        if shutil.which("go") is None:
            pytest.skip("Go is not installed")
        command = ["go", "install", f"github.com/prometheus/statsd_exporter@{VERSION}"]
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
