import pytest
from support.fakes.hsm import FakeHSM
from support.harness.node import running_node


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", "sys/mounts/app", type="transit")
        yield node


@pytest.fixture
def hsm(monkeypatch):
    return FakeHSM.install(monkeypatch)
