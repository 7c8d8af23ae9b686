"""`strongroom proxy` behaves like `vault proxy`, and works in front of Vault."""

import pytest
from support.fakes.rabbitmq import running_rabbitmq
from support.harness.clients.agents import Application
from support.servers.conda import find_program
from support.servers.proxies import EXPECTED_RESULTS, run_scenario
from support.servers.server import BINARY, running_dev

pytestmark = pytest.mark.interop


@pytest.mark.parametrize(("proxy", "server"), [("strongroom", "vault"), ("vault", "strongroom")])
async def test_proxy_scenario_has_the_same_results_as_with_vault(tmp_path, proxy, server):
    binaries = {"strongroom": BINARY, "vault": find_program("vault", "vault")}
    with running_dev({"CHECKPOINT_DISABLE": "1"}, binaries[server]) as running, running_rabbitmq() as rabbit:
        app = Application(running.address, running.token, tmp_path)
        assert await run_scenario(app, rabbit, binaries[proxy]) == EXPECTED_RESULTS
