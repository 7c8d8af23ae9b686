"""The examples name external hosts. Tests substitute fakes for them, and HTTP clients can reach only loopback."""

import os

import pytest
from support.servers.server import BINARY, create_offline_environment


@pytest.fixture(autouse=True)
def _offline(monkeypatch):
    with create_offline_environment() as environment:
        for name, value in environment.items():
            monkeypatch.setenv(name, f"{value},localhost" if name.lower() == "no_proxy" else value)
        monkeypatch.setenv("PATH", os.pathsep.join([str(BINARY.parent), os.environ["PATH"]]))
        yield
