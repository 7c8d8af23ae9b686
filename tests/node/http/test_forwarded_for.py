"""The client address of a request behind proxies."""

from ipaddress import ip_network

import pytest
from support.harness.edge import edge, message

from strongroom_node.config.load import load_config
from strongroom_node.http.settings import ForwardedFor
from strongroom_node.server.listeners import build_listener_settings

STS = "max-age=31536000; includeSubDomains"

HERE = (ip_network("127.0.0.0/8"),)
ELSEWHERE = (ip_network("192.0.2.0/24"),)


@pytest.mark.guarantee(label="G27")
@pytest.mark.parametrize(
    ("rule", "lines", "address"),
    [
        (ForwardedFor(), ["1.1.1.1"], "127.0.0.1"),
        (ForwardedFor(HERE), ["1.1.1.1"], "1.1.1.1"),
        (ForwardedFor(HERE), ["1.1.1.1, 2.2.2.2"], "2.2.2.2"),
        (ForwardedFor(HERE), ["1.1.1.1", "2.2.2.2"], "2.2.2.2"),
        (ForwardedFor(HERE, 1), ["1.1.1.1", "2.2.2.2"], "1.1.1.1"),
        (ForwardedFor(HERE), ["[2001:db8::1]:443"], "2001:db8::1"),
        (ForwardedFor(HERE), ["2001:db8::1"], "2001:db8::1"),
        (ForwardedFor(HERE), ["fe80::1%eth0"], "fe80::1%eth0"),
        pytest.param(ForwardedFor(HERE), ["fe80::1%" + "a" * 70_000], "fe80::1%" + "a" * 15, id="long zone"),
        (ForwardedFor(HERE), ["3.3.3.3:80"], "3.3.3.3"),
        (ForwardedFor(HERE), ["::ffff:3.3.3.3"], "3.3.3.3"),
        (ForwardedFor(HERE, 2), ["1.1.1.1, 2.2.2.2"], None),
        (ForwardedFor(HERE), ["not an address"], None),
        (ForwardedFor(HERE), [""], None),
        (ForwardedFor(HERE), ["1.1.1.1,"], None),
        (ForwardedFor(HERE), [], None),
        (ForwardedFor(HERE), [",".join(["1.1.1.1"] * 65)], None),
        (ForwardedFor(HERE, rejects_absent=False), [], "127.0.0.1"),
        (ForwardedFor(ELSEWHERE), ["1.1.1.1"], None),
        (ForwardedFor(ELSEWHERE, rejects_unauthorized=False), ["1.1.1.1"], "127.0.0.1"),
        (ForwardedFor(ELSEWHERE), [], None),
    ],
)
async def test_x_forwarded_for_sets_the_remote_address_or_is_rejected(rule, lines, address):
    async with edge(forwarded_for=rule) as node:
        client = await node.connect()
        response = await client.get("/v1/a", *(f"X-Forwarded-For: {line}" for line in lines))
        if address is None:
            assert (response.status, node.core.requests) == (400, [])
            assert response.errors
        else:
            assert node.core.requests[0].remote_address == address
        assert node.listener.connections


async def test_uninitialized_node_rejects_a_join_request_from_a_remote_client():
    join = b'{"leader_api_addr": "http://192.0.2.9:8200"}'
    async with edge(forwarded_for=ForwardedFor(HERE)) as node:
        for address, is_initialized, status in (("1.1.1.1", False, 403), ("::1", False, 400), ("1.1.1.1", True, 400)):
            node.core.seal_manager.is_initialized = is_initialized
            client = await node.connect()
            forwarded = f"X-Forwarded-For: {address}"
            response = await client.request(message("POST", "/v1/sys/storage/raft/join", forwarded, body=join))
            assert (response.status, "192.0.2.9" in response.errors[0]) == (status, False)


@pytest.mark.parametrize("value", [None, "true", "false"])
@pytest.mark.parametrize(("rule", "headers"), [("not_present", []), ("not_authorized", ["X-Forwarded-For: 192.0.2.7"])])
async def test_default_rejection_warns_and_exempts_only_status_and_join_requests(rule, headers, value, tmp_path):
    name = f"x_forwarded_for_reject_{rule}"
    settings = 'tls_disable = true x_forwarded_for_authorized_addrs = "192.0.2.1"' + (
        f" {name} = {value}" if value else ""
    )
    file = tmp_path / "server.hcl"
    file.write_text(f'storage "inmem" {{}} listener "tcp" {{ {settings} }}')
    loaded = load_config([file], {})
    assert any(name in str(notice) for notice in loaded.notices) == (value is None)
    async with edge(forwarded_for=build_listener_settings(loaded.config.listeners[0], 60).forwarded_for) as node:

        async def is_rejected(path, *other_headers):
            response = await (await node.connect()).get(f"/v1/{path}", *headers, *other_headers)
            return response.status == 400 and name in response.errors[0]

        for path in ("sys/health?standbyok=true", "sys/seal-status", "sys/storage/raft/bootstrap/challenge"):
            assert await is_rejected(path) == (value == "true")
            assert await is_rejected(path, "X-Vault-Inline-Auth-Path: auth/a/login") == (value != "false")
        for path in ("auth/a/login", "kv/sys/health", "sys/health/a", "sys/unseal", "sys/storage/raft/join"):
            assert await is_rejected(path) == (value != "false")
        assert all(request.remote_address == "127.0.0.1" for request in node.core.requests)
