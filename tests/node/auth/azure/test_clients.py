"""The CLI, the agent and hvac log in at a server process, which uses the identity of its virtual machine."""

import time

import hvac
import pytest
from support.fakes.azure.tenant import ARM, SUBSCRIPTION, TENANT, running_azure
from support.harness.clients.agents import read, running_agent
from support.harness.clients.operator import Operator
from support.servers.server import running_dev

from strongroom_client import auth
from strongroom_client.errors import SettingsInvalid

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def azure():
    with pytest.MonkeyPatch.context() as monkeypatch, running_azure(monkeypatch) as azure:
        azure.clock.now = time.time()
        azure.arm.assign(azure.run_on_vm(), "Reader")
        yield azure


@pytest.fixture(scope="module")
def server(azure):
    with running_dev() as server:
        yield server


@pytest.fixture(scope="module", autouse=True)
def root(server):
    root = hvac.Client(server.address, server.token)
    root.sys.enable_auth_method("azure")
    root.auth.azure.configure(TENANT, ARM)
    root.auth.azure.create_role("web", ["web"], bound_service_principal_ids=["*"], bound_resource_groups=["web"])
    yield root
    root.adapter.close()


def test_the_cli_uses_the_metadata_service_or_a_given_token(azure, server):
    operator, login = Operator(server), ("login", "-method=azure", "-no-store", "role=web")
    assert operator.table(*login)["token_meta_vm_name"] == "web"
    token = azure.issue_token(azure.add_user_identity("web", "given"))
    fields = (f"jwt={token}", f"subscription_id={SUBSCRIPTION}", "resource_group_name=web")
    assert "token_meta_vm_name" not in operator.table(*login, *fields)


@pytest.mark.parametrize("source", ["machine", "pod"])
async def test_the_agent_logs_in(azure, server, root, tmp_path, monkeypatch, source):
    identity = azure.host_identities[0]
    settings = f'object_id = "{identity.principal_id}"'
    if source == "pod":
        identity = azure.federated_tokens["pod-token"] = azure.add_user_identity("web", "pod")
        (tmp_path / "federated").write_text("pod-token")
        monkeypatch.setenv("AZURE_FEDERATED_TOKEN_FILE", str(tmp_path / "federated"))
        monkeypatch.setenv("AZURE_TENANT_ID", TENANT)
        monkeypatch.setenv("AZURE_CLIENT_ID", identity.client_id)
        settings = "authenticate_from_environment = true"
    (tmp_path / "agent.hcl").write_text(f"""
        vault {{ address = "{server.address}" }}
        auto_auth {{
          method "azure" {{ config = {{ role = "web", resource = "{ARM}", {settings} }} }}
          sink "file" {{ config = {{ path = "{tmp_path}/token" }} }}
        }}""")
    async with running_agent(tmp_path / "agent.hcl") as agent:
        await agent.wait_for(lambda: read(tmp_path / "token"))
    assert root.auth.token.lookup(read(tmp_path / "token"))["data"]["meta"]["app_id"] == identity.client_id


def test_client_id_and_object_id_are_mutually_exclusive():
    with pytest.raises(SettingsInvalid, match="only one of"):
        auth.azure("web", client_id="a", object_id="b")


def test_hvac_manages_a_mount_and_logs_in(azure, root):
    method, mount = root.auth.azure, {"mount_point": "other"}
    root.sys.enable_auth_method("azure", path="other")
    for call in (method.read_config, method.list_roles):
        with pytest.raises(hvac.exceptions.InvalidPath):
            call(**mount)
    with pytest.raises(hvac.exceptions.InvalidRequest, match="at least one bound constraint"):
        method.create_role("app", **mount)
    method.create_role("app", policies="a,b", bound_service_principal_ids=["*"], **mount)
    assert method.list_roles(**mount)["keys"] == ["app"]
    assert method.read_role("app", **mount)["bound_service_principal_ids"] == ["*"]
    method.configure(TENANT, ARM, "AzurePublicCloud", "client", "secret", **mount)
    assert method.read_config(**mount).items() >= {"tenant_id": TENANT, "resource": ARM}.items()
    token = azure.issue_token(azure.host_identities[0])
    assert method.login("app", token, use_token=False, **mount)["auth"]["policies"] == ["a", "b", "default"]
    assert method.delete_role("app", **mount).ok
    assert method.delete_config(**mount).ok
