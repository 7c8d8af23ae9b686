"""Azure's own client libraries work against the fake, and send the same requests as our client."""

import time
import uuid

import pytest
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT

from strongroom_node.sdk.cloud.azure.client import AzureClient, AzureCredentials, create_rest_client, find_environment

pytestmark = pytest.mark.integration


@pytest.fixture
def application(azure):
    azure.clock.now = time.time()
    return azure.add_application()


@pytest.fixture
def credential(application):
    from azure.identity import ClientSecretCredential

    with ClientSecretCredential(TENANT, application.client_id, application.client_secret) as credential:
        yield credential


async def test_token_requests_match_those_of_azure_identity(azure, application, credential):
    from azure.core.exceptions import ClientAuthenticationError
    from azure.identity import ClientSecretCredential

    credential.get_token("https://graph.microsoft.com/.default")
    credentials = AzureCredentials(find_environment(""), TENANT, application.client_id, application.client_secret)
    await (
        AzureClient(credentials, create_rest_client(is_pooled=False))
        .get_token_cache("https://graph.microsoft.com")
        .get()
    )
    theirs, ours = azure.find_requests("POST .*/token")
    assert str(ours) == str(theirs)
    assert ours.form.items() <= theirs.form.items()
    with (
        ClientSecretCredential(TENANT, application.client_id, "wrong", disable_instance_discovery=True) as wrong,
        pytest.raises(ClientAuthenticationError, match="AADSTS7000215"),
    ):
        wrong.get_token("https://graph.microsoft.com/.default")


async def test_metadata_service_requests_match_those_of_azure_identity(azure, application):
    from azure.identity.aio import ManagedIdentityCredential

    identity = azure.run_on_vm()
    async with ManagedIdentityCredential(client_id=identity.client_id) as credential:
        await credential.get_token("https://vault.azure.net/.default")
    credentials = AzureCredentials(find_environment(""), client_id=identity.client_id)
    await AzureClient(credentials, create_rest_client(is_pooled=False)).get_token_cache("https://vault.azure.net").get()
    theirs, ours = azure.requests
    assert (ours.path, ours.query) == (theirs.path, theirs.query)


def test_the_key_vault_client_wraps_and_unwraps(azure, application, credential):
    from azure.core.exceptions import HttpResponseError, ResourceNotFoundError
    from azure.keyvault.keys import KeyClient
    from azure.keyvault.keys.crypto import CryptographyClient, KeyWrapAlgorithm

    vault = azure.key_vaults.add_vault("unseal")
    vault.rotate_key("root")
    vault.allow(application, "keys/get", "keys/wrapKey", "keys/unwrapKey")
    with KeyClient(vault.url, credential, api_version="7.4") as keys:
        key = keys.get_key("root")
        with pytest.raises(ResourceNotFoundError):
            keys.get_key("other")
    with CryptographyClient(key, credential, api_version="7.4") as crypto:
        wrapped = crypto.wrap_key(KeyWrapAlgorithm.rsa_oaep_256, b"data key")
        assert crypto.unwrap_key(KeyWrapAlgorithm.rsa_oaep_256, wrapped.encrypted_key).key == b"data key"
        vault.allow(application)
        with pytest.raises(HttpResponseError, match="ForbiddenByPolicy"):
            crypto.unwrap_key(KeyWrapAlgorithm.rsa_oaep_256, wrapped.encrypted_key)


def test_the_authorization_client_assigns_and_removes_a_role(azure, application, credential):
    from azure.core.exceptions import ResourceExistsError
    from azure.mgmt.authorization import AuthorizationManagementClient

    azure.arm.assign(application, "User Access Administrator")
    azure.arm.define_role("Reader")
    azure.page_size, scope, other = 1, f"subscriptions/{SUBSCRIPTION}", azure.add_application()
    with AuthorizationManagementClient(credential, SUBSCRIPTION, api_version="2022-04-01") as client:
        reader, _ = client.role_definitions.list(scope, filter="roleName eq 'reader'")
        assert client.role_definitions.get(scope, reader.name).role_name == "Reader"
        ids = {"role_definition_id": reader.id, "principal_id": other.principal_id}
        assignment = client.role_assignments.create(scope, str(uuid.uuid4()), ids)
        assert azure.arm.list_roles(other.principal_id) == [("Reader", f"/{scope}")]
        with pytest.raises(ResourceExistsError):
            client.role_assignments.create(scope, str(uuid.uuid4()), ids)
        assert client.role_assignments.delete(scope, assignment.name).principal_id == other.principal_id
        assert client.role_assignments.delete(scope, assignment.name) is None
