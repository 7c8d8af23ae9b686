"""The manual's example of sync, compatibility with Azure's client library, and lazy imports of the cloud clients."""

import os
import subprocess
import sys

import pytest
from support.fakes.azure.tenant import TENANT
from support.fakes.sync_clouds import running_stores_for_servers
from support.harness.manual import PROJECT, read_steps, run_steps
from support.servers.server import BINARY, running_dev

pytestmark = pytest.mark.integration


def test_documented_example_runs_unchanged(tmp_path):
    with running_stores_for_servers(["azure-kv"]) as (environment, stores), running_dev(environment) as server:
        store = stores["azure-kv"]
        variables = {name.upper(): value for name, value in store.settings.items()}
        variables |= {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        variables["PATH"] = os.pathsep.join([str(BINARY.parent), os.environ["PATH"]])
        run_steps(read_steps(PROJECT / "docs/reference/secret-sync.md"), tmp_path, variables)
        secret = store.vault.secrets["vault-shop-db"]
        assert (secret.versions[-1]["value"], secret.is_deleted) == ('{"password":"s3cret"}', True)


@pytest.mark.parametrize("kind", ["azure-kv"])
async def test_azure_sdk_reads_a_synced_secret_and_sends_the_same_requests_as_our_client(synced, store):
    from azure.core.exceptions import ResourceExistsError
    from azure.identity import ClientSecretCredential
    from azure.keyvault.secrets import SecretClient

    def take_requests():
        requests, store.cloud.requests = store.cloud.find_requests("vault.azure.net"), []
        return {(one.method, one.path.rstrip("/"), str(one.query), *sorted(one.json)) for one in requests if one.bearer}

    await synced.associate("app", "remove")
    await synced.associate("app")
    ours, application = take_requests(), store.application
    with (
        ClientSecretCredential(TENANT, application.client_id, application.client_secret) as credential,
        SecretClient(store.vault.url, credential, api_version="7.4") as client,
    ):
        secret = client.get_secret("app")
        assert (secret.value, secret.properties.tags["hashicorp:vault"]) == ('{"n":1}', "")
        client.begin_delete_secret("app", _polling_interval=0).wait()
        assert client.get_deleted_secret("app").properties.tags == secret.properties.tags
        with pytest.raises(ResourceExistsError, match="ObjectIsDeletedButRecoverable"):
            client.set_secret("app", "other", tags={"team": "shop"})
        client.begin_recover_deleted_secret("app", _polling_interval=0).wait()
    assert ours == take_requests()


def test_sync_api_imports_no_cloud_client():
    code = "import sys, strongroom_node.assembly, strongroom_node.system.sync; print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    clouds = ("sync.aws", "sync.azure", "sync.gcp", "sdk.cloud")
    prefixes = (*(f"strongroom_node.{name}" for name in clouds), "azure", "google.auth", "botocore", "aiohttp")
    assert [name for name in modules if name.startswith(prefixes)] == []
