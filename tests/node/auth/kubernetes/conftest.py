"""A kubernetes auth mount that calls a fake cluster."""

import pytest
from support.fakes.kubernetes import REVIEWER, running_cluster_api
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.kubernetes import ENGINE


@pytest.fixture
def cluster():
    with running_cluster_api() as fake:
        yield fake


@pytest.fixture
async def mount(cluster):
    clock = FakeClock()
    store = await open_memory(clock)
    mounted = Mounted(store, ENGINE, build_mount("kubernetes", is_auth=True), clock)
    await mounted.request("update", "config", {"kubernetes_host": cluster.address, "token_reviewer_jwt": REVIEWER})
    bound = {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod"}
    await mounted.request("update", "role/web", {**bound, "token_policies": "p"})
    yield mounted
    await store.close()
