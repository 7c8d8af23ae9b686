"""An aws auth mount that calls a fake AWS, which verifies signatures."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory
from support.servers.moto import running_moto

from strongroom_node.auth.aws import ENGINE


@pytest.fixture(scope="package")
def aws():
    with running_moto() as moto:
        moto.require_signatures()
        yield moto


@pytest.fixture(scope="package")
def instance(aws):
    """Start an instance and return its ID."""
    response = aws.call("ec2", "RunInstances", ImageId="ami-12c6146b", MinCount="1", MaxCount="1")
    return response.findtext(".//{*}instanceId")


@pytest.fixture
async def bare():
    """Mount the auth method without a configuration."""
    clock = FakeClock()
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, build_mount("aws", is_auth=True), clock)
    await store.close()


@pytest.fixture
async def mount(aws, bare):
    ours = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), aws.address)
    keys = {"access_key": aws.admin.access_key, "secret_key": aws.admin.secret_key}
    await bare.request("update", "config/client", {**ours, **keys})
    return bare
