"""Our agent against a Vault server."""

import pytest
from support.servers.conda import find_program
from support.servers.server import running_dev
from support.suites.agent_suite import AgentSuite

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def server():
    with running_dev({"CHECKPOINT_DISABLE": "1"}, find_program("vault", "vault")) as server:
        yield server


class TestAgainstVault(AgentSuite):
    pass
