"""The azurekeyvault seal against the fake Azure, with only the permissions that the manual lists."""

import math
import re

import pytest
from structlog.testing import capture_logs
from support.fakes.azure.tenant import TENANT
from support.harness.clients.operator import Operator
from support.servers.server import running_production
from support.suites.seal_suite import KEY, SealSuite

from strongroom_node.config.seal import SealConfig
from strongroom_node.config.seal_environment import apply_seal_environment
from strongroom_node.seals.registry import create_seal
from strongroom_storage.seal.errors import SealConfigInvalid, SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey, encrypt_envelope

pytestmark = pytest.mark.integration

KIND = "azurekeyvault"
PERMISSIONS = ("keys/get", "keys/wrapKey", "keys/unwrapKey")


@pytest.fixture
def application(azure):
    return azure.add_application()


@pytest.fixture
def vault(azure, application):
    vault = azure.key_vaults.add_vault("unseal")
    vault.rotate_key("root")
    vault.allow(application, *PERMISSIONS)
    return vault


@pytest.fixture
def settings(application, vault):
    credentials = {"tenant_id": TENANT, "client_id": application.client_id, "client_secret": application.client_secret}
    return {**credentials, "vault_name": "unseal", "key_name": "root"}


@pytest.fixture
def seal(settings):
    return create_seal(KIND, settings)


class TestAzureKeyVault(SealSuite):
    @pytest.fixture
    def stranger(self, vault, settings):
        vault.rotate_key("other")
        return create_seal(KIND, settings | {"key_name": "other"})

    @pytest.fixture
    def away(self, azure, settings):
        azure.inject("unreachable.vault", times=math.inf)
        return create_seal(KIND, settings | {"vault_name": "unreachable"})

    @pytest.fixture
    def rotate(self, vault, seal):
        async def rotate():
            vault.rotate_key("root")
            return seal

        return rotate


@pytest.mark.smoke
async def test_managed_hsm_works_with_the_identity_of_the_virtual_machine(azure):
    hsm = azure.key_vaults.add_vault("hsm", "managedhsm.azure.net")
    hsm.rotate_key("root")
    hsm.allow(azure.run_on_vm(), *PERMISSIONS)
    seal = create_seal(KIND, {"vault_name": "hsm", "key_name": "root", "resource": "managedhsm.azure.net"})
    assert (await seal.health()).is_healthy


async def test_credentials_may_be_env_or_file_references(settings, tmp_path, monkeypatch):
    (tmp_path / "secret").write_text(f"\ufeff{settings['client_secret']}\r\n")
    monkeypatch.setenv("UNSEAL_CLIENT", settings["client_id"])
    references = {"client_secret": f"file://{tmp_path}/secret", "client_id": "env://UNSEAL_CLIENT"}
    assert (await create_seal(KIND, settings | references | {"tenant_id": f"string://{TENANT}"}).health()).is_healthy


async def test_throttling_is_retried_and_reported_if_it_persists(azure, seal):
    azure.throttle_every = 3
    assert (await seal.health()).is_healthy
    azure.throttle_every = 1
    with pytest.raises(SealUnavailable, match="throttling"):
        await seal.wrap(KEY)


async def test_missing_key_or_denied_access_is_not_reported_as_a_wrong_key(vault, application, seal, settings):
    blob, versions = await seal.wrap(KEY), vault.keys.pop("root")
    with pytest.raises(SealRefused, match="KeyNotFound"):
        await seal.unwrap(blob)
    vault.keys["root"], vault.disabled_keys = versions, {"root"}
    with pytest.raises(SealRefused, match="KeyDisabled"):
        await seal.unwrap(blob)
    vault.allow(application, "keys/get")
    with capture_logs() as logs, pytest.raises(SealRefused, match=r"^Key Vault rejected the call: ForbiddenByPolicy$"):
        await seal.unwrap(blob)
    assert "unwrapKey permission" in logs[0]["error"]
    with pytest.raises(SealRefused, match=r"^the login to Azure failed: AADSTS7000215$"):
        await create_seal(KIND, settings | {"client_secret": "expired"}).unwrap(blob)


@pytest.mark.parametrize("key_id", ["https://other.vault.azure.net/keys/root/1", "../other/1", ""])
async def test_stored_key_id_cannot_point_to_another_vault_or_key(azure, seal, key_id):
    with pytest.raises(UnwrapFailed):
        await seal.unwrap(encrypt_envelope(bytes(32), WrappedKey(key_id, b"wrapped"), KEY))
    assert not azure.requests


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"key_name": ""}, "key_name is required"),
        ({"vault_name": "https://unseal.vault.azure.net"}, "vault_name must be a name"),
        ({"resource": "https://management.azure.com/"}, "must be a DNS suffix"),
        ({"client_secret": "env://NOT_SET"}, "refers to env://NOT_SET, which is empty"),
        ({"client_secret": "file:///no/such/file"}, "cannot read /no/such/file: No such file"),
        ({"environment": "Mars"}, "environment is one of"),
        ({"client_secret": "secret"}, "client_secret requires tenant_id and client_id"),
    ],
)
def test_invalid_stanza_is_rejected_with_the_setting_name(change, message):
    with pytest.raises(SealConfigInvalid, match=message):
        create_seal(KIND, {"vault_name": "unseal", "key_name": "root"} | change)


async def test_health_check_reports_an_outage_without_the_host_name(azure, seal):
    azure.inject("unseal.vault", times=math.inf)
    assert (await seal.health()).reason == "Azure is unreachable, or responds with server errors"


def test_environment_variables_take_precedence_over_the_stanza():
    variables = {"VAULT_AZUREKEYVAULT_KEY_NAME": "key", "AZURE_TENANT_ID": "tenant", "AZURE_AD_RESOURCE": "hsm.example"}
    stanza = SealConfig(KIND, settings={"vault_name": "vault", "key_name": "old", "tenant_id": "old"})
    expected = {"vault_name": "vault", "key_name": "key", "tenant_id": "tenant", "resource": "hsm.example"}
    assert apply_seal_environment(stanza, variables).settings == expected


def test_server_auto_unseals_and_picks_up_a_key_rotation(tmp_path, vault, settings):
    stanza = f'seal "{KIND}" {{\n' + "".join(f'{name} = "{value}"\n' for name, value in settings.items()) + "}"
    with running_production(tmp_path, stanza) as server:
        operator = Operator(server)
        (token,) = re.findall(r"^Initial Root Token: (\S+)$", operator.run("operator", "init"), re.MULTILINE)
    vault.rotate_key("root")
    with running_production(tmp_path, stanza) as server:
        operator = Operator(server, token)
        operator.wait_until_unsealed()
        operator.run("secrets", "list")
        operator.wait_until(lambda: "stored keys wrapped with the current seal key" in server.log)
        assert settings["client_secret"] not in server.log
