"""Key services for the seal tests. Each test process starts each service once, on first use."""

import itertools

import pytest
from support.servers.moto import running_moto
from support.servers.transit_server import BINARIES, running_transit_server

_numbers = itertools.count(1)


@pytest.fixture(scope="session", params=BINARIES)
def transit_server(request):
    with running_transit_server(request.param) as server:
        yield server


@pytest.fixture
def transit_key(transit_server):
    """Create a transit key and return its name."""
    name = f"key-{next(_numbers)}"
    transit_server.make_key(name)
    return name


@pytest.fixture(scope="session")
def moto():
    with running_moto() as server:
        yield server
