"""Unix sockets: mode, owner and stale files. TCP sockets: dual-stack binding."""

import asyncio
import contextlib
import os
import socket
import stat

import pytest
from support.harness.edge import Client, FakeCore, build_listener, edge

from strongroom_node.http.server.sockets import bind_tcp
from strongroom_node.http.settings import ProxyProtocol

STS = "max-age=31536000; includeSubDomains"


@pytest.mark.parametrize(("mode", "expected_mode"), [(None, 0o600), (0o660, 0o660)])
async def test_unix_socket_gets_its_mode_and_is_removed_on_close(tmp_path, mode, expected_mode):
    path = tmp_path / "s"
    async with edge(path=path, socket_mode=mode, socket_user=str(os.getuid()), socket_group=str(os.getgid())) as node:
        assert stat.S_IMODE(path.stat().st_mode) == expected_mode
        assert node.listener.port == 0
        client = await node.connect()
        assert await client.is_alive()
        assert node.core.requests[0].remote_address == ""
        umask = os.umask(0)
        os.umask(umask)
        assert umask != 0o177
    assert not path.exists()


async def test_stale_socket_file_is_replaced(tmp_path):
    path = tmp_path / "s"
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))
    async with edge(path=path) as node:
        assert await (await node.connect()).is_alive()


async def test_socket_of_a_running_server_is_not_replaced(tmp_path):
    path = tmp_path / "s"
    async with edge(path=path) as node:
        with pytest.raises(OSError, match="another server"):
            await build_listener(path=path).start()
        assert await (await node.connect()).is_alive()


async def test_close_does_not_remove_a_socket_file_that_another_server_has_rebound(tmp_path):
    path = tmp_path / "s"
    async with edge(path=path):
        path.rename(tmp_path / "old")
        with socket.socket(socket.AF_UNIX) as successor:
            successor.bind(str(path))
    assert path.exists()


@pytest.mark.parametrize("settings", [{"socket_user": "nobody-of-that-name"}, {"socket_group": "no-such-group"}])
async def test_unix_socket_is_not_bound_if_its_user_or_group_is_unknown_or_its_path_is_a_file(tmp_path, settings):
    path = tmp_path / "s"
    with pytest.raises(OSError, match="unknown"):
        await build_listener(path=path, **settings).start()
    assert not path.exists()
    path.write_text("mine")
    with pytest.raises(OSError, match="in use"):
        await build_listener(path=path).start()
    assert path.read_text() == "mine"


@pytest.mark.parametrize("host", ["::", ""])
@pytest.mark.parametrize("settings", [{}, {"proxy_protocol": ProxyProtocol("allow_authorized")}])
async def test_wildcard_address_listens_on_ipv4_and_ipv6(host, settings):
    """As in Go: Vault's Helm chart listens on `[::]:8200`, and its probes use IPv4."""
    core = FakeCore()
    async with edge(core, host=host, **settings) as node:
        port = node.listener.port
        addresses = ["127.0.0.1", *(["::1"] if has_ipv6_loopback() else [])]
        for address in addresses:
            reader, writer = await asyncio.open_connection(address, port)
            assert await Client(reader, writer).is_alive()
            writer.close()
        assert [request.remote_address for request in core.requests] == addresses


def has_ipv6_loopback():
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET6) as probe:
        probe.bind(("::1", 0))
        return True
    return False


def test_dual_stack_bind_fails_and_leaves_no_socket_bound_if_the_ipv4_port_is_in_use():
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(OSError, match="in use") as raised:
            bind_tcp("::", port)
        assert raised.value.filename == f"0.0.0.0:{port}"
        if has_ipv6_loopback():
            socket.create_server(("::1", port), family=socket.AF_INET6).close()  # nothing was left bound
