"""Two linked sites of three nodes are upgraded under load. No request fails, and no write or audit record is lost."""

import asyncio
import subprocess
from contextlib import ExitStack

import pytest
from drills import load
from drills.sites import NewSecretWriters
from support.harness.clusters.cluster import PATIENT, Cluster
from support.harness.clusters.sites import running_sites
from support.servers.released import PREVIOUS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

HEALTHY_STATUSES = {200, 429, 472}


def upgrade_site(sites, site):
    """Upgrade the standbys and then the active node, as docs/operations/upgrade.md describes."""
    site.binary = BINARY
    active = sites.find_active(site)
    for node in sorted(site, key=lambda node: node is active):
        assert site.stop(node) == 0
        site.start(node)
        site.wait(lambda node=node: site.health(node) in HEALTHY_STATUSES, f"{node.name} is unsealed")
        sites.wait_until_current(sites.east, sites.west)


def link_sites(stack, east, west, audit_log):
    """Start and link the sites. Only the primary has the audit device, which all its nodes share."""
    audit_log.parent.mkdir()
    east.extra = f'audit_file_dirs = ["{audit_log.parent}"]\n'
    sites = stack.enter_context(running_sites(east, west))
    sites.succeed(east, "sys/audit/file", {"type": "file", "local": True, "options": {"file_path": str(audit_log)}})
    sites.link()
    return sites


def verify_audit_log(site, audit_log):
    environment = clean_environment(site.folder, {"VAULT_ADDR": site.leader().address, "VAULT_TOKEN": site.token})
    command = [BINARY, "audit", "verify", audit_log]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize("order", [("west", "east"), ("east", "west")], ids=["secondary-first", "primary-first"])
async def test_upgrade_of_two_sites_under_load_loses_nothing(tmp_path, monkeypatch, order):
    monkeypatch.setattr(load, "PAUSE_SECONDS", 0.1)  # about 120 requests a second
    try:
        binary = unpack(tmp_path, PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    clusters = {name: Cluster(tmp_path / name, binary=binary, environment=PATIENT) for name in order}
    east, west = clusters["east"], clusters["west"]
    audit_log = tmp_path / "logs/audit.log"
    with ExitStack() as stack:
        sites = await asyncio.to_thread(link_sites, stack, east, west, audit_log)
        copies = sites.read_status(west)["copies"]
        async with load.running_balanced_load(east) as clients:  # it fails if a request fails, or a read is stale
            writers = NewSecretWriters(east, "new")
            try:
                for name in order:
                    await asyncio.to_thread(upgrade_site, sites, clusters[name])
            finally:
                await writers.stop()
        verify_audit_log(east, audit_log)

        sites.wait_until_current(east, west)
        assert sites.read_status(west)["copies"] == copies, "the upgrade caused a full copy"
        report = sites.switch_over(east, west)
        assert (report["exact"], report["changes"]) == (True, [])
        clients.cluster = west
        await clients.check()
        names = sites.succeed(west, f"{load.MOUNT}/metadata/new", method="LIST").data["keys"]
        assert writers.acknowledged
        assert writers.acknowledged <= {f"new/{name}" for name in names}
        print(f"{len(clients.history.operations)} balanced requests, {len(writers.acknowledged)} new secrets")
