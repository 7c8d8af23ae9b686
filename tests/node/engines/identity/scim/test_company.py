"""Single sign-on, SCIM and offboarding work together, with Okta's and Entra ID's requests and claims."""

import asyncio
import subprocess
import time
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from support.harness.clusters.cluster import BINARY, Node, running_cluster
from support.harness.edge import edge
from support.servers.debian import package
from support.servers.released import PROJECT, RELEASE_COMMITS, unpack
from support.servers.server import free_port, stop
from support.suites.company import SETUPS, Company, running_issuer


@pytest.mark.parametrize("setup", SETUPS, ids="-".join)
async def test_company_enables_scim_and_offboards_a_person(node, tmp_path, setup):
    clock = SimpleNamespace(now=node.now, advance=lambda seconds: setattr(node, "time", node.time + seconds))
    async with edge(node.core) as server:
        with running_issuer() as issuer:
            company = Company(Node("node", tmp_path, server.listener.port, 0), "root", issuer, clock, setup)
            for step in (company.use_single_sign_on, company.enable_scim, company.change_people, company.offboard_ann):
                await asyncio.to_thread(step)


@contextmanager
def running_balancer(cluster, directory):
    """Run HAProxy with the configuration of `deploy/`, for listeners without TLS and the PROXY protocol."""
    balancer = Node("balancer", directory, free_port(), 0)
    text = (PROJECT / "deploy/balancers/haproxy.cfg").read_text()
    replacements = {
        "bind :8200": f"bind 127.0.0.1:{balancer.port}",
        ":8405": f":{free_port()}",
        "check-ssl verify none inter 1s": "inter 5s",
        "send-proxy-v2 check-send-proxy": "",
    }
    for name, node in zip(("one", "two", "three"), cluster, strict=True):
        replacements[f"{name}.example.com:8200"] = f"127.0.0.1:{node.port}"
    for old, new in replacements.items():
        assert old in text
        text = text.replace(old, new)
    (directory / "haproxy.cfg").write_text(text)
    haproxy = package("haproxy")
    process = subprocess.Popen([haproxy.program, "-db", "-f", directory / "haproxy.cfg"], env=haproxy.environment)
    try:
        cluster.wait(lambda: cluster.health(balancer) is not None, "the balancer responds")
        yield balancer
    finally:
        stop(process)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_companies_upgrade_three_nodes_behind_haproxy_and_offboard_a_person_after_a_failover(tmp_path):
    released = unpack(tmp_path, RELEASE_COMMITS["0.5.0"])
    clock = SimpleNamespace(now=time.time, advance=time.sleep)  # the report compares whole seconds
    with (
        running_cluster(tmp_path / "nodes", binary=released) as cluster,
        running_balancer(cluster, tmp_path) as balancer,
        running_issuer() as issuer,
    ):
        cluster.patience = 120
        cluster.wait(lambda: cluster.format() == 5, "the release has raised the format")
        companies = [Company(balancer, cluster.token, issuer, clock, setup) for setup in SETUPS]
        for company in companies:
            company.use_single_sign_on()
        cluster.binary = BINARY
        for node in (*cluster.standbys(), cluster.leader()):
            cluster.stop(node)
            cluster.start(node)
            cluster.unseal(node)
        cluster.wait(lambda: cluster.format() >= 6, "the format is raised")
        for company in companies:
            company.enable_scim()
            company.change_people()
        cluster.activate(cluster.standbys()[0])
        for company in companies:
            company.offboard_ann()
