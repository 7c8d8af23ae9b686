"""Vault's CLI checks our PKI mounts, and our settings are read back like those of a Vault server."""

import json
import subprocess

import hvac
import pytest
from support.servers.conda import find_program
from support.servers.server import clean_environment, running_dev

pytestmark = pytest.mark.interop

COMMAND_TIMEOUT_SECONDS = 120
SETTINGS = {
    "config/crl": {"expiry": "48h", "max_crl_entries": 500},
    "config/auto-tidy": {
        "enabled": True,
        "tidy_revocation_queue": True,
        "pause_duration": "1m",
        "min_startup_backoff_duration": "1m",
        "max_startup_backoff_duration": "2m",
        "revocation_queue_safety_buffer": "1h",
    },
    "config/cluster": {"path": "https://127.0.0.1/v1/settings/"},
    "config/acme": {
        "enabled": True,
        "challenge_permitted_ip_ranges": ["192.0.2.0/24"],
        "challenge_excluded_ip_ranges": ["192.0.2.1"],
    },
    "issuer/default": {"usage": "issuing-certificates", "leaf_not_after_behavior": "always_enforce_err"},
}
GENERATED = {"issuer_id", "key_id", "certificate", "ca_chain"}


def create_cas(server):
    """Mount a root at `root` and its intermediate at `pki`, and return a client."""
    client = hvac.Client(server.address, server.token)
    for path in ("root", "pki"):
        client.sys.enable_secrets_engine("pki", path=path, config={"max_lease_ttl": "87600h"})
    client.write("root/root/generate/internal", common_name="Root", key_type="ec", ttl="87600h")
    csr = client.write("pki/intermediate/generate/internal", common_name="Issuing", key_type="ec")["data"]["csr"]
    signed = client.write("root/root/sign-intermediate", csr=csr, format="pem_bundle", ttl="43800h")
    client.write("pki/intermediate/set-signed", certificate=signed["data"]["certificate"])
    return client


@pytest.fixture(scope="module")
def servers():
    """Strongroom and Vault, each with a client."""
    with running_dev() as ours, running_dev(binary=find_program("vault", "vault")) as vault:
        clients = [create_cas(server) for server in (ours, vault)]
        yield list(zip((ours, vault), clients, strict=True))
        for client in clients:
            client.adapter.close()


@pytest.mark.parametrize("mount", ["root", "pki"])
def test_vault_pki_health_check_reports_the_same_statuses_for_vault_and_strongroom(servers, tmp_path, mount):
    reports = []
    for server, _ in servers:
        done = subprocess.run(
            [find_program("vault", "vault"), "pki", "health-check", "-format=json", mount],
            env=clean_environment(tmp_path, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}),
            capture_output=True,
            text=True,
            check=False,
            timeout=COMMAND_TIMEOUT_SECONDS,
        )
        assert done.stdout, done.stderr
        statuses = {
            check: sorted(each["status"] for each in results) for check, results in json.loads(done.stdout).items()
        }
        reports.append((done.returncode, statuses))
    assert reports[0] == reports[1]
    assert reports[0][1]["crl_validity_period"] == ["ok", "ok"], "the complete CRL and the delta CRL"


def test_pki_settings_read_back_with_the_same_values_as_in_vault(servers):
    """The settings have their own mount, because the health check connects to the cluster path of the one it checks."""
    for _, client in servers:
        client.sys.enable_secrets_engine("pki", path="settings")
        client.write("settings/root/generate/internal", common_name="Root", key_type="ec")
    for path, fields in SETTINGS.items():
        for _, client in servers:
            client.write_data(f"settings/{path}", data=fields)
        ours, vault = (client.read(f"settings/{path}")["data"] for _, client in servers)
        names = vault.keys() - GENERATED
        assert {name: ours.get(name, "missing") for name in names} == {name: vault[name] for name in names}
