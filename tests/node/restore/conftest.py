import pytest
from support.harness.clusters.restores import running_restoring_node
from support.harness.namespaces import Accounts


@pytest.fixture
def accounts():
    return Accounts()


@pytest.fixture(params=["", "team/"], ids=["root", "namespace"])
async def node(tmp_path, accounts, request):
    async with running_restoring_node(tmp_path, request.param, accounts.install, undo_window=3600) as node:
        yield node


@pytest.fixture
async def root_node(tmp_path, accounts):
    async with running_restoring_node(tmp_path / "root", "", accounts.install) as node:
        yield node
