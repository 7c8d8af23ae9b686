import pytest
from support.fakes.public_ca.mount import running_mount


@pytest.fixture
async def empty_mount(monkeypatch):
    async with running_mount(monkeypatch) as mount:
        yield mount


@pytest.fixture
async def mount(empty_mount):
    await empty_mount.configure()
    return empty_mount
