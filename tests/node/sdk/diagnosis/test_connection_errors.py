"""A failed connection is described by its own error, wherever it is caught."""

import asyncio
import socket
import ssl
from contextlib import suppress
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
import trustme
from botocore.exceptions import EndpointConnectionError

from strongroom_client.transports.connection_errors import describe_failure
from strongroom_node.backup.object_stores import failures as object_store_failures
from strongroom_node.broker import dialer
from strongroom_node.engines.database import connections
from strongroom_node.engines.database.database import Database
from strongroom_node.sdk import web
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable
from strongroom_node.seals.awskms import failures as aws_failures
from strongroom_node.sync.network import require_allowed_address

DNS_OUTAGE = socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")


def build_failing_call(error):
    async def fail(*_arguments, **_options):
        raise error

    return fail


async def verify_database(error):
    with pytest.raises(BadRequest) as failure:
        await connections._verify_connection(SimpleNamespace(log_in=build_failing_call(error), description=""))
    return str(failure.value)


async def try_database_login(error):
    database = SimpleNamespace(connect=build_failing_call(error), _test_login_lock=asyncio.Lock())
    return await Database.find_login_error(database, None)


async def call_kms(error):
    return str(aws_failures.classify_error("Encrypt", EndpointConnectionError(endpoint_url="", error=error)))


@pytest.mark.parametrize("describe", [verify_database, try_database_login, call_kms])
@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (DNS_OUTAGE, "name cannot be resolved: temporary failure"),
        (ssl.SSLError(1, "wrong version number"), "TLS handshake"),
        (ConnectionRefusedError(111, "Connect call failed ('10.0.0.1', 5432)"), "connection refused"),
    ],
)
async def test_cause_is_kept(describe, error, reason):
    assert reason in await describe(error)


@pytest.mark.parametrize("error", [ConnectionResetError(), EOFError()])
def test_closed_connection_is_no_timeout(error):
    assert describe_connection_error(error) == "the server closed the connection"


async def test_dns_outage_is_no_unknown_host(monkeypatch):
    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", build_failing_call(DNS_OUTAGE))
    monkeypatch.setenv("no_proxy", "*")
    with pytest.raises(SystemUnreachable) as failure:
        await require_allowed_address("https://localhost", {})
    in_client = describe_failure(DNS_OUTAGE, "https://localhost", "tcp localhost:443")
    for text in (str(failure.value), in_client, dialer.describe_error(DNS_OUTAGE)):
        assert "temporary failure in name resolution" in text.lower()


def test_expired_certificate_of_a_bucket_is_not_called_untrusted():
    error = OSError("Custom { kind: InvalidData, error: InvalidCertificate(ExpiredContext { time: 1 }) }")
    assert "has expired" in str(object_store_failures.classify_error(error, "read", "s3://bucket"))


@pytest.mark.parametrize("is_pooled", [False, True])
async def test_web_request_that_times_out_in_its_lookup_blames_the_lookup(monkeypatch, is_pooled):
    client = web.WebClient()

    async def hang(*_arguments, **_options):
        await asyncio.Event().wait()

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", hang)
    send_request = client.send_request if is_pooled else web.send_request
    with pytest.raises(web.WebRequestFailed, match="name cannot be resolved: no response"):
        await send_request("GET", "http://localhost:1", timeout_seconds=0.05)
    await client.close()


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("expired", "the server's certificate is not trusted: certificate has expired"),
        ("other name", "the server's certificate is not trusted: ip address mismatch"),
        ("plaintext", "the TLS handshake with the server failed: (wrong version number|record layer failure)"),
        ("closed", "cannot connect: the server closed the connection"),
        ("truncated", "the response's body is truncated or malformed"),
        ("header", "the request's address or one of its headers is invalid"),
    ],
)
async def test_web_request_fails_with_the_cause_and_without_the_address(fault, reason):
    def respond(server):
        connection, _ = server.accept()
        with suppress(OSError), tls.wrap_socket(connection, server_side=True) if tls else connection as stream:
            stream.recv(1 << 16)
            stream.sendall(b"" if fault == "closed" else b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n")

    ca = trustme.CA()
    tls = None
    if fault in {"expired", "other name"}:
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        not_after = datetime(2001, 1, 1, tzinfo=UTC) if fault == "expired" else None
        ca.issue_cert("127.0.0.1" if not_after else "other.test", not_after=not_after).configure_cert(tls)
    scheme = "http" if fault in {"truncated", "header"} else "https"
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        responding = asyncio.create_task(asyncio.to_thread(respond, server))
        with pytest.raises(web.WebRequestFailed, match=f"^{reason}$"):
            await web.send_request(
                "GET",
                f"{scheme}://127.0.0.1:{server.getsockname()[1]}",
                headers={"Authorization": "secret\n" if fault == "header" else "secret"},
                tls=web.create_tls_context(ca.cert_pem.bytes().decode()),
            )
        await responding
