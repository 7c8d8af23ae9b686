"""Several servers, and connections that are used again."""

import asyncio

import pytest
from support.servers.server import free_port
from support.servers.slapd import PEOPLE

from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.ldap import directory as module
from strongroom_node.sdk.ldap.connection import DirectoryDisconnected, DirectoryErrorResult
from strongroom_node.sdk.ldap.directory import Directory, Unreachable
from strongroom_node.sdk.ldap.settings import Settings

from .conftest import end, message, success

ANN = f"cn=ann,{PEOPLE}"


@pytest.fixture
async def make(slapd):
    made = []

    def make(**settings):
        made.append(Directory(Settings(**{"url": slapd.url, **settings})))
        return made[-1]

    yield make
    await end(*(connection for directory in made for connection in directory._idle))


async def same(connection):
    await connection.bind(ANN, "ann-pw")
    return connection


async def twice(connection):
    await same(connection)
    await same(connection)


async def refused(connection):
    await connection.bind(ANN, "wrong")


async def test_connections_are_used_again(make, monkeypatch):
    directory = make()
    first = await directory.run(same)
    with pytest.raises(DirectoryErrorResult):
        await directory.run(refused)
    assert await directory.run(same) is first
    others = await asyncio.gather(*(directory.run(same) for _ in range(12)))
    assert len(set(others)) > 1
    assert len(directory._idle) <= module.IDLE_MAX
    await end(*directory._idle)
    directory.close()
    assert not directory._idle
    monkeypatch.setattr(module, "IDLE_SECONDS_MAX", 0)
    second = await directory.run(same)
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert not directory._idle
    assert second is not first


async def test_one_that_was_closed_meanwhile_is_replaced(make, scripted):
    async with scripted(message(1, success(0x61))) as port:
        directory = make(url=f"ldap://127.0.0.1:{port}")
        first = await directory.run(same)
        assert await directory.run(same) is not first
        with pytest.raises(DirectoryDisconnected):
            await directory.run(twice)


async def test_the_next_server_is_tried(make, slapd):
    away = f"ldap://127.0.0.1:{free_port()}"
    assert await make(url=f"{away},ldap://a..b,{slapd.url}").run(same)
    with pytest.raises(Unreachable, match=rf'error connecting to host "{away}": .*refused'):
        await make(url=away).run(same)
    with pytest.raises(Unreachable, match="its certificate is not trusted"):
        await make(url=slapd.tls_url).run(same)


@pytest.mark.parametrize("url", ["url", "tls_url"])
async def test_tls(make, slapd, url):
    encrypted = make(url=getattr(slapd, url), starttls=url == "url", certificate=slapd.ca)
    assert (await encrypted.run(same))._transport.get_extra_info("ssl_object") is not None


async def test_no_more_than_some_wait(make, monkeypatch):
    monkeypatch.setattr(module, "BUSY_MAX", 2)
    directory, go_on = make(), asyncio.Event()

    async def slow(_connection):
        await go_on.wait()

    waiting = [asyncio.ensure_future(directory.run(slow)) for _ in range(2)]
    await asyncio.sleep(0)
    with pytest.raises(Unavailable):
        await directory.run(slow)
    go_on.set()
    await asyncio.gather(*waiting)
    assert await directory.run(same)
