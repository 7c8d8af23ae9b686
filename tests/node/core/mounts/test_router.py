import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request


@pytest.fixture
async def node():
    async with running_node() as started:
        yield started


async def test_request_that_will_write_is_routed_to_the_active_node(node):
    def select_node(path):
        return node.core.namespaces.router.select_node(Request(Operation.UPDATE, path))

    await node.request("update", "sys/mounts/transit", type="transit")
    assert select_node("transit/encrypt/orders") is Where.DEFAULT  # the first encryption creates the key
    await node.request("update", "transit/keys/orders")
    assert select_node("transit/encrypt/orders") is Where.ANY_NODE
    assert select_node("transit/encrypt/" + "x" * 5000) is Where.ANY_NODE  # such a key cannot exist
    assert select_node("transit/keys/orders") is Where.DEFAULT
    assert select_node("nowhere/at/all") is Where.DEFAULT
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "pki/roles/kept", allow_any_name=True)
    await node.request("update", "pki/roles/short", allow_any_name=True, no_store=True)
    assert (
        select_node("pki/issue/kept")
        is select_node("pki/sign/kept")
        is select_node("pki/sign-verbatim")
        is Where.DEFAULT
    )
    assert (
        select_node("pki/issue/short")
        is select_node("pki/issuer/default/sign/short")
        is select_node("pki/issue/none")
        is Where.ANY_NODE
    )


def test_path_with_a_writes_predicate_is_rejected_unless_any_node_may_handle_it():
    with pytest.raises(ValueError, match=r"must declare `where=Where\.ANY_NODE`"):
        Path("creds/{role}", predict_write=lambda _engine, _names: True)


async def test_disabled_mount_has_no_route_after_its_path_is_reused(node):
    components = node.core.components
    await node.request("update", "sys/mounts/kv", type="kv")
    disabled = components.mounts.get("kv/")
    await node.request("delete", "sys/mounts/kv")
    await node.request("update", "sys/mounts/kv", type="kv")
    with pytest.raises(NotFound):
        components.router.get_route(disabled)


async def test_only_paths_under_sys_and_auth_token_resolve_to_built_in_routes(node):
    router = node.core.components.router
    await node.request("update", "sys/auth/tokens", type="userpass")
    await node.request("update", "sys/mounts/system", type="kv")
    assert router.find_built_in_declaration("auth/token/create", Operation.UPDATE) is not None
    assert router.find_built_in_declaration("auth/tokens/login/ann", Operation.UPDATE) is None
    assert router.find_built_in_declaration("system/x", Operation.UPDATE) is None
