"""Clients that disconnect while their login waits for a thread, or that connect and send nothing."""

import asyncio
import ssl
import threading

import pytest
import trustme
from support.harness.edge import edge, message
from support.harness.node import running_node

from strongroom_node.core.scheduling.thread_pool import LOGIN_THREADS
from strongroom_node.http.settings import Timeouts, TLSSettings

pytestmark = pytest.mark.integration

LOGIN = message("POST", "/v1/auth/userpass/login/ann", body=b'{"password":"right"}')


async def create_user(real):
    """Create a user and log in once, so that the user has an entity."""
    await real.request("update", "sys/auth/userpass", type="userpass")
    await real.request("update", "auth/userpass/users/ann", password="right")
    await real.request("update", "auth/userpass/login/ann", "", password="right")


def create_tls_settings(directory):
    """Return the settings of a TLS listener, and the options of a client that trusts it."""
    ca = trustme.CA()
    certificate = ca.issue_cert("localhost")
    certificate.cert_chain_pems[0].write_to_path(directory / "server.pem")
    certificate.private_key_pem.write_to_path(directory / "server.key")
    context = ssl.create_default_context()
    ca.configure_trust(context)
    client_options = {"ssl": context, "server_hostname": "localhost"}
    return {"tls": TLSSettings(directory / "server.pem", directory / "server.key")}, client_options


@pytest.mark.parametrize("has_tls", [False, True])
async def test_queued_logins_of_disconnected_clients_are_dropped(monkeypatch, tmp_path, has_tls):
    settings, client_options = create_tls_settings(tmp_path) if has_tls else ({}, {})
    checked, release = [], threading.Event()

    def check_password(password, _hashed, *, may_truncate):
        checked.append(password)
        return release.wait(60)

    async with running_node() as real, edge(real.core, **settings) as node:
        await create_user(real)
        monkeypatch.setattr("strongroom_node.auth.userpass.login.is_password_correct", check_password)
        work = real.core.components.login_pool
        clients = [await node.connect(**client_options) for _ in range(40)]
        try:
            for client in clients:
                client.send(LOGIN)
            await node.until(lambda: work.pool.pending_count == 40 and len(checked) == LOGIN_THREADS)
            for client in clients:
                client.writer.close()
            await node.until(lambda: work.pool.pending_count <= LOGIN_THREADS)
            last = await node.connect(**client_options)
            last.send(LOGIN)
            await node.until(lambda: work.pool.pending_count == LOGIN_THREADS + 1)
            release.set()
            assert (await last.reply()).status == 200
            assert len(checked) <= LOGIN_THREADS + 1
        finally:
            release.set()


async def test_login_in_progress_still_responds_after_the_client_half_closes(monkeypatch):
    started, release = threading.Event(), threading.Event()

    def check_password(_password, _hashed, *, may_truncate):
        started.set()
        return release.wait(60)

    async with running_node() as real, edge(real.core) as node:
        await create_user(real)
        monkeypatch.setattr("strongroom_node.auth.userpass.login.is_password_correct", check_password)
        client = await node.connect()
        try:
            client.send(LOGIN)
            await node.until(started.is_set)
            client.writer.write_eof()
            connection = await node.connection()
            await node.until(lambda: connection.has_received_eof)
            release.set()
            assert (await client.reply()).status == 200
        finally:
            release.set()


async def test_request_head_timeout_starts_on_connect_and_after_an_empty_line():
    async with edge(timeouts=Timeouts(head=5, idle=1000)) as node:
        client = await node.connect()
        connection = await node.connection()
        head_deadline = node.listener.loop.time() + 6
        assert 0 < connection.deadline < head_deadline
        assert await client.is_alive()
        # After its first request, the idle timeout applies.
        await node.until(lambda: connection.deadline > head_deadline)
        client.send(b"\r\n")
        await node.until(lambda: connection.deadline < node.listener.loop.time() + 6)
        assert await client.is_alive()


async def test_connection_that_sends_nothing_is_closed_after_the_header_read_timeout():
    async with edge(timeouts=Timeouts(head=0.05, idle=1000, check_interval=0.05)) as node:
        async with asyncio.timeout(60):
            assert await (await node.connect()).reader.read() == b""
