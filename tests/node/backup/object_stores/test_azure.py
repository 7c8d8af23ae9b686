"""A container uses the identities and the cloud that the `azurekeyvault` seal would."""

import time

import pytest
import trustme
from support.fakes.azure.tenant import TENANT
from support.fakes.scripted_http import respond
from support.servers.buckets.azurite import AZURE_ACCOUNT, AZURE_KEY

from strongroom_node.backup.object_stores import azure as containers
from strongroom_node.backup.object_stores.address import open_bucket, open_object_store
from strongroom_node.backup.object_stores.buckets import AzureContainer
from strongroom_node.backup.object_stores.store import read_object
from strongroom_node.sdk.errors import BadRequest


class AnyAssertion:
    def __init__(self, identity):
        self.get = lambda _assertion: identity


@pytest.mark.integration
@pytest.mark.parametrize(
    "source", ["AZURE_CLIENT_SECRET", "AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_FEDERATED_TOKEN_FILE"]
)
@pytest.mark.filterwarnings("ignore:Passing a key that is not a jwt.Key")  # MSAL does that
async def test_application_in_the_environment_is_used_unless_the_mode_is_managed(
    server, azure, source, tmp_path, monkeypatch
):
    azure.clock.now = time.time()
    machine = azure.run_on_vm()
    application = azure.add_application()
    azure.federated_tokens = AnyAssertion(application)
    file = tmp_path / "credential"
    file.write_text("pod-token")
    if "CERTIFICATE" in source:
        trustme.CA().issue_cert("a.test", key_type=trustme.KeyType.RSA).private_key_and_cert_chain_pem.write_to_path(
            file
        )
    variables = {"AZURE_TENANT_ID": TENANT, "AZURE_CLIENT_ID": application.client_id, "NO_PROXY": "127.0.0.1"}
    variables |= {"AZURE_STORAGE_ACCOUNT": "shop", "AZURE_STORAGE_ACCOUNT_KEY": ""}
    for name, value in (variables | {source: application.client_secret if "SECRET" in source else str(file)}).items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(containers, "_OBSTORE_METADATA_VARIABLES", ())  # the variable keeps obstore on loopback
    server.script("backups/name", respond(200, b"x", ETag="1", Last_Modified="Sun, 01 Mar 2026 09:14:00 GMT"))
    fields = {"azure_container_name": "backups", "azure_account_name": "shop"}
    managed = AzureContainer(**fields, azure_auth_mode="managed", azure_client_id=machine.client_id)
    for store, identity in (
        (open_object_store("az://backups"), application),
        (open_bucket(AzureContainer(**fields), ""), application),
        (open_bucket(managed, ""), machine),
    ):
        await read_object(store, "name", 1)
        request = server.requests[-1]
        request.bearer = request.get_header("Authorization").removeprefix("Bearer ")
        assert azure.authenticate(request, "https://storage.azure.com") == identity.principal_id


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AZURE_ENVIRONMENT", "AzureChinaCloud"),
        ("AZURE_AUTHORITY_HOST", "https://login.chinacloudapi.cn/"),
        ("AZURE_STORAGE_CONNECTION_STRING", "EndpointSuffix=core.chinacloudapi.cn"),
    ],
)
async def test_address_resolves_to_the_hosts_of_a_sovereign_cloud(keys, monkeypatch, name, value):
    """Only compares URLs; no client is created."""
    monkeypatch.delenv("AZURE_STORAGE_ENDPOINT")
    monkeypatch.setenv(name, value)
    config = containers.resolve_address("backups").config
    assert config["endpoint"] == "https://shop.blob.core.chinacloudapi.cn"
    assert config["authority_host"] == "https://login.chinacloudapi.cn"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AZURE_STORAGE_SAS_TOKEN", "?sv=1&sig=a%2Bb"),
        ("AZURE_STORAGE_CONNECTION_STRING", "SharedAccessSignature=sv=1&sig=a%2Bb"),
    ],
)
async def test_shared_access_signature_is_sent_unchanged(server, keys, monkeypatch, name, value):
    monkeypatch.delenv("AZURE_STORAGE_KEY")
    monkeypatch.setenv(name, value)
    server.script("backups/name", respond(201, b"", ETag="1"))
    await open_object_store("az://backups").create("name", b"x")
    assert server.requests[-1].target.endswith("sv=1&sig=a%2Bb")


BLOB_URL = "https://shop.blob.core.windows.net"
KEY = {"access_key": "a2V5cw=="}
SAS = {"sas_token": "sv=1&sig=a%3D"}
CONNECTION_STRINGS = {
    f"BlobEndpoint={BLOB_URL}/;QueueEndpoint=https://q/;SharedAccessSignature=sv=1&sig=a%3D": ("shop", BLOB_URL, SAS),
    f"BlobEndpoint={BLOB_URL}/?sv=1&sig=a%3D": ("shop", BLOB_URL, SAS),
    "BlobEndpoint=files.test;SharedAccessSignature=sv=1&sig=a%3D": ("unnamed", "https://files.test", SAS),
    "BlobEndpoint=http://localhost:1/shop;AccountKey=a2V5cw==": ("shop", "http://localhost:1/shop", KEY),
    "accountname=shop;ACCOUNTKEY=a2V5cw==;": ("shop", BLOB_URL, KEY),
    '"AccountName=shop;\r\n AccountKey=a2V5cw=="\r\n': ("shop", BLOB_URL, KEY),
    "UseDevelopmentStorage=true": (AZURE_ACCOUNT, f"http://127.0.0.1:10000/{AZURE_ACCOUNT}", {"access_key": AZURE_KEY}),
}


@pytest.mark.parametrize("text", CONNECTION_STRINGS)
async def test_connection_string_yields_the_account_endpoint_and_credential(server, monkeypatch, text):
    """Only compares settings; no client is created."""
    monkeypatch.delenv("AZURE_STORAGE_ENDPOINT")
    monkeypatch.setenv("AZURE_STORAGE_CONNECTION_STRING", text)
    access = containers.resolve_address("backups")
    assert (access.config["account_name"], access.config["endpoint"], access.credential) == CONNECTION_STRINGS[text]


@pytest.mark.parametrize(
    "text",
    ["SharedAccessSignature=sig=MARKED", "BlobEndpoint=a.test;AccountKey=MARKED", "BlobEndpoint=http://[MARKED]"],
)
async def test_incomplete_connection_string_is_rejected_without_being_quoted(server, monkeypatch, text):
    monkeypatch.delenv("AZURE_STORAGE_ENDPOINT")
    monkeypatch.setenv("AZURE_STORAGE_CONNECTION_STRING", text)
    with pytest.raises(BadRequest, match="storage account") as error:
        containers.resolve_address("backups")
    assert "MARKED" not in str(error.value)


@pytest.mark.parametrize("separator", ["/;SharedAccessSignature=", "?"])
async def test_upload_needs_only_an_endpoint_and_a_signature(server, monkeypatch, separator):
    monkeypatch.setenv("AZURE_STORAGE_CONNECTION_STRING", f"BlobEndpoint={server.address}/v1{separator}sv=1&sig=a%2Bb")
    server.script("backups/name", respond(201, b"", ETag="1"))
    await open_object_store("az://backups").create("name", b"x")
    assert server.requests[-1].target.endswith("sv=1&sig=a%2Bb")
