"""Every HTTP client sends the request that was checked, however its address is spelled and wherever it is redirected."""

import asyncio
import os
import re
import ssl
import string
from contextlib import suppress
from pathlib import Path

import pytest
import trustme
from support.fakes.scripted_http import ScriptedServer, respond
from support.servers.loopback import HOST
from yarl import URL

from strongroom_client.common.urls import is_https
from strongroom_client.errors import ClientError
from strongroom_client.request import Request
from strongroom_client.session import Session
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_client.transports.endpoint import follow_redirect
from strongroom_node.audit.devices.http import HTTPSink
from strongroom_node.backup.object_stores.address import open_bucket
from strongroom_node.backup.object_stores.buckets import S3Bucket
from strongroom_node.ha.join.client import JoinUnavailable, request_seal_status
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.seals.registry import create_seal
from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.transit.client import TransitClient
from strongroom_node.seals.transit.settings import read_settings
from strongroom_node.system.events.webhooks import validate_url
from strongroom_node.takeover.sources.s3 import read_s3
from strongroom_storage.seal.errors import SealError

PROJECT = Path(__file__).parents[2]
PATH = "sys/seal-status"
FAILURES = (ClientError, JoinUnavailable, SealError, web.WebRequestFailed)


async def call_session(address, ca_file):
    session = Session(Settings(address, ca_cert_pem=ca_file.read_text(), retries_max=0))
    try:
        await session.request("GET", PATH)
    finally:
        await session.close()


async def call_sync_client(address, ca_file):
    client = SyncClient(Settings(address, ca_cert_pem=ca_file.read_text(), retries_max=0))
    await asyncio.to_thread(client.call, "GET", PATH)


async def call_join(address, ca_file):
    await request_seal_status(JoinTarget(address, ca_certificate=ca_file.read_text()).validate())


async def call_transit(address, ca_file):
    fields = {"address": address, "mount_path": "t", "key_name": "k", "token": "t", "tls_ca_cert": str(ca_file)}
    await TransitClient(read_settings(SealStanza("transit", fields))).get(PATH)


async def call_web(address, ca_file):
    await web.send_request("GET", f"{address}/v1/{PATH}", tls=web.create_tls_context(ca_file.read_text()))


async def list_backups(address):
    keys = {"aws_access_key_id": "a", "aws_secret_access_key": "s"}
    store = open_bucket(S3Bucket(aws_s3_bucket="bucket", aws_s3_region="r", aws_s3_endpoint=address, **keys), "")
    return [entry async for entry in store.list("")]


async def list_old_storage(address):
    settings = {"bucket": "bucket", "endpoint": address, "access_key": "a", "secret_key": "s"}

    def read():
        with asyncio.Runner() as runner:
            return list(read_s3(settings, os.environ, runner))

    await asyncio.to_thread(read)


CLIENTS = {
    "strongroom_client/session.py": call_session,
    "strongroom_client/sync_client.py": call_sync_client,
    "strongroom_node/ha/join/client.py": call_join,
    "strongroom_node/sdk/web/transport.py": call_web,
    "strongroom_node/seals/transit/client.py": call_transit,
}
BUCKET_CLIENTS = {
    "strongroom_node/backup/object_stores/clients.py": list_backups,
}
OTHER_REDIRECT_READERS = {
    "strongroom_client/response.py": "only quotes the location in an error",
    "strongroom_node/engines/pki/acme/challenges.py": "sends no credential, and test_acme.py checks each hop's address",
    "strongroom_node/sdk/acme/client.py": "reads the URL of a new account or order, and sends through sdk/web",
}
HTTPS_PREFIX_CHECKS = {
    "strongroom_node/auth/azure/tenant.py",
    "strongroom_node/engines/identity/mfa/settings.py",
    "strongroom_node/engines/pki/acme/accounts.py",
    "strongroom_node/backup/object_stores/buckets.py",
}
"""The modules whose check only rejects input or warns, and selects no TLS settings."""

every_client = pytest.mark.parametrize("call", CLIENTS.values())
every_spelling = pytest.mark.parametrize("scheme", ["https", "HTTPS"])


def find_modules(*patterns):
    expressions = [re.compile(pattern) for pattern in patterns]
    sources = {path: path.read_text() for path in PROJECT.glob("[cns]*/strongroom_*/**/*.py")}
    matches = (path for path, source in sources.items() if any(each.search(source) for each in expressions))
    return {"/".join(path.relative_to(PROJECT).parts[1:]) for path in matches}


@pytest.fixture
def ca_file(tmp_path):
    return tmp_path / "ca.pem"


@pytest.fixture
async def secured(ca_file):
    ca = trustme.CA()
    ca.cert_pem.write_to_path(ca_file)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert(HOST).configure_cert(context)
    async with ScriptedServer(ssl=context) as server:
        server.script(PATH, respond(Connection="close"))
        yield server


def test_every_module_that_can_follow_a_redirect_is_tested_here():
    followers = find_modules(
        r"ClientSession\(",
        r"client_options=",
        r"urlopen\(",
        r"build_opener\(",
        r"= follow_redirect\(",
        r'== "location"|b"location"',
        r'header(s\.get)?\("[Ll]ocation"',
        r'headers\["[Ll]ocation"\](?! =)',
    )
    assert followers == CLIENTS.keys() | BUCKET_CLIENTS.keys() | OTHER_REDIRECT_READERS.keys()


def test_no_module_selects_tls_settings_by_the_prefix_of_an_address():
    assert find_modules(r'startswith\("https') <= HTTPS_PREFIX_CHECKS, "use is_https"


@pytest.mark.guarantee(label="G28")
@every_client
@every_spelling
async def test_redirect_to_plaintext_is_not_followed(call, scheme, secured, ca_file):
    async with ScriptedServer() as plaintext:
        for status in (301, 302, 303, 307, 308):
            secured.script(PATH, respond(status, Location=f"{plaintext.address}/v1/{PATH}", Connection="close"))
            with suppress(*FAILURES):
                await call(f"{scheme}://{HOST}:{secured.port}", ca_file)
    assert (len(secured.requests), plaintext.accepted) == (5, 0)


@pytest.mark.guarantee(label="G7")
@every_client
@every_spelling
async def test_server_without_a_certificate_of_the_configured_ca_gets_no_request(call, scheme, secured, ca_file):
    await call(f"{scheme}://{HOST}:{secured.port}", ca_file)
    trustme.CA().cert_pem.write_to_path(ca_file)
    with pytest.raises(FAILURES):
        await call(f"{scheme}://{HOST}:{secured.port}", ca_file)
    assert len(secured.requests) == 1


@pytest.mark.guarantee(label="G28")
@pytest.mark.parametrize("call", [*BUCKET_CLIENTS.values(), list_old_storage])
async def test_redirect_of_a_bucket_to_plaintext_is_not_followed(call, secured, ca_file, monkeypatch):
    monkeypatch.setenv("AWS_CA_BUNDLE", str(ca_file))
    async with ScriptedServer() as plaintext:
        secured.script("", respond(307, Location=f"{plaintext.address}/bucket", Connection="close"))
        with pytest.raises(Exception, match="s3://bucket"):
            await call(f"https://{HOST}:{secured.port}")
    assert secured.requests
    assert plaintext.accepted == 0


@pytest.mark.parametrize("origin", ["", "https://active.example"])
def test_redirect_keeps_every_character_of_the_path(origin):
    request = Request("GET", "https://standby.example/v1/a", "a", {}, None)
    for character in set(string.punctuation) - set("?#/"):
        for target in (f"/v1/a{character}", f"/v1/a{character * 2}", f"/v1/a{character}/b", f"/v1/a{character}?c=d"):
            assert follow_redirect(request, origin + target).url == (origin or "https://standby.example") + target


@pytest.mark.parametrize("url", ["https://a", "hTTps://a", " https://a", "ht\ttps://a", "http://https:1", "https", ""])
def test_scheme_is_read_as_the_transport_reads_it(url):
    assert is_https(url) == (URL(url).scheme == "https")


def test_plaintext_webhook_url_has_a_loopback_host_for_the_transport_too():
    """Compare only the two parsers; nothing is sent."""
    separators = ["", *string.punctuation, *(f"{character}@" for character in string.punctuation)]
    hosts = set()
    for loopback in ("localhost", "127.0.0.1", "[::1]"):
        for separator in separators:
            for url in (f"http://a.example{separator}{loopback}/", f"http://{loopback}{separator}a.example/"):
                with suppress(BadRequest, ValueError):
                    validate_url(url)
                    hosts.add(URL(url).host)
    assert hosts == {"localhost", "127.0.0.1", "::1"}


@every_client
async def test_client_accepts_large_response_headers(call, secured, ca_file):
    secured.script(
        PATH, respond(200, {"initialized": True}, Connection="close", **{f"X_{name}": "a" * 60_000 for name in "abcde"})
    )
    await call(f"https://{HOST}:{secured.port}", ca_file)
    assert len(secured.requests) == 1


async def test_aws_sdk_of_the_seal_accepts_large_response_headers():
    async with ScriptedServer() as server:
        server.script("", respond(400, {"__type": "DisabledException"}, Set_Cookie="a" * 9000))
        settings = {"region": "eu-west-1", "kms_key_id": "k", "access_key": "a", "secret_key": "s"}
        seal = create_seal("awskms", settings | {"endpoint": server.address})
        assert "the key is disabled" in (await seal.health()).reason


@pytest.mark.parametrize("start", [b"", b"Transfer-Encoding: chunked\r\n\r\n0\r\n"], ids=["headers", "trailers"])
@pytest.mark.parametrize("lines", [b"X: %b\r\n" % (b"a" * 70_000), b"X: a\r\n" * 200], ids=["size", "count"])
async def test_size_and_count_of_response_headers_are_limited(start, lines):
    async with ScriptedServer() as server:
        server.script(PATH, b"HTTP/1.1 200 OK\r\n" + start + lines + b"\r\n")
        with pytest.raises(web.WebRequestFailed, match="headers are too large"):
            await web.send_request("GET", f"{server.address}/v1/{PATH}")


async def test_audit_collector_that_returns_a_large_body_has_accepted_the_records():
    async with ScriptedServer() as server:
        server.script("", respond(200, bytes(2 << 20)))
        await asyncio.to_thread(HTTPSink(server.address, {}, "", b"").write, b"{}\n")
    assert [request.body for request in server.requests] == [b"{}\n"]
