"""The node's own AWS keys, when they have expired and their source fails for a moment."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest
from support.fakes.aws.ec2 import clear_aws_variables
from support.fakes.scripted_http import ScriptedServer, respond

from strongroom_node.sdk.cloud.aws import client
from strongroom_node.sdk.cloud.aws.host import HostKeys
from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.seals.awskms.keys import AWSKeyService
from strongroom_node.seals.awskms.settings import read_settings
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import SealRefused, SealUnavailable

pytestmark = pytest.mark.integration

ROLES = "latest/meta-data/iam/security-credentials/"
SYSTEM = SimpleNamespace(require_host_identity=lambda _: None, run_blocking=asyncio.to_thread)


@pytest.fixture
async def server(monkeypatch):
    """A metadata service on loopback, with keys that have expired."""
    clear_aws_variables(monkeypatch)
    client._get_sdk_session.cache_clear()
    async with ScriptedServer() as server:
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f"{server.address}/v1/")
        server.script("latest/api/token", respond(200, b"session"))
        server.script(ROLES, respond(200, b"node"))
        serve_keys(server, "OLD", year=2001)
        yield server
    client._get_sdk_session.cache_clear()


def serve_keys(server, access_key, year):
    keys = {"AccessKeyId": access_key, "SecretAccessKey": "s", "Token": "t", "Expiration": f"{year}-01-01T00:00:00Z"}
    server.script(ROLES + "node", respond(200, keys))


@pytest.mark.parametrize("is_mount", [True, False])
async def test_expired_keys_are_used_only_while_their_source_still_serves_them(server, is_mount):
    load = partial(client.load_node_credentials, SYSTEM) if is_mount else HostKeys("eu-west-1").get
    assert (await load()).access_key == "OLD"
    server.script(ROLES + "node", respond(500))
    with pytest.raises(UpstreamFailed):
        await load()
    serve_keys(server, "NEW", year=2999)
    assert (await load()).access_key == "NEW"
    request_count = len(server.requests)
    assert ((await load()).access_key, len(server.requests)) == ("NEW", request_count)


@pytest.mark.parametrize("has_own_keys", [False, True])
async def test_seal_reports_expired_keys_of_the_node_as_an_outage_and_loads_new_ones(server, has_own_keys):
    def encrypt(request):
        if "Credential=NEW/" in request.get_header("authorization"):
            return respond(200, {"KeyId": "k", "CiphertextBlob": "AAAA"})
        return respond(400, {"__type": "ExpiredTokenException"})

    server.script("", encrypt)
    settings = {"kms_key_id": "k", "region": "eu-west-1", "endpoint": f"{server.address}/v1/"}
    settings |= {"access_key": "a", "secret_key": "s", "session_token": "t"} if has_own_keys else {}
    service = AWSKeyService(read_settings(SealStanza("awskms", settings)))
    with pytest.raises(SealRefused if has_own_keys else SealUnavailable, match="expired"):
        await service.encrypt(bytes(32))
    if not has_own_keys:
        serve_keys(server, "NEW", year=2999)
        assert await service.encrypt(bytes(32))
