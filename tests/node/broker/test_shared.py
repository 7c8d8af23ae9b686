"""The broker of `strongroom proxy`: its CA, its log, and what it does not serve."""

import json
import ssl
from datetime import timedelta

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519
from support.broker.bench import HOST, OTHER_HOST
from support.broker.fakes import FakeAPI, build_response, write_server_identity
from support.harness.polling import wait_until

from strongroom_node.agent.errors import AgentFailed
from strongroom_node.broker import certificates, server_api


async def test_whatever_matches_no_service_gets_403(bench):
    broker = await bench.start_shared(bench.service("/shop/*"))
    for authority in (f"{OTHER_HOST}:{bench.api.port}", f"{HOST}:443", f"127.0.0.1:{bench.api.port}"):
        assert (await broker.send_connect(authority))[1].error == (403, "no_service")
    assert (await broker.request("GET /shopping")).error == (403, "no_service")
    assert not bench.api.connections


async def test_denial_names_the_capability_and_the_path(bench, shared):
    reply = await shared.request("POST /", password=await bench.create_token('path "broker/api" { policy = "read" }'))
    assert '"update" on broker/api' in reply.message
    assert 'the rule lacks "update"' in reply.message


async def test_root_token_is_allowed(shared):
    assert (await shared.request("DELETE /", password="root")).status == 200


@pytest.mark.parametrize("data", ["{}", '{"allowed": "false", "reason": "granted"}', '{"reason": "root"}'])
async def test_anything_but_an_explicit_permission_is_a_denial(bench, data):
    server = await bench.stack.enter_async_context(FakeAPI(None))
    server.response = build_response(f'{{"data": {data}}}'.encode())
    bench.address = f"http://127.0.0.1:{server.port}"
    assert (await (await bench.start_shared()).request("GET /")).error == (403, "permission_denied")


@pytest.mark.parametrize("path", ["sys/explain", "secret/data/api"])
async def test_error_of_the_server_is_an_outage_and_no_denial(bench, monkeypatch, path):
    async def respond(request, writer):
        data = {"allowed": True, "reason": "granted", "path": "secret/", "type": "kv", "options": {"version": "2"}}
        status = "500 Failed" if request.target == f"/v1/{path}" else "200 OK"
        writer.write(build_response(json.dumps({"data": data}).encode(), status=status))

    monkeypatch.setattr(server_api, "RETRIES", 0)
    server = await bench.stack.enter_async_context(FakeAPI(None))
    server.response = respond
    bench.address = f"http://127.0.0.1:{server.port}"
    assert (await (await bench.start_shared()).request("GET /")).error == (503, "server_unavailable")
    assert server.requests[-1].target == f"/v1/{path}"


async def test_response_that_fails_after_its_start_is_logged_with_its_cause(bench, shared):
    bench.api.response = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\ninvalid\r\n"
    tunnel = await shared.open_tunnel()
    tunnel.send("GET /")
    await tunnel.read_until(b"\r\n\r\n")
    assert await tunnel.read() == b""
    assert "error=response_invalid" in bench.log.getvalue()


async def test_secret_that_the_broker_cannot_read_is_named_only_in_its_log(bench):
    broker = await bench.start_shared(bench.service(secret="hidden/api"))
    reply = await broker.request("GET /")
    assert reply.error == (403, "secret_denied")
    assert "hidden" not in reply.message
    await wait_until(lambda: "hidden/api" in bench.log.getvalue())


@pytest.mark.parametrize(("token", "level"), [("root", "[WARN]"), ("unknown", "[INFO]")])
async def test_denial_is_a_warning_only_if_it_concerns_the_brokers_own_token(bench, token, level):
    broker = await bench.start_shared(bench.service(secret="hidden/api"))
    await broker.request("GET /", password=token)
    await wait_until(lambda: "status=403" in bench.log.getvalue())
    assert level in next(line for line in bench.log.getvalue().splitlines() if "status=403" in line)


async def test_client_that_does_not_trust_the_ca_is_logged_with_its_host(bench, shared):
    client, _ = await shared.send_connect()
    unknown_ca_alert = bytes([21, 3, 3, 0, 2, 2, 48])
    client.writer.write(unknown_ca_alert)
    assert b"HTTP" not in await client.read()
    await wait_until(lambda: "error=tls_failed" in bench.log.getvalue(), 5)
    assert f"host={bench.authority}" in bench.log.getvalue()


async def test_plain_request_to_a_tls_listener_gets_400_and_a_health_check_is_not_logged(bench):
    broker = await bench.start_shared(has_tls=True)
    probe = await broker.connect()
    probe.writer.write_eof()
    assert await probe.read() == b""
    assert "tls_failed" not in bench.log.getvalue()
    assert (await (await broker.connect()).request("GET /ca.pem")).error == (400, "tls_failed")


async def test_log_has_one_line_for_each_request_without_its_query(bench, shared):
    tunnel = await shared.open_tunnel()
    await tunnel.request("GET /a?private")
    await tunnel.request("PUT /" + "b" * 5000, "X-Original-URL: /")
    await wait_until(lambda: "forbidden_header" in bench.log.getvalue())
    ca, allowed, rejected = [line for line in bench.log.getvalue().splitlines() if "broker request" in line]
    assert "path=/ca.pem" in ca
    for field in ("service=api", "method=GET", f"host={bench.authority}", "path=/a ", "status=200", "127.0.0.1"):
        assert field in allowed
    assert "status=400" in rejected
    assert len(rejected) < 1000


async def test_long_path_is_shortened_in_the_audit_log(bench, shared):
    entries = await bench.enable_audit()
    assert (await shared.request("GET /" + "a" * 30_000)).status == 200
    (text,) = entries[0]["request"]["headers"]["x-correlation-id"]
    assert text[server_api.CORRELATION_ID_LENGTH_MAX - 1 :] == "a ..."


@pytest.mark.guarantee(label="G70")
async def test_clients_trust_a_restarted_broker_also_after_a_service_is_added(bench, shared):
    assert (bench.directory / "ca.key").stat().st_mode & 0o777 == 0o600
    shared.agent.stop()
    restarted = await bench.start_shared(bench.service(), bench.service(name="b", authority=f"{OTHER_HOST}:1"))
    await restarted.open_tunnel(f"{OTHER_HOST}:1")
    restarted.ca_pem = shared.ca_pem
    assert (await restarted.request("GET /")).status == 200
    with pytest.raises(ssl.SSLCertVerificationError, match="permitted subtree"):
        await restarted.open_tunnel(f"{OTHER_HOST}:1")


async def test_certificate_of_a_host_is_reissued_before_it_expires(shared, monkeypatch):
    async def read_serial():
        return (await shared.open_tunnel()).writer.get_extra_info("peercert")["serialNumber"]

    first = await read_serial()
    assert await read_serial() == first
    monkeypatch.setattr(certificates, "REISSUE_INTERVAL", timedelta())
    assert await read_serial() != first


@pytest.mark.parametrize("is_key", [False, True])
async def test_unusable_ca_key_file_stops_the_start_and_is_kept(bench, is_key):
    options = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    content = ed25519.Ed25519PrivateKey.generate().private_bytes(*options) if is_key else b"MARKED"
    (bench.directory / "ca.key").write_bytes(content)
    with pytest.raises(AgentFailed, match="must hold an unencrypted EC key"):
        await bench.start_shared()
    assert (bench.directory / "ca.key").read_bytes() == content


async def test_reload_replaces_the_listeners_certificate_or_keeps_it(bench):
    broker = await bench.start_shared(has_tls=True)
    context = ssl.create_default_context(cafile=bench.ca_file)
    identity = write_server_identity(bench.ca, bench.directory / "listener.pem", "new.test")
    broker.agent.reload()
    identity.write_text("corrupt")
    broker.agent.reload()
    assert (await (await broker.connect(ssl=context, server_hostname="new.test")).request("GET /ca.pem")).status == 200
    assert "only partly reloaded" in bench.log.getvalue()
    assert "need a restart" not in bench.log.getvalue()


async def test_reload_reports_that_changed_services_need_a_restart(bench, shared):
    bench.configure_proxy(bench.service("/shop/*"), address=f"127.0.0.1:{shared.port}")
    shared.agent.reload()
    assert "settings=broker" in bench.log.getvalue()
    assert "configuration reloaded" in bench.log.getvalue()
