"""The files of `operator new-cluster` work with the real programs, and "Deploy a cluster" runs as printed."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.harness.manual import PROJECT, read_steps
from support.servers.conda import find_program
from support.servers.debian import package
from support.servers.hosts.namespaces import ISOLATE, install_program
from support.servers.server import BINARY

TIMEOUT_SECONDS = 1800
"""A busy machine needs minutes to install the packages."""


@pytest.fixture
def run_scenario(tmp_path):
    if os.geteuid() or not shutil.which("ip") or subprocess.call([*ISOLATE, "true"]):
        pytest.skip("NOT TESTED: isolated hosts need root, namespaces and ip")
    haproxy = package("haproxy")
    libraries = haproxy.environment.get("LD_LIBRARY_PATH", "")
    install_program(tmp_path, "haproxy", f'LD_LIBRARY_PATH="{libraries}" exec "{haproxy.program}" "$@"')

    def run(name, *arguments, script="new_cluster.py"):
        command = [*ISOLATE, sys.executable, Path(__file__).with_name(script), name, tmp_path, *arguments]
        code = subprocess.call(command, env={**os.environ, "PYTHONPATH": str(PROJECT / "tests")})
        logs = [*tmp_path.glob("*.log"), *tmp_path.glob("*/var/log/*.log")]
        assert code == 0, "".join(f"\n--- {log}\n{log.read_text()[-2000:]}" for log in logs)

    return run


def test_page_has_at_most_twelve_commands():
    steps = read_steps(PROJECT / "docs/operations/new-cluster.md")
    script = "".join(step.commands for step in steps if "-rotate-ca" not in step.commands)  # not part of deploying
    script = re.sub(r"for host in \S+; do (.*); done", r"\1", script.replace("\\\n", ""))
    assert len(re.split(r"[\n;|&]+|\$\(", script.strip())) <= 12


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_SECONDS)
def test_page_leads_from_empty_hosts_to_a_finished_checklist(tmp_path, run_scenario):
    """The hosts install the last commit. They have no internet, so its dependencies are downloaded first."""
    subprocess.run(["git", "clone", "--quiet", "--bare", PROJECT, tmp_path / "strongroom.git"], check=True)
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", tmp_path / "wheels"]
    subprocess.run([*command, "-r", "image.lock", "-r", "build.lock"], cwd=PROJECT / "requirements", check=True)
    users = Path("/etc/passwd").read_text()
    run_scenario("page")
    assert Path("/etc/passwd").read_text() == users


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_SECONDS)
@pytest.mark.parametrize(
    "hosts",
    ["127.0.0.11 127.0.0.12 127.0.0.13", "fd00:1::1 fd00:1::2 fd00:1::3 127.0.0.14 127.0.0.15"],
    ids=["three", "five"],
)
def test_printed_steps_of_a_local_cluster_form_it(run_scenario, hosts):
    run_scenario("local", find_program("vault", "vault"), *hosts.split())


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_SECONDS)
def test_health_names_each_incident_and_its_runbook_ends_it(run_scenario):
    run_scenario(os.environ.get("STRONGROOM_INCIDENTS", "all"), script="incidents.py")


@pytest.mark.slow
@pytest.mark.usefixtures("run_scenario")
@pytest.mark.parametrize("flags", [[], ["-balancer=lb.example.com", "-balancer-source=fd00::/64"]])
def test_haproxy_promtool_and_shellcheck_accept_the_files(tmp_path, flags):
    out = tmp_path / "my cluster"
    hosts = ["no", "1e3", "One.Example.com", "192.0.2.1", "2001:db8::"]
    subprocess.run([BINARY, "operator", "new-cluster", f"-out={out}", *flags, *hosts], check=True)
    promtool = package("promtool")
    for command in (
        [tmp_path / "bin/haproxy", "-c", "-f", out / "haproxy.cfg"],
        [promtool.program, "check", "config", out / "prometheus.yml"],
        [find_program("shellcheck", "shellcheck"), out / "no/install.sh", out / "no/strongroom-diagnose"],
    ):
        subprocess.run([*ISOLATE, *command], env=promtool.environment, check=True)  # HAProxy would query DNS
