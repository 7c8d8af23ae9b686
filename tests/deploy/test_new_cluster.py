"""The files of `operator new-cluster` work with the real programs, and "Deploy a cluster" runs as printed."""

import os
import re
import shutil
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import Tab, running_chromium
from support.harness.manual import PROJECT, find_step, read_steps
from support.harness.polling import wait_for
from support.servers.conda import find_program
from support.servers.debian import package
from support.servers.hosts.example_site import (
    NODES,
    PAGE,
    WORKSTATION,
    deploy_cluster,
    running_aws,
    upload_package,
    wait_until_healthy,
)
from support.servers.hosts.namespaces import ISOLATE, install_program
from support.servers.hosts.network import running_network
from support.servers.hosts.shell import list_commands
from support.servers.server import BINARY

RECOVER_PAGE = PAGE.with_name("recover.md")
TIMEOUT_SECONDS = 1800
"""A busy machine needs minutes to install the packages."""


@pytest.fixture
def isolated_haproxy(tmp_path):
    if os.geteuid() or not shutil.which("ip") or subprocess.call([*ISOLATE, "true"]):
        pytest.skip("NOT TESTED: an isolated HAProxy needs root, namespaces and ip")
    haproxy = package("haproxy")
    libraries = haproxy.environment.get("LD_LIBRARY_PATH", "")
    install_program(tmp_path, "haproxy", f'LD_LIBRARY_PATH="{libraries}" exec "{haproxy.program}" "$@"')


def read_deployment_steps():
    text = PAGE.read_text().partition("## Before you store secrets")[0]
    return read_steps(PAGE)[: text.count("```sh")]


def test_page_has_at_most_ten_commands():
    script = "".join(step.commands for step in read_deployment_steps())
    script = re.sub(r"(?s)<<'EOF'.*?\nEOF", "", script)
    script = re.sub(r"for host in \S+; do (.*); done", r"\1", script.replace("\\\n", ""))
    assert len(re.split(r"[\n;|&]+|[$<]\(", script.strip())) <= 10


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_SECONDS)
def test_page_leads_from_empty_hosts_to_a_finished_checklist():
    install, generate, start, log_in, failover, recovery = read_deployment_steps()
    with running_network() as network:
        workstation = network.boot(WORKSTATION, packages=["haproxy"])
        nodes = list(map(network.boot, NODES, ["bookworm", "trixie", "bookworm"]))
        spare = network.boot("four.example.com", "trixie")
        upload_package(workstation)
        with running_aws(workstation, [*nodes, spare]):
            workstation.run_step(install)
            deploy_cluster(workstation, generate, start, log_in)
            workstation.run_step(failover)
            check_checklist(workstation, ["Production checklist 11 of 12 done"])
            workstation.run_step(recovery)
            check_checklist(workstation, [])

            for node in nodes:
                check_installation(node)
            check_audit_log_has_client_address(workstation, spare)
            add_node_and_renew(workstation, spare)
            for node in nodes:
                node.reboot()
            workstation.wait_for_voters(4)
            wait_until_healthy(workstation)
            workstation.run_step(find_step(PAGE.with_name("rolling-restart.md"), "systemctl reboot"))
            for node in (*nodes, spare):
                node.wait_for_boot()  # fails unless the host has a new init process
            wait_until_healthy(workstation)


def check_checklist(workstation, expected):
    """Compare the summary of the home page's checklist, through the balancer."""
    wait_until_healthy(workstation)
    with workstation.entered_network(), running_chromium() as browser:
        tab = Tab(browser.new_context(ignore_https_errors=True), "https://127.0.0.1:8200")
        tab.log_in(workstation.run("strongroom print token").strip())
        tab.expect_title("Home")
        expect(tab.page.locator("main [aria-busy=true]")).to_have_count(0)
        expect(tab.page.locator(".home-checklist summary")).to_have_text(expected)


def check_installation(node):
    assert node.try_run("command -v python3 pip git") == (1, "")
    assert node.run("ps -o user:20= -p $(systemctl show -P MainPID strongroom)").strip() == "strongroom"
    assert node.run("systemctl show -P FragmentPath strongroom").endswith("/lib/systemd/system/strongroom.service\n")
    assert node.run("stat -c %U:%a /etc/strongroom/tls.key").strip() == "strongroom:400"
    assert node.run("ls /etc/strongroom").split() == ["ca.pem", "environment", "server.hcl", "tls.key", "tls.pem"]


def check_audit_log_has_client_address(workstation, client):
    workstation.run(
        f'ssh {client.name} "curl -fsS --cacert /dev/stdin -H X-Vault-Token:$(strongroom print token)'
        ' $VAULT_ADDR/v1/sys/policy" < cluster/ca.pem'
    )
    workstation.wait(
        " || ".join(f"ssh {name} grep -qF {client.address} /var/log/strongroom/audit.log" for name in NODES)
    )


def add_node_and_renew(workstation, spare):
    for argument in (spare.name, "-renew"):
        output = workstation.run(f"strongroom operator new-cluster -out=cluster {argument}")
        workstation.run("\n".join(list_commands(output)))
    workstation.wait_for_voters(4)
    renewed = workstation.run(f"cat cluster/{spare.name}/tls.pem")
    with workstation.entered_network():
        wait_for(lambda: ssl.get_server_certificate((spare.address, 8200)) == renewed)
    wait_until_healthy(workstation)


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_SECONDS)
@pytest.mark.usefixtures("isolated_haproxy")
@pytest.mark.parametrize(
    "hosts",
    ["127.0.0.11 127.0.0.12 127.0.0.13", "fd00:1::1 fd00:1::2 fd00:1::3 127.0.0.14 127.0.0.15"],
    ids=["three", "five"],
)
def test_printed_steps_of_a_local_cluster_form_it(tmp_path, hosts):
    scenario = [Path(__file__).with_name("local_cluster.py"), tmp_path, find_program("vault", "vault"), *hosts.split()]
    code = subprocess.call([*ISOLATE, sys.executable, *scenario], env={**os.environ, "PYTHONPATH": PROJECT / "tests"})
    assert code == 0, [log.read_text()[-2000:] for log in tmp_path.glob("*.log")]


@pytest.mark.slow
@pytest.mark.usefixtures("isolated_haproxy")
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


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_SECONDS)
def test_recover_page_replaces_one_lost_host_and_then_all():
    install, generate, start, log_in, _, drill = read_steps(PAGE)
    (replace,) = read_steps(RECOVER_PAGE, "Replace a node")
    install_first, recover, install_others = read_steps(RECOVER_PAGE, "All nodes are gone")
    (activate,) = read_steps(RECOVER_PAGE, "Activate the cluster")
    with running_network() as network:
        workstation = network.boot(WORKSTATION, packages=["haproxy"])
        nodes = [network.boot(name) for name in NODES]
        upload_package(workstation)
        with running_aws(workstation, nodes):
            workstation.run_step(install)
            deploy_cluster(workstation, generate, start, log_in)
            workstation.run("strongroom secrets enable kv; strongroom kv put kv/db password=s3cret")

            wipe_hosts(nodes[1:2])
            workstation.wait("strongroom operator raft list-peers")
            workstation.run_step(replace)
            check_all_nodes_have_the_secret(workstation)

            workstation.run_step(drill)  # waits until the secret is archived
            wipe_hosts(nodes)
            workstation.run_step(install_first)
            nodes[0].run_step(recover)
            workstation.run_step(install_others)
            check_all_nodes_have_the_secret(workstation)
            assert "On Hold" in workstation.run("strongroom status")
            workstation.run_step(activate)
            workstation.wait("status=$(strongroom status); [[ $status != *'On Hold'* ]]")


def wipe_hosts(nodes):
    """Kill the nodes, and delete everything but the package and the credentials for AWS."""
    for node in nodes:
        node.run("kill -KILL $(systemctl show -P MainPID strongroom); systemctl disable --now strongroom")
        node.run("rm -r /var/{lib,log}/strongroom /etc/strongroom/*.{hcl,pem,key}")


def check_all_nodes_have_the_secret(workstation):
    workstation.wait_for_voters(3)
    for name in NODES:
        assert workstation.run(f"strongroom kv get -address=https://{name}:8200 -field=password kv/db") == "s3cret"
