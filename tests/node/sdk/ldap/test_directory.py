"""Failover between LDAP servers, and connection reuse."""

import asyncio

import pytest
import uvloop
from support.harness.polling import wait_until
from support.servers.server import free_port
from support.servers.slapd import PEOPLE

from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.ldap import directory as module
from strongroom_node.sdk.ldap.connection import DirectoryDisconnected, DirectoryErrorResult
from strongroom_node.sdk.ldap.directory import Directory, Unreachable
from strongroom_node.sdk.ldap.settings import Settings

from .conftest import close_and_wait, message, success

ANN = f"cn=ann,{PEOPLE}"


@pytest.fixture
async def create_directory(slapd):
    directories = []

    def create_directory(**settings):
        directories.append(Directory(Settings(**{"url": slapd.url, **settings})))
        return directories[-1]

    yield create_directory
    await close_and_wait(*(connection for directory in directories for connection in directory._idle))


async def bind_as_ann(connection):
    await connection.bind(ANN, "ann-pw")
    return connection


async def bind_twice(connection):
    await bind_as_ann(connection)
    await bind_as_ann(connection)


async def bind_with_wrong_password(connection):
    await connection.bind(ANN, "wrong")


async def test_idle_connections_are_reused_within_limits(create_directory, monkeypatch):
    directory = create_directory()
    first = await directory.run(bind_as_ann)
    with pytest.raises(DirectoryErrorResult):
        await directory.run(bind_with_wrong_password)
    assert await directory.run(bind_as_ann) is first
    others = await asyncio.gather(*(directory.run(bind_as_ann) for _ in range(12)))
    assert len(set(others)) > 1
    assert len(directory._idle) <= module.IDLE_MAX
    await close_and_wait(*directory._idle)
    directory.close()
    assert not directory._idle
    monkeypatch.setattr(module, "IDLE_SECONDS_MAX", 0)
    second = await directory.run(bind_as_ann)
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert not directory._idle
    assert second is not first


async def test_closed_idle_connection_is_replaced(create_directory, scripted):
    async with scripted(message(1, success(0x61))) as port:
        directory = create_directory(url=f"ldap://127.0.0.1:{port}")
        first = await directory.run(bind_as_ann)
        assert await directory.run(bind_as_ann) is not first
        with pytest.raises(DirectoryDisconnected):
            await directory.run(bind_twice)


async def test_unreachable_server_fails_over_to_the_next(create_directory, slapd):
    unreachable_url = f"ldap://127.0.0.1:{free_port()}"
    assert await create_directory(url=f"{unreachable_url},ldap://a..b,{slapd.url}").run(bind_as_ann)
    with pytest.raises(Unreachable, match=rf'error connecting to host "{unreachable_url}": .*refused'):
        await create_directory(url=unreachable_url).run(bind_as_ann)
    with pytest.raises(Unreachable, match="certificate is not trusted"):
        await create_directory(url=slapd.tls_url).run(bind_as_ann)


@pytest.mark.parametrize("url", ["url", "tls_url"])
async def test_ldaps_and_starttls_encrypt_the_connection(create_directory, slapd, url):
    encrypted = create_directory(url=getattr(slapd, url), starttls=url == "url", certificate=slapd.ca_pem)
    assert (await encrypted.run(bind_as_ann))._transport.get_extra_info("ssl_object") is not None


async def test_concurrent_operations_are_limited(create_directory, monkeypatch):
    monkeypatch.setattr(module, "BUSY_MAX", 2)
    directory, resume = create_directory(), asyncio.Event()

    async def slow(_connection):
        await resume.wait()

    waiting = [asyncio.ensure_future(directory.run(slow)) for _ in range(2)]
    await asyncio.sleep(0)
    with pytest.raises(Unavailable):
        await directory.run(slow)
    resume.set()
    await asyncio.gather(*waiting)
    assert await directory.run(bind_as_ann)


def test_idle_connection_that_the_server_has_closed_is_replaced_on_uvloop(scripted):
    async def bind_on_two_connections():
        async with scripted(message(1, success(0x61))) as port:
            directory = Directory(Settings(url=f"ldap://127.0.0.1:{port}"))
            first = await directory.run(bind_as_ann)
            first._transport.abort()
            await wait_until(lambda: not first.is_open)
            second = await directory.run(bind_as_ann)
            await close_and_wait(*directory._idle)
            return first is not second

    assert uvloop.run(bind_on_two_connections())
