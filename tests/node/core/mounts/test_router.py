import pytest
from support.harness.node import running_node

from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request


@pytest.fixture
async def node():
    async with running_node() as made:
        yield made


async def test_a_request_that_will_write_goes_to_the_active_node_at_once(node):
    def where(path):
        return node.core.namespaces.boundary.select_node(Request(Operation.UPDATE, path))

    await node.request("update", "sys/mounts/transit", type="transit")
    assert where("transit/encrypt/orders") is Where.USUAL  # encrypting makes the key
    await node.request("update", "transit/keys/orders")
    assert where("transit/encrypt/orders") is Where.ANY
    assert where("transit/encrypt/" + "x" * 5000) is Where.ANY  # no such key can be
    assert where("transit/keys/orders") is Where.USUAL
    assert where("nowhere/at/all") is Where.USUAL
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "pki/roles/kept", allow_any_name=True)
    await node.request("update", "pki/roles/short", allow_any_name=True, no_store=True)
    assert where("pki/issue/kept") is where("pki/sign/kept") is where("pki/sign-verbatim") is Where.USUAL
    assert where("pki/issue/short") is where("pki/issuer/default/sign/short") is where("pki/issue/none") is Where.ANY


def test_only_what_any_node_answers_can_say_that_it_writes():
    with pytest.raises(ValueError, match="has a fixed node"):
        Path("creds/{role}", writes=lambda _engine, _names: True)
