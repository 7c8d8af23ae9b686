"""A fake server for each test, and real servers that the tests share."""

import asyncio
import os
import secrets
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest
from support.fakes.scripted_http import ScriptedServer
from support.fakes.vault import FakeVault, running_fake
from support.harness.clocks import ManualClock
from support.servers.server import Server, running_dev

from strongroom_client import Client, token
from strongroom_client.session import Session
from strongroom_client.settings import Settings


@pytest.fixture(autouse=True)
def _no_vault_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.startswith(("VAULT_", "BAO_")) and name != "VAULT_WORKERS":
            monkeypatch.delenv(name)


@pytest.fixture
def vault() -> Iterator[FakeVault]:
    with running_fake() as fake:
        yield fake


@pytest.fixture(scope="session")
def openbao() -> Iterator[Server]:
    with running_dev(binary=Path(sys.executable).with_name("bao")) as server:
        yield server


@pytest.fixture(params=["dev_server", "openbao"])
def server(request: pytest.FixtureRequest) -> Server:
    return request.getfixturevalue(request.param)


@pytest.fixture
async def root(server: Server) -> AsyncIterator[Client]:
    async with Client(server.address, login=token(server.token)) as client:
        yield client


@pytest.fixture
def name() -> str:
    """Return a name for mounts, roles and secrets that no other test uses."""
    return "t" + secrets.token_hex(4)


@pytest.fixture
async def scripted() -> AsyncIterator[ScriptedServer]:
    async with ScriptedServer() as server:
        yield server


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
async def session(scripted: ScriptedServer, clock: ManualClock) -> AsyncIterator[Session]:
    session = Session(Settings(scripted.address), clock=clock)
    yield session
    await session.close()


@pytest.fixture
async def start() -> AsyncIterator[Callable[..., asyncio.Task]]:
    """Return a function that starts a task, which is cancelled after the test."""
    tasks = []
    yield lambda coroutine: tasks.append(asyncio.create_task(coroutine)) or tasks[-1]
    for task in tasks:
        task.cancel()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert not [result for result in results if isinstance(result, Exception)]
