"""The cubbyhole engine: storage that is private to each token."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk import errors
from strongroom_storage.errors import InputRefused


async def create_token(node, *policies):
    """Create a token with the default policy and the given policies."""
    return (await node.request("update", "auth/token/create", policies=["default", *policies])).auth.client_token


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def test_cubbyhole_is_invisible_to_other_tokens_including_root(node):
    ann, bob = await create_token(node), await create_token(node)
    await node.request("update", "cubbyhole/k", ann, v="1", deep={"x": [1, None]})
    assert (await node.request("read", "cubbyhole/k", ann)).data == {"v": "1", "deep": {"x": [1, None]}}
    for token in (bob, "root"):
        assert isinstance(await node.expect_error("read", "cubbyhole/k", token), errors.NotFound)
        assert isinstance(await node.expect_error("list", "cubbyhole", token), errors.NotFound)
        await node.request("delete", "cubbyhole/k", token)
    assert (await node.request("read", "cubbyhole/k", ann)).data["v"] == "1"


async def test_path_cannot_reach_the_cubbyhole_of_another_token(node):
    ann, bob = await create_token(node), await create_token(node)
    await node.request("update", "cubbyhole/k", ann, v="1")
    key = node.core.components.tokens.lookup(ann).key
    for path in (f"cubbyhole/{key}/k", f"cubbyhole/../{key}/k", f"cubbyhole//{key}/k"):
        with pytest.raises((errors.RequestError, InputRefused)):
            await node.request("read", path, bob)


async def test_cubbyhole_is_deleted_with_its_token(node):
    token = await create_token(node)
    for number in range(5):
        await node.request("update", f"cubbyhole/a/{number}", token, v=number)
    view = node.core.components.barrier.view("cubbyhole/")
    assert len(view.walk()) == 5
    await node.request("update", "auth/token/revoke", token=token)
    assert view.walk() == []


async def test_list_returns_one_level_and_honours_the_limit(node):
    token = await create_token(node)
    for path in ("a", "x/y", "x/z/q"):
        await node.request("update", f"cubbyhole/{path}", token, v="1")
    assert (await node.request("list", "cubbyhole", token)).data["keys"] == ["a", "x/"]
    assert (await node.request("list", "cubbyhole/x", token)).data["keys"] == ["y", "z/"]
    assert (await node.request("list", "cubbyhole", token, limit=1)).data["keys"] == ["a"]
    assert (await node.request("list", "cubbyhole", token, limit=0)).data["keys"] == ["a", "x/"]
    await node.request("delete", "cubbyhole/x", token)
    assert (await node.request("list", "cubbyhole/x", token)).data["keys"] == ["y", "z/"]


async def test_secret_can_have_keys_named_like_request_parameters(node):
    """`path`, `limit` and `after` are also parameters of the route."""
    token = await create_token(node)
    stored = {"path": {"home": "/root"}, "limit": "high", "after": ["dark"]}
    await node.request("update", "cubbyhole/k", token, **stored)
    assert (await node.request("read", "cubbyhole/k", token)).data == stored


async def test_empty_writes_missing_tokens_and_batch_tokens_are_rejected(node):
    token = await create_token(node)
    assert (await node.expect_error("update", "cubbyhole/k", token)).messages == ("missing data fields",)
    assert isinstance(await node.expect_error("read", "cubbyhole/k", ""), errors.PermissionDenied)
    batch = (await node.request("update", "auth/token/create", type="batch", policies=["default"])).auth.client_token
    for operation, data in (("update", {"v": "1"}), ("read", {}), ("delete", {}), ("list", {})):
        error = await node.expect_error(operation, "cubbyhole/x", batch, **data)
        assert error.messages == ("cubbyhole operations are only supported by 'service' type tokens",)
