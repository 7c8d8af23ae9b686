"""The broker's twelve access rules, in the order of docs/design/clients.md. No test starts a process."""

import asyncio
import gzip
import json
import ssl
import tempfile
from pathlib import Path

import pytest
from cryptography import x509
from support.broker.bench import HOST, KEY, OTHER_HOST, READ_SECRETS, USE_SERVICES, encode_basic
from support.broker.fakes import CHUNKED_HEAD, build_chunk, build_response, create_ca
from support.harness.namespaces import create_namespaces, create_token

from strongroom_node.agent.plan import load_plan
from strongroom_node.broker import limits
from strongroom_node.broker.errors import BrokerFailed
from strongroom_node.cli.launcher.project import parse_project

BOTH_BROKERS = pytest.mark.parametrize("mode", ["local", "shared"])
ALL_MODES = pytest.mark.parametrize("mode", ["local", "shared", "remote"])
MASK = b"*" * len(KEY)

# --- 1. Every request is decided, and reads the secret


@ALL_MODES
async def test_changed_secret_applies_to_the_next_request_of_an_open_tunnel(bench, mode):
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    await tunnel.request("GET /", "Authorization: Bearer placeholder")
    await bench.put_key("MARKED-new")
    await tunnel.request("GET /")
    sent = [request.get_all("authorization") for request in bench.api.requests]
    assert sent == [[f"Bearer {KEY}"], ["Bearer MARKED-new"]]


@ALL_MODES
@pytest.mark.guarantee(label="G68")
async def test_revocation_applies_to_the_next_request_of_an_open_tunnel(bench, mode):
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    assert (await tunnel.request("GET /")).status == 200
    await bench.node.request(
        "update", "auth/token/revoke", token=bench.reader_token if mode == "local" else bench.caller_token
    )
    assert (await tunnel.request("GET /")).status == 403
    assert len(bench.api.requests) == 1


@pytest.mark.parametrize(
    ("rule", "allowed"),
    [
        ('capabilities = ["read"]', {"GET", "HEAD"}),
        ('capabilities = ["update"]', {"POST", "DELETE", "OPTIONS"}),
        ('capabilities = ["create", "delete", "list", "sudo"]', set()),
        ('capabilities = ["read", "update"]\n allowed_parameters = { method = ["GET", "POST"] }', {"GET", "POST"}),
        ('capabilities = ["read", "update"]\n mfa_methods = ["phone"]', set()),
        (
            (
                'capabilities = ["read", "update"]\n'
                'control_group { factor "f" { identity { group_names = ["g"]\n approvals = 1 } } }'
            ),
            set(),
        ),
    ],
)
@pytest.mark.guarantee(label="G68")
async def test_shared_broker_forwards_only_the_methods_that_the_callers_policy_allows(bench, shared, rule, allowed):
    token = await bench.create_token(f'path "broker/api" {{ {rule} }}\n path "broker/api2" {{ policy = "write" }}')
    for method in ("GET", "HEAD", "POST", "DELETE", "OPTIONS"):
        reply = await shared.request(f"{method} /", password=token)
        assert reply.error == ((200, "") if method in allowed else (403, "permission_denied"))
    assert {request.method for request in bench.api.requests} == allowed


async def test_unknown_and_use_limited_tokens_are_denied_before_the_secret_is_read(bench, shared):
    limited_token = await bench.create_token(USE_SERVICES, num_uses=5)
    entries = await bench.enable_audit()
    for token in ("unknown", limited_token, bench.reader_token):
        assert (await shared.request("GET /", password=token)).error == (403, "permission_denied")
    assert {entry["request"]["path"] for entry in entries} == {"sys/explain"}
    assert not bench.api.requests


@BOTH_BROKERS
@pytest.mark.parametrize("outage", ["sealed", "closed", "hung"])
async def test_request_gets_503_without_the_server(bench, monkeypatch, mode, outage):
    assert limits.SERVER_TIMEOUT_SECONDS < 5
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    assert (await tunnel.request("GET /")).status == 200
    monkeypatch.setattr(limits, "SERVER_TIMEOUT_SECONDS", 0.02)
    if outage == "sealed":
        await bench.node.request("update", "sys/seal")
    elif outage == "closed":
        await bench.listener.drain(0)
    else:
        for connection in bench.listener.connections:
            connection.transport.pause_reading()
    assert (await tunnel.request("GET /")).error == (503, "server_unavailable")
    assert len(bench.api.requests) == 1


# --- 2. Whose token decides, and where


@pytest.mark.guarantee(label="G68")
async def test_policy_of_another_namespace_grants_nothing(bench):
    await create_namespaces(bench.node, "a", "a/child", "a/broker", "b")
    await bench.node.request("update", "a/sys/mounts/secret", type="kv-v2")
    await bench.put_key(KEY, "a/secret/data/api")
    bench.reader_token = await create_token(bench.node, "a/", READ_SECRETS + 'path "auth/*" { policy = "write" }')
    broker = await bench.start_shared(vault='namespace = "a"')
    for namespace in ("a/child/", "a/broker/", "b/"):
        token = await create_token(bench.node, namespace)
        reply = await broker.request("GET /", f"X-Vault-Namespace: {namespace}", password=token)
        assert reply.error == (403, "permission_denied"), namespace
    assert (await broker.request("GET /")).error == (403, "permission_denied")  # broker/* of the root namespace
    assert (await broker.request("GET /", password=await create_token(bench.node, "a/", name="all"))).status == 200


@pytest.mark.parametrize(
    ("namespace", "group_namespace", "status"),
    [("", "broker/", 403), ("a/", "a/broker/", 403), ("broker/", "broker/", 200)],
)
@pytest.mark.guarantee(label="G68")
async def test_group_grants_a_service_only_if_it_is_in_the_brokers_namespace(bench, namespace, group_namespace, status):
    request = bench.node.request
    await create_namespaces(bench.node, "a", "a/broker", "broker")
    if namespace:
        await request("update", f"{namespace}sys/mounts/secret", type="kv-v2")
        await bench.put_key(KEY, f"{namespace}secret/data/api")
    bench.reader_token = "root"
    await request("update", "auth/token/roles/people", allowed_entity_aliases=["ann"])
    auth = (await request("update", "auth/token/create/people", entity_alias="ann", policies=["default"])).auth
    rules = 'path "*" { policy = "read" }\n path "sys/internal/*" { policy = "deny" }'
    await request("update", f"{group_namespace}sys/policies/acl/all", policy=rules)
    await request("update", f"{group_namespace}identity/group", policies=["all"], member_entity_ids=[auth.entity_id])
    broker = await bench.start_shared(vault=f'namespace = "{namespace}"')
    assert (await broker.request("GET /", password=auth.client_token)).status == status
    assert bool(bench.api.requests) == (status == 200)


async def test_policy_whose_name_starts_like_a_namespace_grants_a_service(bench, shared):
    await bench.node.policy("broker/api", USE_SERVICES)
    auth = (await bench.node.request("update", "auth/token/create", policies=["broker/api"])).auth
    assert (await shared.request("GET /", password=auth.client_token)).status == 200


async def test_path_that_needs_no_policy_grants_nothing(bench):
    await bench.node.request("update", "sys/mounts/broker", type="pki")
    broker = await bench.start_shared(bench.service(name="ca"))
    token = await bench.create_token('path "broker/other" { capabilities = ["read"] }')
    assert (await broker.request("GET /", password=token)).error == (403, "permission_denied")


@ALL_MODES
async def test_connect_without_a_password_gets_a_basic_challenge(bench, mode):
    bench.reader_token = await bench.create_token(READ_SECRETS + USE_SERVICES)
    broker = await bench.start_broker(mode)
    valid = f"Proxy-Authorization: Basic {encode_basic(f'a:{broker.password}')}"
    credentials = ("a:", "a: ", ":", broker.password, f"a:{broker.password}\n", "a:é")
    for headers in (
        *([f"Proxy-Authorization: Basic {encode_basic(text)}"] for text in credentials),
        *([], ["Proxy-Authorization: Basic !"], [valid.replace("Basic", "Bearer")], [valid, valid]),
    ):
        reply = await (await broker.connect()).request(f"CONNECT {bench.authority}", *headers)
        assert reply.error == (407, "password_required"), headers
        assert reply.headers["proxy-authenticate"].startswith("Basic realm=")


@pytest.mark.parametrize("mode", ["local", "remote"])
@pytest.mark.parametrize("host", [HOST, OTHER_HOST])
async def test_wrong_local_password_gets_407(bench, mode, host):
    broker = await bench.start_broker(mode)
    for password in (broker.password[:-1], broker.password + "a", bench.caller_token):
        _, reply = await broker.send_connect(f"{host}:{bench.api.port}", password)
        assert reply.error == (407, "password_required")


# --- 3. The audit log names each request


@pytest.mark.parametrize(("mode", "path"), [("local", "secret/data/api"), ("shared", "sys/explain")])
async def test_audit_log_names_the_request_without_its_query(bench, mode, path):
    broker = await bench.start_broker(mode)
    entries = await bench.enable_audit()
    await broker.request("POST /a%2Fb?q=private", "X-Correlation-Id: forged")
    requests = [entry["request"] for entry in entries if entry["type"] == "request" and "headers" in entry["request"]]
    assert [(request["path"], request["headers"]) for request in requests] == [
        (path, {"x-correlation-id": [f"broker/api POST {bench.authority}/a%2Fb"]})
    ]


# --- 4. Only CONNECT, to the tunnel's host


@ALL_MODES
async def test_request_outside_a_tunnel_is_not_relayed(bench, mode):
    broker = await bench.start_broker(mode)
    password = f"Proxy-Authorization: Basic {encode_basic(f'a:{broker.password}')}"
    for line in (f"GET https://{bench.authority}/", f"GET {bench.authority}", "GET /", "POST /ca.pem"):
        assert (await (await broker.connect()).request(line, password)).error == (405, "connect_required")
    assert not bench.api.requests


@BOTH_BROKERS
@pytest.mark.guarantee(label="G66")
async def test_host_header_must_name_the_tunnels_target(bench, mode):
    other = f"{OTHER_HOST}:{bench.api.port}"
    broker = await bench.start_broker(mode, bench.service(), bench.service(name="other", authority=other))
    for host in (other, HOST, f"{HOST}:1", f"a@{bench.authority}", f"{bench.authority}/", f"a.{bench.authority}", ""):
        assert (await broker.request("GET /", host=host)).error == (400, "host_mismatch"), host
    assert (await broker.request("GET /", f"Host: {other}")).status == 400
    assert not bench.api.requests


async def test_spellings_of_the_host_reach_the_upstream_as_the_configured_one(bench, local):
    tunnel = await local.open_tunnel(f"{HOST.upper()}.:{bench.api.port}")
    await tunnel.request("GET /", host=f"{HOST.title()}.:{bench.api.port}")
    assert bench.api.requests[0].get_all("host") == [bench.authority]
    assert bench.api.requests[0].get_all("authorization") == [f"Bearer {KEY}"]


async def test_target_must_be_a_path(bench, local):
    for target in (f"https://{bench.authority}/", "*", "a", f"//{OTHER_HOST}/", f"/\\{OTHER_HOST}/", "/a#b", "/?a#b"):
        assert (await local.request(f"OPTIONS {target}")).error == (400, "invalid_path"), target
    assert not bench.api.requests


# --- 5. Paths


@BOTH_BROKERS
@pytest.mark.guarantee(label="G66")
async def test_dot_segments_are_rejected(bench, mode):
    broker = await bench.start_broker(mode, bench.service("/shop/*"))
    for rest in ("../a", "./a", "..", "%2e%2E/a", "%252e%252e/a", "a\\..\\..\\b", "..;x/a", "a%2f..%2f..%2fb"):
        assert (await broker.request(f"GET /shop/{rest}")).error == (400, "invalid_path"), rest
    assert not bench.api.requests


async def test_other_escapes_and_the_query_are_forwarded_unchanged(bench, local):
    targets = ["/@shop%2Fcart", "/a%2fb//c;d", "/a..b/.../.c", "/100%25", "/a?b=../../c&%zz"]
    tunnel = await local.open_tunnel()
    for target in targets:
        await tunnel.request(f"GET {target}")
    assert [request.target for request in bench.api.requests] == targets


@BOTH_BROKERS
@pytest.mark.guarantee(label="G66")
async def test_another_spelling_of_a_path_does_not_evade_the_longest_match(bench, mode):
    broker = await bench.start_broker(mode, bench.service(), bench.service("/a/b/*", 'methods = ["GET"]', name="b"))
    assert (await broker.request("DELETE /a/b/c")).error == (403, "method_not_allowed")
    for path in ("/a/%62/c", "/a//b/c", "/A/b/c", "/a;x/b/c", "/a\\b/c", "/a%2Fb/c"):
        assert (await broker.request(f"DELETE {path}")).error == (400, "ambiguous_path"), path
    assert not bench.api.requests


# --- 6. Methods and headers


async def test_methods_that_echo_or_tunnel_are_rejected_in_any_case(bench, local):
    for method in ("TRACE", "trace", "TRACK", "CONNECT", "delete"):
        assert (await local.request(f"{method} /")).error == (403, "method_not_allowed"), method
    assert not bench.api.requests


@pytest.mark.parametrize(
    "name",
    [
        *("X-HTTP-Method-Override", "X-HTTP-Method", "X-Method-Override", "X-Original-URL", "X-Rewrite-URL"),
        *("X-Forwarded-Host", "Forwarded", "x_http_method_override", "X.HTTP.Method~Override", "X-Original-URI"),
    ],
)
@pytest.mark.guarantee(label="G66")
async def test_header_that_overrides_the_method_or_the_target_is_rejected(bench, local, name):
    assert (await local.request("GET /", f"{name}: a", f"Connection: {name}")).error == (400, "forbidden_header")
    assert not bench.api.requests


async def test_content_length_with_transfer_encoding_is_rejected(bench, local):
    reply = await local.request("POST /", "Content-Length: 5", "Transfer-Encoding: chunked", body=b"0\r\n\r\n")
    assert reply.error == (400, "invalid_request")
    assert not bench.api.requests


@BOTH_BROKERS
@pytest.mark.guarantee(label="G66")
async def test_method_outside_the_services_methods_gets_403(bench, mode):
    broker = await bench.start_broker(mode, bench.service(more='methods = ["GET", "POST"]'))
    assert (await broker.request("PUT /")).error == (403, "method_not_allowed")
    assert (await broker.request("POST /")).status == 200
    assert [request.method for request in bench.api.requests] == ["POST"]


# --- 7. The upstream


@BOTH_BROKERS
@pytest.mark.parametrize("fault", ["name", "issuer"])
@pytest.mark.guarantee(label="G66")
async def test_upstream_with_a_wrong_certificate_gets_no_request(bench, tmp_path, mode, fault):
    if fault == "name":
        api = await bench.start_api(OTHER_HOST)
    else:
        api = await bench.start_api(HOST, ca=create_ca(tmp_path, "unknown")[0])
    bench.authority = f"{HOST}:{api.port}"
    reply = await (await bench.start_broker(mode)).request("GET /")
    assert reply.error == (502, "upstream_untrusted")
    assert not api.requests


async def test_redirect_is_returned_and_not_followed(bench, local):
    location = f"https://{OTHER_HOST}:{bench.api.port}/"
    bench.api.response = build_response(b"", f"Location: {location}", status="307 Moved")
    reply = await local.request("GET /")
    assert (reply.status, reply.headers["location"], len(bench.api.requests)) == (307, location, 1)


@pytest.mark.parametrize("path", ["/shop/a", "/other"])
async def test_proxy_authorization_is_never_forwarded(bench, path):
    broker = await bench.start_local(bench.service("/shop/*"))
    await broker.request(f"GET {path}", f"Proxy-Authorization: Basic {encode_basic(f'a:{broker.password}')}")
    assert not bench.api.requests[0].get_all("proxy-authorization")


# --- 8. Responses do not reveal the key


@ALL_MODES
@pytest.mark.guarantee(label="G69")
async def test_key_and_its_basic_form_are_masked_in_every_part_of_a_response(bench, mode):
    basic = encode_basic(f"git:{KEY}")
    bench.api.response = (
        f"HTTP/1.1 103 {KEY}\r\nLink: {KEY}\r\n\r\n"
        f"HTTP/1.1 200 {KEY}\r\nEcho: Basic {basic}\r\n{KEY}: a\r\nTransfer-Encoding: chunked\r\n\r\n".encode()
        + b"".join(build_chunk(bytes([byte])) for byte in f"<{KEY}|{basic}>".encode())
        + f"0\r\nTrailing: {KEY}\r\n\r\n".encode()
    )
    reply = await (await bench.start_broker(mode, bench.service(more='username = "git"'))).request("GET /")
    assert bench.api.requests[0].get_all("authorization") == [f"Basic {basic}"]
    assert reply.body == b"<%s|%s>" % (MASK, b"*" * len(basic))
    assert reply.headers["echo"] == "Basic " + "*" * len(basic)
    assert b"MARKED" not in reply.raw


@BOTH_BROKERS
@pytest.mark.guarantee(label="G69")
async def test_escaped_key_is_masked_in_a_header_and_in_the_body(bench, mode):
    await bench.put_key("MARKED/a+b=")
    bench.api.response = build_response(rb'"MARKED\/a\u002Bb="', "Location: /?key=MARKED%2Fa%2Bb%3D")
    reply = await (await bench.start_broker(mode)).request("GET /")
    assert (reply.headers["location"], reply.body) == ("/?key=" + "*" * 17, b'"%s"' % (b"*" * 17))


@BOTH_BROKERS
@pytest.mark.guarantee(label="G69")
async def test_response_is_split_alike_whether_or_not_it_ends_with_the_start_of_the_key(bench, mode):
    tunnel = await (await bench.start_broker(mode)).open_tunnel()
    responses = set()
    for ending in (KEY[:6], KEY[:5] + "x", "xxxxxx"):
        bench.api.response = CHUNKED_HEAD + build_chunk(b"." * 100 + ending.encode()) + build_chunk(b"")
        responses.add((await tunnel.request("GET /")).raw.replace(ending.encode(), b"ENDING"))
    assert len(responses) == 1


async def test_only_an_incomplete_line_is_delayed(bench, local):
    has_arrived = asyncio.Event()

    async def respond(request, writer):
        writer.write(CHUNKED_HEAD + build_chunk(b"data: 1\n\n" + KEY[:6].encode()))
        await has_arrived.wait()
        writer.write(build_chunk(KEY[6:].encode() + b"\nMARK") + build_chunk(b""))

    bench.api.response = respond
    tunnel = await local.open_tunnel()
    tunnel.send("GET /")
    await tunnel.read_until(b"data: 1\n\n\r\n")
    has_arrived.set()
    assert await tunnel.read_until(b"0\r\n\r\n") == build_chunk(MASK + b"\n") + build_chunk(b"MARK") + build_chunk(b"")


@ALL_MODES
@pytest.mark.guarantee(label="G69")
async def test_caller_gets_no_cookie_for_a_request_with_a_key(bench, mode):
    cookies = ("Set-Cookie: login=a; HttpOnly", "set-cookie: csrf=b", "Set-Cookie2: login=c")
    bench.api.response = build_response(b"ok", *cookies, "ETag: d")
    reply = await (await bench.start_broker(mode)).request("GET /")
    assert reply.headers == {"etag": "d", "content-length": "2"}


@pytest.mark.parametrize(
    "headers", [["Content-Encoding: gzip"], ["Content-Encoding: identity", "content-encoding: identity, br"]]
)
@pytest.mark.guarantee(label="G69")
async def test_compressed_response_gets_502(bench, local, headers):
    bench.api.response = build_response(gzip.compress(KEY.encode()), *headers, "Connection: content-encoding")
    reply = await local.request("GET /", "Accept-Encoding: gzip", "accept_encoding: br", "TE: gzip")
    assert reply.error == (502, "response_compressed")
    assert bench.api.requests[0].headers[1:] == [("accept-encoding", "identity"), ("authorization", f"Bearer {KEY}")]


@pytest.mark.parametrize("header", ["Content-Range: bytes 0-5/21", "Content-Type: multipart/byteranges; boundary=a"])
@pytest.mark.guarantee(label="G69")
async def test_byte_range_cannot_split_the_key(bench, local, header):
    bench.api.response = build_response(KEY[:6].encode(), header, status="206 Partial Content")
    assert (await local.request("GET /", "Range: Bytes=0-5")).error == (502, "response_partial")
    assert not bench.api.requests[0].get_all("range")


@pytest.mark.parametrize("key", ["MARKED\r\nX: y", "MARKED\n", "MARKED\x7f", "MARKED\ta", " MARKED", "", 5, "a" * 8193])
async def test_key_that_a_header_cannot_carry_unchanged_gets_502(bench, local, key):
    await bench.put_key(key)
    reply = await local.request("GET /")
    assert reply.error == (502, "key_invalid")
    assert b"MARKED" not in reply.raw
    assert not bench.api.requests


# --- 9. The CA


@BOTH_BROKERS
@pytest.mark.guarantee(label="G70")
async def test_ca_permits_only_the_listed_names_and_no_address(bench, mode):
    broker = await bench.start_broker(mode)
    ca = x509.load_pem_x509_certificates(broker.ca_pem.encode())[-1]
    constraints = ca.extensions.get_extension_for_class(x509.NameConstraints)
    assert constraints.critical
    assert constraints.value.permitted_subtrees == [x509.DNSName(HOST)]
    assert {str(name.value) for name in constraints.value.excluded_subtrees} == {"0.0.0.0/0", "::/0"}
    assert ca.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length == 0
    tunnel = await broker.open_tunnel()  # its strict verification requires the key identifiers
    assert tunnel.writer.get_extra_info("peercert")["subjectAltName"] == (("DNS", HOST),)


async def test_local_broker_leaves_no_private_key_on_disk(bench, tmp_path, monkeypatch):
    temporary = tmp_path / "tmp"
    temporary.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    loaded_files, load = [], ssl.SSLContext.load_cert_chain

    def record_file(context, path, *arguments, **options):
        loaded_files.append(Path(path).read_text())
        load(context, path, *arguments, **options)

    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", record_file)
    broker = await bench.start_local()
    await broker.request("GET /")
    assert [str(path) for path in temporary.rglob("*") if path.is_file()] == [broker.variables["SSL_CERT_FILE"]]
    assert "PRIVATE KEY" not in broker.ca_pem
    assert ["BEGIN ENCRYPTED PRIVATE KEY" in text for text in loaded_files] == [True]


# --- 10. Tokens travel over TLS


@pytest.mark.parametrize("host", ["0.0.0.0", "[::]", "192.0.2.1", "broker.test", "localhost.test", "127.0.0.1.test"])
async def test_tls_is_required_beyond_loopback(bench, host):
    (error,) = load_plan(bench.configure_proxy(address=f"{host}:8100")).errors
    assert "tls_cert_file" in error
    with pytest.raises(BrokerFailed, match="must start with https://"):
        await bench.open(f"http://{host}:8100", bench.caller_token)


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "127.1.2.3", "[::1]"])
async def test_tls_is_optional_on_loopback(bench, host):
    assert not load_plan(bench.configure_proxy(address=f"{host}:8100")).errors


async def test_token_is_sent_only_to_a_shared_broker_with_a_valid_certificate(bench):
    shared = await bench.start_shared(has_tls=True)
    with pytest.raises(BrokerFailed, match="certificate"):
        await bench.open(f"https://wrong.test:{shared.port}", bench.caller_token, skip_verify=True)
    broker = await bench.open(f"https://{OTHER_HOST}:{shared.port}", bench.caller_token)
    assert (await broker.request("GET /")).body == b"ok"


# --- 11. A clone configures no broker


async def test_project_file_cannot_configure_a_broker(bench, tmp_path):
    text = f"broker {{ {bench.service()} }}"
    for project in (text, 'broker = "broker.hcl"', f'env "a" {{ {text} }}'):
        with pytest.raises(ValueError, match='"broker" is not allowed here'):
            parse_project(project)
    (tmp_path / ".strongroom.hcl").write_text(text)
    with pytest.raises(BrokerFailed, match="project file"):
        await bench.open(str(tmp_path / ".strongroom.hcl"), bench.reader_token)


# --- 12. Errors


@ALL_MODES
@pytest.mark.guarantee(label="G69")
async def test_errors_name_their_cause_and_no_credential(bench, mode):
    """The fixture checks the log for the key and the tokens."""
    broker = await bench.start_broker(mode)
    bench.api.response = f"HTTP/1.1 200 OK\r\n{KEY}\r\n\r\n".encode()
    replies = [
        await broker.request("GET /?MARKED"),
        await broker.request("GET /", f"invalid {broker.password} MARKED"),
        await broker.request(f"GET https://a:MARKED@{HOST}/"),
        await broker.request("GET /", host="a:MARKED@b"),
        await (await broker.connect()).request(f"GET https://a:MARKED@{HOST}/"),
        (await broker.send_connect(f"a:MARKED@{bench.authority}"))[1],
    ]
    for reply in replies:
        assert reply.headers["content-type"] == "application/json"
        assert json.loads(reply.body) == {"error": reply.headers["x-broker-error"], "message": reply.message}
        assert not any(secret.encode() in reply.raw for secret in ("MARKED", broker.password, bench.reader_token))
    assert replies[0].error == (502, "response_invalid")


async def test_upstream_cannot_imitate_an_error_of_the_broker(bench, local):
    bench.api.response = build_response(b"", "X-Broker-Error: permission_denied", status="403 Forbidden")
    assert (await local.request("GET /")).error == (403, "")
