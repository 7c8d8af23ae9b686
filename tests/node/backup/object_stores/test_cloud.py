"""obstore's requests and errors, against scripted servers. `interop/test_object_stores.py` has the real ones."""

import asyncio
import traceback

import pytest
from support.fakes.gcp.storage import running_gcs
from support.fakes.scripted_http import DISCONNECT, ScriptedServer, respond

from strongroom_node.backup.object_stores import s3
from strongroom_node.backup.object_stores.address import open_bucket, open_object_store
from strongroom_node.backup.object_stores.buckets import AzureContainer, GCSBucket, S3Bucket
from strongroom_node.backup.object_stores.store import ObjectExists, ObjectMissing, read_object
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemRejected, SystemThrottled, SystemUnreachable

CREATED = respond(200, b"", ETag='"1"')
KEYS = {"aws_access_key_id": "CONFIGURED", "aws_secret_access_key": "secret"}


def open_s3(**fields):
    return open_bucket(S3Bucket(aws_s3_bucket="backups", aws_s3_region="eu-west-1", **fields), "/prod/")


def fail(status, code):
    return respond(status, f"<Error><Code>{code}</Code><Message>echoed-token</Message></Error>".encode())


@pytest.mark.parametrize(
    ("action", "response", "error_type", "message"),
    [
        ("write", fail(403, "AccessDenied"), SystemRejected, "lack the permission (status 403 AccessDenied)"),
        ("write", fail(404, "NoSuchBucket"), SystemRejected, "the bucket does not exist"),
        ("write", fail(412, "PreconditionFailed"), ObjectExists, "already exists"),
        ("write", fail(409, "ConditionalRequestConflict"), SystemUnreachable, "status 409"),
        ("write", fail(507, "XMinioStorageFull"), SystemRejected, "status 507 XMinioStorageFull"),
        ("write", fail(503, "SlowDown"), SystemThrottled, "throttled"),
        ("write", fail(500, "InternalError"), SystemUnreachable, "the service failed"),
        ("write", fail(301, "PermanentRedirect"), SystemRejected, "another region"),
        ("write", DISCONNECT, SystemUnreachable, "the connection failed"),
        ("read", fail(404, "NoSuchKey"), ObjectMissing, "does not exist"),
        ("read", fail(404, "NoSuchBucket"), SystemRejected, "the bucket does not exist"),
    ],
    ids=lambda value: value[9:12].decode() if isinstance(value, bytes) else None,
)
async def test_error_is_classified_and_does_not_quote_the_response(server, action, response, error_type, message):
    server.script("backups/prod/name", response)
    store = open_s3(**KEYS)
    with pytest.raises(RequestError, match="s3://backups/prod/name") as raised:
        await (store.create("name", b"x") if action == "write" else read_object(store, "name", 1))
    public_type = next(each for each in raised.type.__mro__ if not each.__module__.endswith("failures"))
    assert (public_type, message in str(raised.value)) == (error_type, True), raised.value
    assert "echoed-token" not in "".join(traceback.format_exception(raised.value))


async def test_configured_endpoint_gets_only_the_configured_keys(server, monkeypatch):
    node_variables = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AZURE_STORAGE_TOKEN")
    for name in node_variables:
        monkeypatch.setenv(name, "of-the-node")
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", server.address)
    async with ScriptedServer() as endpoint:
        endpoint.script("backups/prod/name", CREATED)
        encryption = {"aws_s3_enable_kms": True, "aws_s3_kms_key": "alias/backup"}
        await open_s3(**KEYS, aws_s3_endpoint=f"{endpoint.address}/v1", **encryption).create("name", b"x")
        account = {
            "azure_account_name": "shop",
            "azure_account_key": "a2V5",
            "azure_endpoint": f"{endpoint.address}/v1",
        }
        await open_bucket(AzureContainer(azure_container_name="backups", **account), "prod").create("name", b"x")
    s3_request, azure_request = endpoint.requests
    assert "Credential=CONFIGURED/" in s3_request.get_header("Authorization")
    assert s3_request.get_header("x-amz-server-side-encryption-aws-kms-key-id") == "alias/backup"
    assert s3_request.get_header("x-amz-checksum-sha256")
    assert azure_request.get_header("Authorization").startswith("SharedKey shop:")
    assert [request.get_header("If-None-Match") for request in endpoint.requests] == ["*", "*"]
    assert "of-the-node" not in str(endpoint.requests)
    assert server.requests == []


async def test_s3_uses_the_instance_role_without_keys_and_reports_its_absence(server):
    with pytest.raises(SystemRejected, match="own identity is not available"):
        await read_object(open_s3(), "name", 1)
    credentials = {"AccessKeyId": "ROLE", "SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"}
    server.script("latest/api/token", respond(200, b"session"))
    server.script("latest/meta-data/iam/security-credentials/", respond(200, b"node"))
    server.script("latest/meta-data/iam/security-credentials/node", respond(200, credentials))
    server.script("backups/prod/name", CREATED)
    await open_s3(aws_s3_server_side_encryption=True).create("name", b"x")
    assert "Credential=ROLE/" in server.requests[-1].get_header("Authorization")
    assert server.requests[-1].get_header("x-amz-server-side-encryption") == "AES256"


async def test_azure_uses_the_selected_managed_identity_and_reports_its_absence(server):
    identity = {"azure_account_name": "shop", "azure_auth_mode": "managed", "azure_client_id": "second"}
    store = open_bucket(AzureContainer(azure_container_name="backups", **identity), "")
    with pytest.raises(SystemRejected, match="own identity is not available"):
        await read_object(store, "name", 1)
    server.script("identity", respond(200, {"access_token": "managed", "expires_on": "32000000000"}))
    server.script("backups/name", CREATED)
    await store.create("name", b"x")
    assert "client_id=second" in server.requests[-2].target
    assert server.requests[-1].get_header("Authorization") == "Bearer managed"


@pytest.mark.parametrize("cloud", ["aws", "azure"])
async def test_host_identity_is_requested_in_plaintext_although_the_bucket_needs_tls(server, monkeypatch, cloud):
    for name in ("AWS_ENDPOINT_URL", "AZURE_STORAGE_ENDPOINT"):
        monkeypatch.setenv(name, server.address.replace("http:", "https:"))
    container = AzureContainer(azure_container_name="backups", azure_account_name="shop", azure_auth_mode="managed")
    with pytest.raises(SystemRejected, match="own identity is not available"):
        await (open_s3() if cloud == "aws" else open_bucket(container, "")).create("a", b"x")
    assert server.requests


async def test_google_endpoint_gets_the_token_of_a_configured_key_but_never_the_nodes(gcp, monkeypatch):
    gcp.host_account = gcp.iam.add_account("node")
    account = gcp.iam.add_account("backup")
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    with running_gcs() as gcs:
        fields = {"google_gcs_bucket": gcs.create_bucket(), "google_endpoint": f"{gcs.address}/storage/v1/"}
        await open_bucket(GCSBucket(**fields), "").create("anonymous", b"x")
        assert gcp.requests == []
        key_file = gcp.iam.add_key(account).file
        await open_bucket(GCSBucket(**fields, google_service_account_key=key_file), "").create("signed", b"x")
        with pytest.raises(BadRequest, match="google_service_account_key has invalid credentials"):
            open_bucket(GCSBucket(**fields, google_service_account_key='{"type": "external_account"}'), "")
    anonymous, signed = gcs.authorizations
    assert (anonymous or "").removeprefix("Bearer").strip() == ""
    assert gcp.tokens[signed.removeprefix("Bearer ")][0] is account


async def test_google_cloud_storage_itself_gets_the_nodes_token(gcp, monkeypatch):
    gcp.host_account = gcp.iam.add_account("node")
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    with running_gcs() as gcs:
        monkeypatch.setattr("strongroom_node.backup.object_stores.gcs._DEFAULT_ENDPOINT", gcs.address)
        monkeypatch.delenv("STORAGE_EMULATOR_HOST", raising=False)
        await open_object_store(f"gs://{gcs.create_bucket()}").create("name", b"x")
    assert gcp.tokens[gcs.authorizations[0].removeprefix("Bearer ")][0] is gcp.host_account


async def test_cancelled_upload_returns_at_once(server):
    received = asyncio.Event()

    async def hang(_request):
        received.set()
        await asyncio.Future()

    server.script("backups/prod/name", hang)
    upload = asyncio.ensure_future(open_s3(**KEYS).create("name", b"x"))
    await received.wait()
    upload.cancel()
    with pytest.raises(asyncio.CancelledError):
        await upload


@pytest.mark.parametrize(
    ("fields", "endpoint"),
    [
        ({}, "https://backups.s3.eu-west-1.amazonaws.com"),
        ({"aws_s3_region": "cn-north-1"}, "https://backups.s3.cn-north-1.amazonaws.com.cn"),
        ({"aws_s3_bucket": "with.dots"}, "https://s3.eu-west-1.amazonaws.com"),
        ({"aws_s3_endpoint": "s3.test:9000", "aws_s3_disable_tls": True}, "http://backups.s3.test:9000"),
        ({"aws_s3_endpoint": "s3.test", "aws_s3_force_path_style": True}, "https://s3.test"),
        ({"aws_s3_endpoint": "http://[::1]:9000"}, "http://[::1]:9000"),
    ],
)
def test_bucket_is_in_the_host_name_unless_it_cannot_be(fields, endpoint, monkeypatch):
    monkeypatch.setattr(s3, "find_node_endpoint", lambda _variables: "")
    bucket = S3Bucket(**{"aws_s3_bucket": "backups", "aws_s3_region": "eu-west-1"} | fields)
    assert s3.build_s3_endpoint(bucket) == (endpoint, "backups." in endpoint)
