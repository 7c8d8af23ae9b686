"""What speaks LDAP badly."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from support.servers.loopback import LoopbackServer

from strongroom_node.sdk.ldap.ber import SEQUENCE, element, integer


def message(number, *parts):
    """An answer to the request with a number."""
    return element(SEQUENCE, integer(number), *parts)


def success(tag):
    """A result that says yes."""
    return element(tag, b"\x0a\x01\x00", b"\x04\x00", b"\x04\x00")


async def end(*connections):
    """Close connections, and wait until the other side has heard it: TLS says goodbye both ways."""
    for connection in connections:
        connection.close()
    async with asyncio.timeout(60):
        while not all(connection._wire.is_gone for connection in connections):
            await asyncio.sleep(0.001)


@pytest.fixture
def scripted():
    """A server that sends prepared bytes, the next ones after each thing it hears; it hangs up after the last."""

    @asynccontextmanager
    async def run(*answers, waits=False):
        async def serve(reader, writer):
            for answer in answers:
                if not await reader.read(4096):
                    return
                writer.write(answer)
            if waits:
                await reader.read()

        async with LoopbackServer(serve) as server:
            yield server.port

    return run
