"""An aws mount that asks a stand-in for AWS, which checks signatures."""

import pytest
from support.harness.mounted import Clock, Mounted, a_mount, open_memory
from support.servers.moto import running_moto

from strongroom_node.auth.aws import ENGINE


@pytest.fixture(scope="package")
def aws():
    with running_moto() as moto:
        moto.demand_signatures()
        yield moto


@pytest.fixture(scope="package")
def instance(aws):
    """The id of a running instance."""
    made = aws.call("ec2", "RunInstances", ImageId="ami-12c6146b", MinCount="1", MaxCount="1")
    return made.findtext(".//{*}instanceId")


@pytest.fixture
async def bare():
    """A mount that was not configured."""
    clock = Clock()
    store = await open_memory(clock)
    yield Mounted(store, ENGINE, a_mount("aws", is_auth=True), clock)
    await store.close()


@pytest.fixture
async def mount(aws, bare):
    ours = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), aws.address)
    keys = {"access_key": aws.admin.access_key, "secret_key": aws.admin.secret_key}
    await bare.request("update", "config/client", {**ours, **keys})
    return bare
