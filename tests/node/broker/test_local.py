"""The broker of `run`: its start, the program's environment, other hosts, and a shared broker's URL."""

import asyncio
import errno
import json
import resource
import socket
import sys
import tempfile
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import pytest
from support.broker.bench import HOST, KEY, OTHER_HOST, encode_basic
from support.broker.fakes import CompanyProxy, FakeAPI, build_response, create_ca
from support.harness.polling import wait_until
from support.servers.loopback import LoopbackServer

from strongroom_node.broker import dialer, limits, remote
from strongroom_node.broker.errors import BrokerFailed
from strongroom_node.broker.manifest import PLACEHOLDER, Manifest
from strongroom_node.broker.targets import Authority


@pytest.mark.parametrize("mode", ["local", "remote"])
async def test_program_gets_the_proxy_a_bundle_and_placeholders(bench, mode):
    broker = await bench.start_broker(mode, bench.service(more='env = ["GH_TOKEN", "API_KEY"]'))
    bundle = broker.variables["SSL_CERT_FILE"]
    assert broker.variables == {
        **dict.fromkeys(("HTTPS_PROXY", "https_proxy"), f"http://broker:{broker.password}@127.0.0.1:{broker.port}"),
        **dict.fromkeys(("NO_PROXY", "no_proxy"), "localhost,127.0.0.1,::1"),
        **dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO"), bundle),
        **dict.fromkeys(("NODE_EXTRA_CA_CERTS", "npm_config_cafile", "NPM_CONFIG_CAFILE"), bundle),
        **dict.fromkeys(("GH_TOKEN", "API_KEY"), PLACEHOLDER),
        "NODE_USE_ENV_PROXY": "1",
    }
    assert len(broker.password) == 32


async def test_bundle_has_each_trusted_root_once_and_nothing_else_of_their_files(bench, tmp_path):
    other, other_file = create_ca(tmp_path, "other")
    directory = tmp_path / "no-roots"
    directory.mkdir()
    (directory / "0123abcd.0").symlink_to(other_file)
    (directory / "0123abcd.1").symlink_to(bench.ca_file)
    (directory / "0123abcd.2").symlink_to(tmp_path / "missing")
    (directory / "untrusted.pem").write_text(create_ca(tmp_path, "untrusted")[0].pem)
    bench.ca_file.write_text(f"# é\n{bench.ca.key_pem}{bench.ca.pem}")
    broker = await bench.start_local()
    assert broker.ca_pem.startswith(bench.ca.pem + other.pem)
    assert broker.ca_pem.count("BEGIN") == 3


@pytest.mark.parametrize("mode", ["local", "remote"])
async def test_inherited_ca_variable_of_a_tool_keeps_its_cas_and_gains_the_brokers(bench, tmp_path, monkeypatch, mode):
    company, company_file = create_ca(tmp_path, "company")
    (tmp_path / "hashed").mkdir()
    (tmp_path / "hashed/0123abcd.0").symlink_to(company_file)
    names = ("CARGO_HTTP_CAINFO", "AWS_CA_BUNDLE", "yarn_cafile", "POETRY_CERTIFICATES_SHOP_CERT", "CONDA_SSL_VERIFY")
    inherited = dict.fromkeys(names, company_file) | {"PIP_CERT": tmp_path / "hashed"}
    for name, path in inherited.items():
        monkeypatch.setenv(name, str(path))
    broker = await bench.start_broker(mode)
    broker_ca = broker.ca_pem.removeprefix(bench.ca.pem)
    assert {Path(broker.variables[name]).read_text() for name in inherited} == {company.pem + broker_ca}


async def test_variable_that_selects_no_cas_of_servers_is_not_replaced(bench, monkeypatch):
    inherited = dict.fromkeys(("POETRY_CERTIFICATES_SHOP_CLIENT_CERT", "CLIENT_CA_FILE"), str(bench.ca_file))
    inherited |= {"CONDA_SSL_VERIFY": "true", "PIP_CERT": ""}
    for name, value in inherited.items():
        monkeypatch.setenv(name, value)
    assert not inherited.keys() & (await bench.start_local()).variables.keys()


async def test_service_on_localhost_is_not_exempt_from_the_proxy(bench):
    broker = await bench.start_local(bench.service(authority="localhost:1"))
    assert broker.variables["no_proxy"] == "127.0.0.1,::1"


@pytest.mark.parametrize(
    ("inherited", "added"),
    [
        ({"http_proxy": "a", "no_proxy": ".corp.test, 10.0.0.0/8,localhost,"}, ",.corp.test,10.0.0.0/8"),
        ({"ALL_PROXY": "a", "NO_PROXY": "wiki:80"}, ",wiki:80"),
        ({"HTTP_PROXY": "a", "NO_PROXY": f"*,{HOST}:443,.{HOST}.,*.Example.test,ample.test,a.{HOST}"}, f",a.{HOST}"),
        ({"NO_PROXY": "registry"}, ",registry"),
    ],
)
def test_inherited_exemptions_are_kept_unless_they_cover_a_service(inherited, added):
    variables = Manifest("", frozenset({Authority(HOST, 443)}), frozenset()).build_variables("", "", inherited)
    assert variables["NO_PROXY"] == variables["no_proxy"] == "localhost,127.0.0.1,::1" + added


@pytest.mark.parametrize(
    ("secret", "more", "message"),
    [
        ("secret/missing", "", 'the secret of the service "api" does not exist: secret/missing'),
        ("secret/empty", "", 'has no field "key": secret/empty'),
        ("secret/newline", "", "without a newline"),
        ("secret/denied", "", "cannot read the secret .* secret/data/denied: status 403"),
        ("transit/keys/a", "", "does not exist: transit/keys/a"),
        ("nowhere/a", "", "nowhere/a: no mount is there"),
        ("secret/api", 'port = "1"', r'broker\.hcl: At 6:2: "port" is not allowed here'),
        ("secret/api", 'env = ["LD_PRELOAD"]', "cannot list LD_PRELOAD, which selects the code"),
    ],
)
async def test_mistake_starts_nothing_and_is_named(bench, secret, more, message):
    await bench.node.request("update", "sys/mounts/transit", type="transit")
    await bench.node.request("update", "secret/data/empty", data={"other": "MARKED"})
    await bench.put_key("MARKED\n", "secret/data/newline")
    bench.reader_token = await bench.create_token(
        'path "secret/*" { policy = "read" }\n path "transit/*" { policy = "read" }\n'
        'path "secret/data/denied" { policy = "deny" }'
    )
    with pytest.raises(BrokerFailed, match=message) as error:
        await bench.start_local(bench.service(more=more, secret=secret))
    assert "MARKED" not in str(error.value)


async def test_missing_file_library_or_temporary_directory_is_named(bench, tmp_path, monkeypatch):
    with pytest.raises(BrokerFailed, match=r"missing\.hcl: no such file"):
        await bench.open(str(tmp_path / "missing.hcl"), bench.reader_token)
    shared = await bench.start_shared()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    for start in (bench.start_local(), bench.open(f"http://localhost:{shared.port}", "token")):
        with pytest.raises(BrokerFailed, match="cannot write a temporary file"):
            await start
    monkeypatch.setitem(sys.modules, "strongroom_node.broker.interceptor", None)
    with pytest.raises(BrokerFailed, match='needs the package "cryptography"'):
        await bench.start_local()


async def test_secret_is_found_as_by_kv_get_and_after_its_mount_is_replaced(bench):
    await bench.put_key("MARKED-nested", "secret/data/data/api")
    broker = await bench.start_local(bench.service(secret="secret/data/api"))
    await broker.request("GET /")
    await bench.node.request("delete", "sys/mounts/secret")
    await bench.node.request("update", "sys/mounts/secret", type="kv")
    await bench.node.request("update", "secret/data/api", key="MARKED-v1")
    assert [(await broker.request("GET /")).error for _ in range(2)] == [(502, "secret_missing"), (200, "")]
    sent = [request.get_all("authorization") for request in bench.api.requests]
    assert sent == [["Bearer MARKED-nested"], ["Bearer MARKED-v1"]]


@pytest.mark.parametrize("mode", ["local", "remote"])
@pytest.mark.parametrize("has_company_proxy", [False, True])
async def test_other_hosts_and_ports_are_tunneled_without_decryption(bench, monkeypatch, mode, has_company_proxy):
    other_port = (other_api := await bench.start_api(HOST)).port
    routes = {f"{OTHER_HOST}:{bench.api.port}": bench.api.port, f"{HOST}:{other_port}": other_port}
    company = await bench.stack.enter_async_context(CompanyProxy({**routes, bench.authority: bench.api.port}))
    if has_company_proxy:
        monkeypatch.setenv("HTTPS_PROXY", f"http://ann:p%40ss@127.0.0.1:{company.port}")
    broker = await bench.start_broker(mode)
    assert (await broker.request("GET /")).body == b"ok"
    broker.ca_pem = bench.ca.pem
    for authority in routes:
        assert (await (await broker.open_tunnel(authority)).request("GET /")).body == b"ok"
    sent = [request.get_all("authorization") for request in bench.api.requests + other_api.requests]
    assert sent == [[f"Bearer {KEY}"], [], []]
    assert [encode_basic("ann:p@ss") in head for head in company.heads] == [True] * 3 * has_company_proxy


async def test_no_proxy_applies_and_a_refusal_of_the_companys_proxy_is_named(bench, local, monkeypatch):
    company = await bench.stack.enter_async_context(CompanyProxy({}))
    monkeypatch.setenv("HTTPS_PROXY", f"http://ann:MARKED@127.0.0.1:{company.port}")
    monkeypatch.setenv("NO_PROXY", HOST)
    assert (await local.request("GET /")).status == 200
    _, reply = await local.send_connect(f"{OTHER_HOST}:443")
    assert reply.message == f"cannot connect to {OTHER_HOST} through HTTPS_PROXY: the proxy responded with status 403"
    monkeypatch.setenv("HTTPS_PROXY", "socks5://ann:MARKED@127.0.0.1:1")
    assert "only http:// proxies" in (await local.send_connect(f"{OTHER_HOST}:443"))[1].message


async def test_companys_proxy_with_an_invalid_name_gets_502(local, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", "http://ann:MARKED@a..test:1")
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *_: host.encode("idna"))  # as the real one begins
    reply = await local.request("GET /")
    assert reply.error == (502, "upstream_unreachable")
    assert "MARKED" not in reply.message


async def test_tunnel_passes_early_bytes_and_a_half_close(bench, local):
    async def echo_after_end(reader, writer):
        writer.write(await reader.read())

    server = await bench.stack.enter_async_context(LoopbackServer(echo_after_end))
    client = await local.connect()
    password = f"Proxy-Authorization: Basic {encode_basic(f'a:{local.password}')}"
    client.send(f"CONNECT 127.0.0.1:{server.port}", password, body=b"early")
    client.writer.write_eof()
    assert await client.reader.read() == b"HTTP/1.1 200 OK\r\n\r\nearly"


@pytest.fixture
async def resolve_to(monkeypatch):
    """Give every name some addresses. 127.0.0.2 refuses, 127.0.0.3 has no route, and ::1 is silent.

    Returns the attempts.
    """
    attempts = []
    loop = asyncio.get_running_loop()
    sock_connect = loop.sock_connect

    async def connect(sock, address):
        attempts.append(address[0])
        if error_number := {"127.0.0.2": errno.ECONNREFUSED, "127.0.0.3": errno.ENETUNREACH}.get(address[0]):
            raise OSError(error_number, f"Connect call failed {address}")
        await (asyncio.Event().wait() if address[0] == "::1" else sock_connect(sock, address))

    def resolve_to(*addresses):
        def resolve(_host, port, *_):
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, port)) for address in addresses]

        monkeypatch.setattr(socket, "getaddrinfo", resolve)
        monkeypatch.setattr(loop, "sock_connect", connect)
        monkeypatch.setattr(dialer, "NEXT_ADDRESS_DELAY_SECONDS", 0.001)
        return attempts

    return resolve_to


async def test_next_address_is_tried_while_the_first_is_silent(bench, local, resolve_to):
    tunnel = await local.open_tunnel()
    attempts = resolve_to("::1", "127.0.0.2", "127.0.0.1")
    assert (await tunnel.request("GET /")).status == 200
    assert attempts[:3] == ["::1", "127.0.0.2", "127.0.0.1"]


@pytest.mark.parametrize(
    ("second", "reason"),
    [("127.0.0.2", "connection refused"), ("127.0.0.3", "none of its addresses accepts a connection")],
)
async def test_host_whose_addresses_all_fail_gets_502(local, resolve_to, second, reason):
    tunnel = await local.open_tunnel()
    attempts = resolve_to("127.0.0.2", second)
    response = await tunnel.request("GET /")
    assert response.error == (502, "upstream_unreachable")
    assert response.message.endswith(reason)
    assert len(attempts) == 2


async def test_cancelled_connection_attempts_leave_no_socket_open(bench, monkeypatch):
    async def resolve_twice(_host, port, **_):
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port))] * 2

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", resolve_twice)
    monkeypatch.setattr(dialer, "NEXT_ADDRESS_DELAY_SECONDS", 1e-9)  # 0 would wait for the first attempt
    server = await bench.stack.enter_async_context(LoopbackServer(lambda reader, _: reader.read()))
    for turns in range(20):
        task = asyncio.create_task(dialer.connect(Authority(HOST, server.port)))
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        with suppress(asyncio.CancelledError):
            (await task).close()
    await wait_until(lambda: not server.connections, 5)


async def test_unknown_and_silent_hosts_get_502(bench, local, monkeypatch):
    assert (await local.send_connect("a.invalid:443"))[1].message == "cannot connect to a.invalid: no such host"
    silent = await bench.stack.enter_async_context(LoopbackServer(lambda reader, _: reader.read()))
    bench.authority = f"{HOST}:{silent.port}"
    broker = await bench.start_local()
    monkeypatch.setattr(limits, "CONNECT_TIMEOUT_SECONDS", 0.01)
    assert (await broker.request("GET /")).message.endswith("timed out")


async def test_end_closes_the_port_and_the_tunnels_and_removes_the_bundle(bench):
    async with AsyncExitStack() as stack:
        outer_stack, bench.stack = bench.stack, stack
        broker = await bench.start_local()
        bench.stack = outer_stack
        tunnel = await broker.open_tunnel()
    assert await tunnel.read() == b""
    assert not Path(broker.variables["SSL_CERT_FILE"]).parent.exists()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", broker.port)


@pytest.mark.parametrize("url", ["ftp://localhost:1", "https://a:MARKED@b.test", "https://b.test/path", "https://"])
async def test_invalid_url_is_rejected_without_being_quoted(bench, url):
    with pytest.raises(
        BrokerFailed, match=r"^the broker's URL must be https://HOST\[:PORT\], without a password or a path$"
    ):
        await bench.open(url, bench.caller_token)


async def test_url_needs_a_token(bench, shared):
    with pytest.raises(BrokerFailed, match="log in first"):
        await bench.open(f"http://localhost:{shared.port}", "")


async def test_shared_broker_is_verified_with_the_servers_ca_too(bench, tmp_path, monkeypatch):
    url = f"https://localhost:{(await bench.start_shared(has_tls=True)).port}"
    other_file = create_ca(tmp_path, "other")[1]
    await bench.open(url, bench.caller_token, ca_cert=str(other_file))
    monkeypatch.setenv("SSL_CERT_FILE", str(other_file))
    await bench.open(url, bench.caller_token, ca_cert=str(bench.ca_file))
    with pytest.raises(BrokerFailed, match="not trusted"):
        await bench.open(url, bench.caller_token)


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ({"env": ["NODE_OPTIONS"]}, "cannot list NODE_OPTIONS"),
        ({"env": ["A=b"]}, "is invalid"),
        ({"hosts": ["*:443"]}, "is invalid"),
        ({"hosts": "a"}, "is invalid"),
        ({"ca": "text"}, "is invalid"),
        ({"more": "a" * remote.MANIFEST_BYTES_MAX}, "too large"),
        (build_response(status="404 No"), "status 404"),
        (b"SSH-2.0\r\n\r\n", "not valid HTTP"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n", "is invalid"),
    ],
    ids=range(9),
)
@pytest.mark.guarantee(label="G11")
async def test_invalid_manifest_starts_nothing(bench, members, message):
    server = await bench.stack.enter_async_context(FakeAPI(None))
    server.response = members
    if isinstance(members, dict):
        server.response = build_response(json.dumps({"ca": bench.ca.pem, "hosts": [], "env": []} | members).encode())
    with pytest.raises(BrokerFailed, match=message):
        await bench.open(f"http://localhost:{server.port}", bench.caller_token)
    assert [name for name, _ in server.requests[0].headers] == ["host"]


async def test_host_that_the_shared_broker_no_longer_serves_gets_502(bench):
    server = await bench.stack.enter_async_context(FakeAPI(None))
    server.response = build_response(json.dumps({"ca": bench.ca.pem, "hosts": [bench.authority], "env": []}).encode())
    broker = await bench.open(f"http://localhost:{server.port}", bench.caller_token)
    server.response = build_response(status="403 No")
    _, reply = await broker.send_connect()
    assert reply.message.endswith(f"opened no tunnel to {bench.authority}: the proxy responded with status 403")


@pytest.mark.parametrize(
    ("inherited", "expected"), [((256, 9999), (1024, 9999)), ((256, 512), (512, 512)), ((2048, 9999), (2048, 9999))]
)
async def test_low_limit_on_open_files_is_raised(bench, monkeypatch, inherited, expected):
    current = {resource.RLIMIT_NOFILE: inherited}
    monkeypatch.setattr(resource, "getrlimit", current.get)
    monkeypatch.setattr(resource, "setrlimit", current.__setitem__)
    await bench.start_local()
    assert current[resource.RLIMIT_NOFILE] == expected
