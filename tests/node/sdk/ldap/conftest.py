"""Helpers for LDAP protocol tests, including a scripted server."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from support.servers.loopback import LoopbackServer

from strongroom_node.sdk.ldap.ber import SEQUENCE, encode_element, encode_integer


def message(number, *elements):
    """Encode a response to the request with this message ID."""
    return encode_element(SEQUENCE, encode_integer(number), *elements)


def success(tag):
    """Encode a successful result."""
    return encode_element(tag, b"\x0a\x01\x00", b"\x04\x00", b"\x04\x00")


async def close_and_wait(*connections):
    """Close connections, and wait until the TLS shutdown has completed in both directions."""
    for connection in connections:
        connection.close()
    async with asyncio.timeout(60):
        while not all(connection._protocol.is_closed for connection in connections):
            await asyncio.sleep(0.001)


@pytest.fixture
def scripted():
    """Return a function that runs a server, which sends one prepared response per request and then disconnects."""

    @asynccontextmanager
    async def run(*responses, waits=False):
        async def serve(reader, writer):
            for response in responses:
                if not await reader.read(4096):
                    return
                writer.write(response)
            if waits:
                await reader.read()

        async with LoopbackServer(serve) as server:
            yield server.port

    return run
