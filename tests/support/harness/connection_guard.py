"""Restrict a test to its own servers, so that a broken guard fails the test instead of contacting another host."""

import asyncio
import socket
from typing import Any
from urllib.parse import urlsplit

import pytest


def restrict_connections(monkeypatch: pytest.MonkeyPatch, *servers: str) -> None:
    """Let the running loop connect to these addresses only, given as URLs. Others fail the test."""
    loop = asyncio.get_running_loop()
    connect, allowed = loop.sock_connect, {(urlsplit(url).hostname, urlsplit(url).port) for url in servers}

    async def checked(sock: Any, address: Any) -> None:
        if address[:2] not in allowed:
            pytest.fail(f"a connection to {address[0]} was begun")
        await connect(sock, address)

    monkeypatch.setattr(loop, "sock_connect", checked)


def disable_name_resolution(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fail the lookup of every host name, without a query to the machine's DNS server."""
    resolve = socket.getaddrinfo

    def resolve_numeric(host, port, family=0, type=0, proto=0, flags=0):  # noqa: A002
        return resolve(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_numeric)
