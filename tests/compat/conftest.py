"""Shared fixtures of the tests with third-party clients."""

import itertools
from collections.abc import Callable, Iterator

import hvac
import pytest
from support.servers.server import Server

_numbers = itertools.count(1)


@pytest.fixture
def unique() -> Callable[[str], str]:
    """Return a function that generates names that are unique on this server: `unique("kv")` -> "kv-7"."""
    return lambda stem: f"{stem}-{next(_numbers)}"


@pytest.fixture
def open_client(dev_server: Server) -> Iterator[Callable[..., hvac.Client]]:
    """Yield a factory of hvac clients that are closed after the test. The default token is the root token."""
    opened: list[hvac.Client] = []

    def make(token: str | None = dev_server.token) -> hvac.Client:
        client = hvac.Client(url=dev_server.address, token=token)
        if token is None:
            client.token = None  # hvac would take one from the environment or ~/.vault-token
        opened.append(client)
        return client

    yield make
    for client in opened:
        client.adapter.close()


@pytest.fixture
def root(open_client: Callable[..., hvac.Client]) -> hvac.Client:
    return open_client()
