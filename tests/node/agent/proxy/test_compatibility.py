"""`strongroom proxy` behaves like `bao proxy`, in front of our server and OpenBao's."""

import pytest
from support.harness.clients.agents import Application
from support.servers.proxies import EXPECTED_RESULTS, is_hit, run_scenario, running_proxy
from support.servers.server import BINARY, running_dev

pytestmark = pytest.mark.integration

BAO = BINARY.with_name("bao")


@pytest.mark.parametrize("binary", [BINARY, BAO], ids=["strongroom", "bao"])
async def test_strongroom_and_openbao_proxies_return_expected_results_against_a_strongroom_server(app, rabbit, binary):
    assert await run_scenario(app, rabbit, binary) == EXPECTED_RESULTS


async def test_static_secrets_are_not_cached_with_an_openbao_server(rabbit, tmp_path):
    with running_dev(binary=BAO) as server:
        app = Application(server.address, server.token, tmp_path)
        assert await run_scenario(app, rabbit, BINARY) == EXPECTED_RESULTS
        async with running_proxy(app, "cache { cache_static_secrets = true }") as proxy:
            for value in "123":
                app.put("a", value)
                response = await proxy.get(f"secret/data/{app.name}/a", server.token)
                assert (response.data()["data"], is_hit(response)) == ({"value": value}, False)
