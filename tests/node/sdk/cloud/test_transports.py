"""The clouds' clients: which CAs their libraries trust, how much they read, and how they explain a failure."""

import asyncio
import os
import ssl
import time
from contextlib import suppress
from ipaddress import ip_address

import pytest
import trustme
from cryptography import x509
from support.fakes.scripted_http import ScriptedServer, respond
from support.samples.certificates import SERVER, SIBLING, TRUSTED, SampleCA
from support.servers.loopback import HOST

from strongroom_client.auth.aws_login import find_aws_keys
from strongroom_client.auth.gcp_identity import open_transport
from strongroom_client.errors import CredentialsUnavailable
from strongroom_node.sdk.cloud.aws.host_region import fetch_host_region
from strongroom_node.sdk.cloud.aws.session import create_session, resolve_keys
from strongroom_node.sdk.cloud.rest import ErrorDetails, RESTClient
from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.seals.awskms.keys import AWSKeyService
from strongroom_node.seals.awskms.settings import read_settings
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import SealError


@pytest.fixture(autouse=True)
def environment(monkeypatch, tmp_path):
    for name in list(os.environ):
        if name.startswith("AWS_") or name.upper().endswith(("_CA_BUNDLE", "_PROXY")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")


async def call_kms(address):
    settings = {"kms_key_id": "k", "region": "us-east-1", "endpoint": address, "access_key": "a", "secret_key": "s"}
    await AWSKeyService(read_settings(SealStanza("awskms", settings))).encrypt(bytes(32))


async def call_sts_as_node(_address):
    await resolve_keys(create_session())


async def call_sts_as_client(_address):
    await asyncio.to_thread(find_aws_keys, {})


async def call_google(address):
    with open_transport() as transport:
        await asyncio.to_thread(transport, address)


@pytest.mark.integration
@pytest.mark.parametrize("call", [call_kms, call_sts_as_node, call_sts_as_client, call_google])
@pytest.mark.parametrize(
    ("issuer", "has_configured_bundle", "is_trusted"),
    [
        ("host", False, True),
        ("library", False, True),
        ("configured", False, False),
        ("configured", True, True),
        ("host", True, False),
        ("sibling", True, False),
    ],
)
async def test_library_trusts_the_hosts_cas_and_its_own_unless_a_bundle_is_configured(
    call, issuer, has_configured_bundle, is_trusted, monkeypatch, tmp_path
):
    cas = {name: trustme.CA(organization_name=name) for name in ("host", "library")}
    cas |= {"configured": TRUSTED, "sibling": SIBLING}  # intermediate CAs
    for name, ca in cas.items():
        ca.cert_pem.write_to_path(tmp_path / name)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "host"))
    monkeypatch.setattr("botocore.httpsession.where", lambda: str(tmp_path / "library"))
    monkeypatch.setattr("requests.adapters.DEFAULT_CA_BUNDLE_PATH", str(tmp_path / "library"))
    if has_configured_bundle:
        monkeypatch.setenv(
            "REQUESTS_CA_BUNDLE" if call is call_google else "AWS_CA_BUNDLE", str(tmp_path / "configured")
        )
    (tmp_path / "token").write_text("token")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/a")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    cas[issuer].issue_cert(HOST).configure_cert(context)
    async with ScriptedServer(ssl=context) as server:
        server.script(
            "",
            respond(
                403, b"<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>", Connection="close"
            ),
        )
        address = f"https://{HOST}:{server.port}"
        monkeypatch.setenv("AWS_ENDPOINT_URL", address)
        with suppress(CredentialsUnavailable, SealError, UpstreamFailed):
            await call(address)
    assert bool(server.requests) == is_trusted


@pytest.mark.integration
async def test_requests_ca_bundle_may_have_a_ca_that_fails_strict_verification(monkeypatch, tmp_path):
    ca = SampleCA(now=time.time(), is_critical=False)
    issued = ca.issue(names=[x509.IPAddress(ip_address(HOST))], usages=[SERVER])
    (tmp_path / "ca").write_text(ca.pem)
    (tmp_path / "server").write_text(issued.pem + issued.key_pem)
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(tmp_path / "ca"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server")
    async with ScriptedServer(ssl=context) as server:
        server.script("", respond(200, b"", Connection="close"))
        await call_google(f"https://{HOST}:{server.port}")
    assert server.requests


async def test_page_of_azures_maximum_size_is_read():
    client = RESTClient("Azure", lambda _: ErrorDetails(), is_pooled=False)
    async with ScriptedServer() as server:
        server.script("page", respond(200, b'{"value": [{}]}' + b" " * (8 << 20)))
        assert await client.list_items(f"{server.address}/v1/page", "value", operation="list") == [{}]


async def test_error_of_a_metadata_service_without_sessions_names_the_fallback(monkeypatch):
    async with ScriptedServer() as server:
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.address)
        monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
        with pytest.raises(UpstreamFailed, match=r"status 404.*AWS_IMDSV1_FALLBACK=true"):
            await fetch_host_region()
