"""Key files, access tokens and errors of GCP, and the checks of the fake itself."""

import json
import subprocess
import sys
import time

import pytest
from cryptography.hazmat.primitives import serialization
from support.fakes.cloud import CloudClock, CloudRequest
from support.fakes.gcp import PROJECT, running_gcp
from support.fakes.gcp.discovery import match_call
from support.samples import keys

from strongroom_node.sdk.cloud.gcp.client import IAM, GCPClient, build_api_url, parse_key_file
from strongroom_node.sdk.cloud.gcp.crc32c import compute_crc32c
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.crypto.certificates import encode_pem, parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace

pytestmark = pytest.mark.integration


@pytest.fixture
def gcp(monkeypatch):
    with running_gcp(monkeypatch, CloudClock(time.time())) as gcp:  # google-auth uses the real time
        yield gcp


@pytest.fixture
def key(gcp):
    return gcp.iam.add_key(gcp.iam.add_account("reader", ["iam.serviceAccounts.get"]))


@pytest.fixture
async def client(key):
    client = GCPClient(lambda: client.credentials, require_host_identity=ROOT_NAMESPACE.require_host_identity)
    client.credentials = parse_key_file(key.file)
    yield client
    await client.close()


async def read_account(client, email=f"reader@{PROJECT}.iam.gserviceaccount.com"):
    url = build_api_url(IAM, "projects", PROJECT, "serviceAccounts", email)
    return await client.call("GET", url, operation="read an account")


async def test_a_token_is_reused_until_it_expires_or_the_key_changes(gcp, key, client):
    for _ in range(2):
        assert (await read_account(client))["uniqueId"] == key.account.unique_id
    assert len(gcp.tokens) == 1
    gcp.clock.advance(3400)
    await read_account(client)
    client.credentials = parse_key_file(gcp.iam.add_key(key.account).file)
    await read_account(client)
    assert len(gcp.tokens) == 3


async def test_permission_credential_and_throttling_errors_are_distinguished(gcp, key, client):
    key.account.permissions.clear()
    with pytest.raises(CloudError, match=r"read an account: PERMISSION_DENIED: Permission 'iam\.serviceAccounts\.get'"):
        await read_account(client)
    key.account.keys.clear()
    gcp.tokens.clear()
    with pytest.raises(SystemRejected, match=f"rejected the key {key.id} of reader@.*invalid_grant"):
        await read_account(client)
    gcp.throttle_every = 1
    with pytest.raises(SystemUnreachable, match="throttled"):
        await read_account(client)


async def test_client_without_credentials_uses_the_service_account_of_the_instance(gcp, key, client):
    client.credentials = None
    with pytest.raises((SystemRejected, SystemUnreachable), match="cannot obtain GCP credentials"):
        await read_account(client)
    gcp.host_account = key.account
    assert await read_account(client)
    assert gcp.find_requests("/computeMetadata/v1/instance/service-accounts/.*/token")


async def test_node_uses_the_credentials_file_set_in_its_environment(key, client, tmp_path, monkeypatch):
    (tmp_path / "key.json").write_text(key.file)
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(tmp_path / "key.json"))
    client.credentials = None
    assert await read_account(client)


async def test_missing_optional_dependency_is_reported_with_an_install_hint(client, monkeypatch):
    monkeypatch.setitem(sys.modules, "google.auth.transport.requests", None)
    client.credentials = None
    with pytest.raises(SystemRejected, match='install the optional dependency group "gcp"'):
        await read_account(client)


async def test_a_namespace_cannot_use_the_identity_of_the_node(gcp):
    client = GCPClient(lambda: None, require_host_identity=Namespace("a", "team/").require_host_identity)
    with pytest.raises(BadRequest, match="only the root namespace"):
        await read_account(client)
    assert not gcp.requests


def test_a_key_file_may_have_a_byte_order_mark_and_windows_line_breaks(key):
    parsed = parse_key_file("\ufeff" + key.file.replace("\n", "\r\n"))
    assert (parsed.private_key_id, parsed.project_id) == (key.id, PROJECT)
    assert "PRIVATE" not in repr(parsed)


@pytest.mark.guarantee(label="G55")
def test_invalid_key_file_is_rejected_with_the_cause_and_without_its_content(key):
    changes = {
        "type must be": {"type": "external_account"},
        "token_uri must be": {"token_uri": "https://tokens.invalid/token"},
        "universe_domain": {"universe_domain": "cloud.invalid"},
        "private_key is not": {"private_key": "hunter2"},
        "client_email": {"client_email": "a/b"},
        r"\$.private_key_id": {"private_key_id": 5},
    }
    texts = {cause: json.dumps(json.loads(key.file) | change) for cause, change in changes.items()}
    for cause, text in (texts | {"JSON key file": "hunter2", "must not exceed": " " * 70_000}).items():
        with pytest.raises(BadRequest, match=cause) as rejected:
            parse_key_file(text)
        assert "hunter2" not in str(rejected.value)


def test_a_key_is_validated_without_the_primality_tests_that_hold_the_gil(key, monkeypatch):
    load, options = serialization.load_der_private_key, []
    monkeypatch.setattr(serialization, "load_der_private_key", lambda *a, **k: options.append(k) or load(*a, **k))
    der = parse_pem_blocks(parse_key_file(key.file).private_key)[0].der
    for invalid in (keys.DH_PRIVATE, der[:-1] + bytes([der[-1] ^ 1])):
        with pytest.raises(BadRequest, match="private_key is not"):
            parse_key_file(json.dumps(json.loads(key.file) | {"private_key": encode_pem("PRIVATE KEY", invalid)}))
    assert options == [{"unsafe_skip_rsa_key_validation": True}] * 2


def test_resource_name_is_escaped_as_one_url_path_segment():
    assert build_api_url(IAM, "a/b?c#d:e", "x@y") == f"{IAM}/a%2Fb%3Fc%23d%3Ae/x@y"
    with pytest.raises(BadRequest):
        build_api_url(IAM, "..")


def test_crc32c_matches_the_vectors_of_rfc_3720():
    contents = (bytes(32), b"\xff" * 32, bytes(range(32)))
    assert [compute_crc32c(content) for content in contents] == [0x8A9136AA, 0x62A8AB43, 0x46DD794E]


@pytest.mark.parametrize(
    ("target", "body", "violation"),
    [
        ("/v1/projects/p/serviceAccount", {}, "no discovery document"),
        ("/v1/projects/p/serviceAccounts?force=1", {}, "unknown parameter force"),
        ("/v1/projects/p/serviceAccounts", {"account_name": "a"}, "unknown field account_name"),
        ("/v1/projects/p/serviceAccounts", {"accountId": 1}, "not of type string"),
        ("/v1/projects/p/serviceAccounts/a/keys", {"keyAlgorithm": "RSA"}, "is not one of"),
    ],
)
def test_the_fake_rejects_what_the_discovery_documents_do_not_allow(target, body, violation):
    headers = {"content-type": "application/json"}
    with pytest.raises(AssertionError, match=violation):
        match_call(CloudRequest("POST", "iam.googleapis.com", target, headers, json.dumps(body).encode()))


def test_startup_imports_no_gcp_module_and_the_gcp_plugins_import_no_optional_dependency():
    program = """
import sys, strongroom_node.server.node
assert not [name for name in sys.modules if "gcp" in name], "the server imports them"
import strongroom_node.auth.gcp, strongroom_node.engines.gcp, strongroom_node.seals.gcpckms
import strongroom_node.cli.commands.login_methods
assert not {"google.auth", "requests"} & sys.modules.keys(), "an extra is imported"
"""
    subprocess.run([sys.executable, "-c", program], check=True)
