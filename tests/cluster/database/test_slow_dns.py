"""A lookup of the database's name that takes longer than the timeout of a login."""

import asyncio
import socket
import threading
from uuid import uuid4

import pytest
from cluster.database.conftest import write

from strongroom_cluster.database.port import CONNECT_TIMEOUT_SECONDS
from strongroom_storage.errors import StorageError


@pytest.fixture
def name_server(harness, monkeypatch):
    """Give the database a name, whose lookups wait until the event is set. Its first address refuses connections."""
    name = f"{uuid4().hex}.localhost"
    responds = threading.Event()
    lookup = socket.getaddrinfo

    def resolve(host, *arguments, **options):
        if host != name:
            return lookup(host, *arguments, **options)
        responds.wait()
        return [*lookup("127.0.0.2", *arguments, **options), *lookup("127.0.0.1", *arguments, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    harness.url = harness.url.replace("127.0.0.1", name)
    yield responds
    responds.set()


async def test_first_lookup_does_not_count_against_the_login_timeout(harness, name_server):
    asyncio.get_running_loop().call_later(CONNECT_TIMEOUT_SECONDS + 0.2, name_server.set)
    session = await harness.build_dialect().connect(0, "a")
    assert not await session.has_tables()
    session.terminate()


async def test_nodes_connect_and_take_over_while_the_name_server_is_silent(harness, name_server):
    name_server.set()
    await harness.start("a")
    await harness.leader()
    name_server.clear()
    await harness.start("b")
    await harness.stop("a")
    assert await (await harness.leader()).log.propose(write("k", b"v"))


async def test_unknown_name_is_reported(harness, monkeypatch):
    def reject(*_arguments, **_options):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", reject)
    harness.url = harness.url.replace("127.0.0.1", "missing.localhost")
    with pytest.raises(StorageError, match=r"cannot resolve missing\.localhost"):
        await harness.start("a")
