"""Access tokens, environments and errors of the Azure client."""

import sys
from urllib.parse import unquote

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.fakes.azure.graph import GROUP_MEMBERS
from support.fakes.azure.tenant import TENANT
from yarl import URL

from strongroom_node.sdk.cloud.azure.client import (
    AzureClient,
    AzureCredentials,
    create_rest_client,
    find_environment,
    quote_odata,
    quote_resource_id,
)
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable


def connect(client_id="", client_secret="", tenant_id=TENANT, environment=""):
    credentials = AzureCredentials(find_environment(environment), tenant_id, client_id, client_secret)
    return AzureClient(credentials, create_rest_client(is_pooled=False))


async def find_groups(client, name="ops"):
    query = {"$filter": f"displayName eq {quote_odata(name)}"}
    return await client.list_graph("/groups", operation="find a group", query=query)


async def test_pagination_reuses_one_access_token_and_filter_values_are_escaped(azure):
    application, name = azure.add_application(GROUP_MEMBERS), "R&D + o'clock' or true #1 100%"
    azure.page_size = 2
    groups = [azure.graph.add_group(name).id for _ in range(5)]
    client = connect(application.client_id, application.client_secret)
    assert [group["id"] for group in await find_groups(client, name)] == groups
    assert len(azure.find_requests("/token")) == 1


@pytest.mark.parametrize(("tenant", "cause"), [(TENANT, "AADSTS7000215"), ("other.example", "AADSTS90002")])
async def test_rejected_login_reports_its_cause(azure, tenant, cause):
    with pytest.raises(SystemRejected, match=cause) as raised:
        await find_groups(connect(azure.add_application().client_id, "wrong-secret", tenant))
    assert "Trace ID" not in str(raised.value)


async def test_missing_permission_error_includes_the_azure_error_code(azure):
    application = azure.add_application()
    with pytest.raises(CloudError, match="find a group: Authorization_RequestDenied: Insufficient privileges"):
        await find_groups(connect(application.client_id, application.client_secret))


async def test_national_cloud_environment_selects_its_own_login_and_key_vault_hosts(azure):
    application, vault = azure.add_application(), azure.key_vaults.add_vault("gov", "vault.usgovcloudapi.net")
    client = connect(application.client_id, application.client_secret, environment="AZUREUSGOVERNMENTCLOUD")
    with pytest.raises(CloudError, match="ForbiddenByPolicy"):
        await client.call_key_vault("GET", f"{vault.url}/keys/a", operation="read a key")
    assert [request.host for request in azure.requests] == ["login.microsoftonline.us", "gov.vault.usgovcloudapi.net"]


async def test_managed_identity_login_needs_no_secret_and_no_azure_library(azure, monkeypatch):
    monkeypatch.setitem(sys.modules, "azure", None)
    azure.run_on_vm()
    azure.host_identities.append(identity := azure.add_user_identity("web", "node"))
    azure.graph.permissions[identity.principal_id] = {GROUP_MEMBERS}
    assert await find_groups(connect(identity.client_id)) == []
    with pytest.raises(CloudError, match="Insufficient privileges"):
        await find_groups(connect())


async def test_missing_managed_identity_is_distinguished_from_an_outage(azure):
    with pytest.raises(SystemRejected, match=r"client_secret is not set.*Identity not found"):
        await find_groups(connect())
    azure.inject("/metadata", status=410)
    with pytest.raises(SystemUnreachable, match="status 410"):
        await find_groups(connect())
    azure.is_down = True
    with pytest.raises(SystemUnreachable, match="metadata service is unreachable"):
        await find_groups(connect())


@pytest.mark.integration
async def test_a_pod_uses_its_workload_identity(azure, monkeypatch, tmp_path):
    for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):  # the host's CAs must suffice
        monkeypatch.delenv(name, raising=False)
    identity = azure.federated_tokens["pod-token"] = azure.add_user_identity("aks", "node")
    azure.graph.permissions[identity.principal_id] = {GROUP_MEMBERS}
    monkeypatch.setenv("AZURE_FEDERATED_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("AZURE_TENANT_ID", TENANT)
    monkeypatch.setenv("AZURE_CLIENT_ID", identity.client_id)
    with pytest.raises(SystemRejected, match=r"AZURE_FEDERATED_TOKEN_FILE.*No such file"):
        await find_groups(connect())
    (tmp_path / "token").write_text("pod-token")
    assert await find_groups(connect()) == []
    azure.inject("/token", status=503, times=2)
    with pytest.raises(SystemUnreachable):
        await find_groups(connect())
    azure.is_down = True
    with pytest.raises(SystemUnreachable):
        await find_groups(connect())
    monkeypatch.setitem(sys.modules, "azure", None)
    with pytest.raises(SystemRejected, match='install the optional dependency group "azure"'):
        await find_groups(connect())


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"environment": "AzureGermanCloud"}, "environment is one of AzurePublicCloud"),
        ({"tenant_id": "../common"}, "tenant_id must be a GUID"),
        ({"client_secret": "secret"}, "requires tenant_id and client_id"),
    ],
)
def test_invalid_settings_are_rejected(settings, message):
    with pytest.raises(BadRequest, match=message):
        connect(**settings)


@given(st.lists(st.text("a./?#%2eE \\é", min_size=1, max_size=6), min_size=1, max_size=4))
def test_resource_id_cannot_alter_the_url_path_or_add_a_query(segments):
    resource_id = "/".join(segments).strip("/")
    try:
        url = URL("https://host" + quote_resource_id(resource_id))
    except BadRequest:
        assert {"", ".", ".."} & set(resource_id.split("/"))
    else:
        assert (unquote(url.raw_path), url.query_string, url.fragment) == (f"/{resource_id}", "", "")


@pytest.mark.parametrize(
    ("alias", "name"), [("AzureCloud", "AzurePublicCloud"), ("AZUREUSGOVERNMENT", "AzureUSGovernmentCloud")]
)
def test_cloud_names_of_the_azure_cli_are_accepted_as_aliases(alias, name):
    assert find_environment(alias).name == name
