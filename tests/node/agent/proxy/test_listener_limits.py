"""Clients that send nothing must leave the agent enough files for its sinks, templates and upstream connections."""

import asyncio
import os
import resource
import socket
import ssl
from contextlib import ExitStack, asynccontextmanager

import pytest
import trustme
from support.harness.clients.agents import running_agent
from support.harness.edge import Client
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_node.agent.proxy import listener, service

pytestmark = pytest.mark.integration

CONNECTIONS_MAX = 10
SOCKETS_MAX = 138
METRICS = "/agent/v1/metrics"


@pytest.fixture
def start_listener(app, tmp_path, monkeypatch):
    monkeypatch.setattr(listener, "CONNECTIONS_MAX", CONNECTIONS_MAX)
    monkeypatch.setattr(service, "reserve_files", lambda _count: SOCKETS_MAX + listener.SPARE_FILES)
    monkeypatch.setattr(listener, "HANDSHAKE_TIMEOUT_SECONDS", 1000)
    ca, port, file = trustme.CA(), free_port(), tmp_path / "pair"
    ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(file)

    @asynccontextmanager
    async def start(has_tls=True):
        settings = f'tls_cert_file = "{file}"\n tls_key_file = "{file}"' if has_tls else "tls_disable = true"
        context = ssl.create_default_context(cadata=ca.cert_pem.bytes().decode()) if has_tls else None

        async def connect():
            client = Client(*await asyncio.open_connection("127.0.0.1", port, ssl=context))
            clients.callback(lambda writer: writer.transport.abort(), client.writer)  # a collected writer would close
            assert (await client.get(METRICS)).status == 200
            return client

        def open_silent(count):
            return [stack.enter_context(socket.create_connection(("127.0.0.1", port))) for _ in range(count)]

        async with running_agent(app.configure(f'listener "tcp" {{\n address = "127.0.0.1:{port}"\n {settings}\n}}')):
            with ExitStack() as clients:
                yield connect, open_silent

    with ExitStack() as stack:
        yield start


def is_closed(client):
    try:
        return not client.recv(1, socket.MSG_DONTWAIT)
    except BlockingIOError:
        return False


def count_open_files():
    return len(os.listdir("/proc/self/fd"))


async def test_oldest_silent_sockets_make_room_for_new_clients(start_listener, log):
    async with start_listener() as (connect, open_silent):
        established = await connect()
        silent = open_silent(SOCKETS_MAX)
        await connect()
        await wait_until(lambda: is_closed(silent[3]))
        assert [client for client in silent if is_closed(client)] == silent[:4]  # two files for each connection
        assert (await established.get(METRICS)).status == 200
    assert log.getvalue().count("too many unfinished TLS handshakes") == 1
    await wait_until(lambda: all(map(is_closed, silent)))


@pytest.mark.parametrize("has_tls", [True, False])
async def test_backlog_is_not_accepted_at_once(start_listener, has_tls):
    async with start_listener(has_tls) as (connect, open_silent):
        await connect()
        silent = open_silent(400)
        before = count_open_files()
        while not is_closed(silent[1 - SOCKETS_MAX if has_tls else -1]):
            await asyncio.sleep(0)
            assert count_open_files() - before < SOCKETS_MAX + 100


async def test_each_flood_is_logged_once(start_listener, log):
    async with start_listener() as (connect, open_silent):
        for flood_count in (1, 2):
            silent = open_silent(SOCKETS_MAX)
            await connect()
            assert log.getvalue().count("too many unfinished TLS handshakes") == flood_count
            for client in silent:
                client.shutdown(socket.SHUT_WR)
            await wait_until(lambda silent=silent: all(map(is_closed, silent)))


@pytest.mark.parametrize(("soft", "hard", "expected"), [(1024, 9000, 2048), (4096, 9000, 4096), (1024, 2047, 2047)])
async def test_file_limit_is_raised_for_two_listeners(app, log, monkeypatch, soft, hard, expected):
    limits = {resource.RLIMIT_NOFILE: (soft, hard)}  # a real hard limit could not be restored
    monkeypatch.setattr(resource, "getrlimit", limits.__getitem__)
    monkeypatch.setattr(resource, "setrlimit", limits.__setitem__)
    blocks = [f'listener "tcp" {{\n address = "127.0.0.1:{free_port()}"\n tls_disable = true\n}}' for _ in range(2)]
    async with running_agent(app.configure("\n".join(blocks))):
        assert limits[resource.RLIMIT_NOFILE] == (expected, hard)
    assert ("clients can use up the open files" in log.getvalue()) == (expected < 2048)


@pytest.mark.parametrize(
    ("limit", "listener_count", "share"), [(1024, 1, 1024), (6000, 2, 3000), (1 << 20, 1, 4096), (256, 1, 1024)]
)
def test_listeners_share_a_higher_file_limit(monkeypatch, limit, listener_count, share):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (limit, limit))
    monkeypatch.setattr(resource, "setrlimit", lambda *_: None)
    assert listener.reserve_files(listener_count) == share
    assert share - listener.SPARE_FILES > 2 * listener.CONNECTIONS_MAX
