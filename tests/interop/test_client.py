"""strongroom_client against Vault."""

import os
import secrets

import pytest
from support.servers.conda import find_program
from support.servers.server import running_dev
from support.suites.client_suite import ClientSuite
from support.suites.transit_suite import TransitSuite

from strongroom_client import Client, token

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def server():
    with running_dev({"CHECKPOINT_DISABLE": "1"}, binary=find_program("vault", "vault")) as server:
        yield server


@pytest.fixture
async def root(server, monkeypatch):
    for variable in [name for name in os.environ if name.startswith(("VAULT_", "BAO_"))]:
        monkeypatch.delenv(variable)
    async with Client(server.address, login=token(server.token)) as client:
        yield client


@pytest.fixture
def name():
    return "t" + secrets.token_hex(4)


class TestVault(ClientSuite):
    pass


@pytest.mark.slow
class TestVaultTransit(TransitSuite):
    can_soft_delete = False
    rewraps_with_associated_data = False
