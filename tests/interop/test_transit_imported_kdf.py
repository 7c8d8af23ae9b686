"""Imported, derived transit keys move to and from Vault 1.19 and 2.0, which derive their keys differently."""

import os
from contextlib import closing
from types import SimpleNamespace

import hvac
import pytest
from support.harness.clusters.cluster import SHAMIR, running_cluster
from support.servers.conda import find_program
from support.takeover.transit_clients import run_checks, use_key, wrap_key

pytestmark = [pytest.mark.interop, pytest.mark.slow]

FIELDS = {"derived": True, "exportable": True, "allow_plaintext_backup": True}


def connect(cluster):
    client = hvac.Client(cluster.leader().address, cluster.token)
    client.sys.enable_secrets_engine("transit")

    def post(path, **fields):
        return client.write_data(path, data=fields)

    return SimpleNamespace(get=lambda path: client.read(path)["data"], post=post, close=client.adapter.close)


@pytest.fixture(scope="module")
def ours(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("strongroom"), 1) as cluster, closing(connect(cluster)) as api:
        yield api


@pytest.mark.parametrize(
    ("environment", "vault_kdf"), [("vault", "hkdf_sha256"), ("vault-1.19", "hmac-sha256-counter")]
)
def test_every_ciphertext_keeps_decrypting(tmp_path, ours, environment, vault_kdf):
    binary = find_program(environment, "vault")
    with running_cluster(tmp_path, 1, SHAMIR, binary=binary) as cluster, closing(connect(cluster)) as vault:
        checks = []

        def copy_key(source, target, name):
            target.post(f"transit/restore/{name}", backup=source.get(f"transit/backup/{name}")["backup"])
            checks.extend(use_key(source, name) + use_key(target, name))

        for kdf in ("hkdf_sha256", "hmac-sha256-counter"):
            name = f"{environment}-{kdf}"
            ours.post(f"transit/keys/{name}/import", ciphertext=wrap_key(ours, os.urandom(32)), kdf=kdf, **FIELDS)
            copy_key(ours, vault, name)
        name = f"{environment}-restored"
        vault.post(f"transit/keys/{name}/import", ciphertext=wrap_key(vault, os.urandom(32)), **FIELDS)
        copy_key(vault, ours, name)
        name = f"{environment}-same-material"
        secret = os.urandom(32)
        vault.post(f"transit/keys/{name}/import", ciphertext=wrap_key(vault, secret), **FIELDS)
        ours.post(f"transit/keys/{name}/import", ciphertext=wrap_key(ours, secret), kdf=vault_kdf, **FIELDS)
        # Each import generates its own HMAC key.
        checks += [check for check in use_key(vault, name) + use_key(ours, name) if "ciphertext" in check[1]]

        vault.post("sys/plugins/reload/backend", mounts=["transit/"])  # Vault 2.0 changes a key when it loads it
        run_checks(vault, checks)
        run_checks(ours, checks)
