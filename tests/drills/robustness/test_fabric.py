"""The links between the nodes of a run."""

import asyncio
import socket
from contextlib import closing

from drills.robustness import fabric
from support.harness.clusters.cluster import Node
from support.servers.loopback import HOST, LoopbackServer
from support.servers.server import free_port


async def test_target_notices_a_closed_link_while_no_traffic_passes(monkeypatch):
    monkeypatch.setattr(fabric, "KEEPALIVE_TIMEOUT_SECONDS", 0)
    received = asyncio.Queue()

    async def receive(reader, _writer):
        received.put_nowait(await reader.readline())
        received.put_nowait(await reader.read())

    async with asyncio.timeout(30), LoopbackServer(receive, free_port()) as target:
        link = fabric.Link(target.port)
        async with LoopbackServer(link.forward, free_port()) as relay:
            _, writer = await asyncio.open_connection(HOST, relay.port)
            with closing(writer):
                writer.write(b"hello\n")
                assert await received.get() == b"hello\n"
                link.passes.clear()
                link.close_connections()
                assert await received.get() == b""


def test_redirected_server_gets_only_new_connections_and_sees_the_nodes_address(tmp_path):
    node = Node("n0", tmp_path, free_port(), free_port())
    with socket.create_server((HOST, 0)) as old, socket.create_server((HOST, 0)) as new:
        old.settimeout(30)
        new.settimeout(30)
        with closing(fabric.Fabric([node])) as network:
            address = (HOST, network.add_server(old.getsockname()[1]))
            source = (node.environment["DRILL_SOURCE"], 0)
            with socket.create_connection(address, 30, source) as earlier, old.accept()[0] as earlier_session:
                network.redirect_server(address[1], new.getsockname()[1])
                with socket.create_connection(address, 30, source), new.accept()[0] as later_session:
                    assert network.names_by_source[later_session.getpeername()[0]] == node.name
                earlier_session.sendall(b"x")
                assert earlier.recv(1) == b"x"
