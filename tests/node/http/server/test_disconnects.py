"""Clients that hang up while their login waits for a thread, or that connect and say nothing."""

import asyncio
import ssl
import threading

import pytest
import trustme
from support.harness.edge import edge, message
from support.harness.node import running_node

from strongroom_node.core.thread_pool import LOGIN_THREADS
from strongroom_node.http.settings import Timeouts, TLSSettings

pytestmark = pytest.mark.integration

LOGIN = message("POST", "/v1/auth/userpass/login/ann", body=b'{"password":"right"}')


async def ann(real):
    """A user who has logged in once, so that she has an entity."""
    await real.request("update", "sys/auth/userpass", type="userpass")
    await real.request("update", "auth/userpass/users/ann", password="right")
    await real.request("update", "auth/userpass/login/ann", "", password="right")


def secured(folder):
    """Settings of a listener with TLS, and what a client needs to trust it."""
    authority = trustme.CA()
    certificate = authority.issue_cert("localhost")
    certificate.cert_chain_pems[0].write_to_path(folder / "server.pem")
    certificate.private_key_pem.write_to_path(folder / "server.key")
    context = ssl.create_default_context()
    authority.configure_trust(context)
    given = {"ssl": context, "server_hostname": "localhost"}
    return {"tls": TLSSettings(folder / "server.pem", folder / "server.key")}, given


@pytest.mark.parametrize("has_tls", [False, True])
async def test_logins_whose_callers_have_gone_hold_up_nobody(monkeypatch, tmp_path, has_tls):
    settings, given = secured(tmp_path) if has_tls else ({}, {})
    checked, release = [], threading.Event()

    def is_right(password, _hashed):
        checked.append(password)
        return release.wait(60)

    async with running_node() as real, edge(real.core, **settings) as node:
        await ann(real)
        monkeypatch.setattr("strongroom_node.auth.userpass.login.is_password_correct", is_right)
        work = real.core.components.login_work
        clients = [await node.connect(**given) for _ in range(40)]
        try:
            for client in clients:
                client.send(LOGIN)
            await node.until(lambda: work.pool.pending_count == 40 and len(checked) == LOGIN_THREADS)
            for client in clients:
                client.writer.close()
            await node.until(lambda: work.pool.pending_count <= LOGIN_THREADS)
            last = await node.connect(**given)
            last.send(LOGIN)
            await node.until(lambda: work.pool.pending_count == LOGIN_THREADS + 1)
            release.set()
            assert (await last.reply()).status == 200
            assert len(checked) <= LOGIN_THREADS + 1
        finally:
            release.set()


async def test_a_login_that_has_begun_answers_a_client_that_half_closes(monkeypatch):
    begun, release = threading.Event(), threading.Event()

    def is_right(_password, _hashed):
        begun.set()
        return release.wait(60)

    async with running_node() as real, edge(real.core) as node:
        await ann(real)
        monkeypatch.setattr("strongroom_node.auth.userpass.login.is_password_correct", is_right)
        client = await node.connect()
        try:
            client.send(LOGIN)
            await node.until(begun.is_set)
            client.writer.write_eof()
            served = await node.connection()
            await node.until(lambda: served.has_ended)
            release.set()
            assert (await client.reply()).status == 200
        finally:
            release.set()


async def test_the_time_of_a_head_runs_from_the_first_moment_and_after_an_empty_line():
    async with edge(timeouts=Timeouts(head=5, idle=1000)) as node:
        client = await node.connect()
        served = await node.connection()
        soon = node.listener.loop.time() + 6
        assert 0 < served.deadline < soon
        assert await client.is_alive()
        await node.until(lambda: served.deadline > soon)  # it has said something: now it may be idle
        client.send(b"\r\n")
        await node.until(lambda: served.deadline < node.listener.loop.time() + 6)
        assert await client.is_alive()


async def test_a_connection_that_never_says_anything_is_closed():
    async with edge(timeouts=Timeouts(head=0.05, idle=1000, sweep=0.05)) as node:
        async with asyncio.timeout(60):
            assert await (await node.connect()).reader.read() == b""
