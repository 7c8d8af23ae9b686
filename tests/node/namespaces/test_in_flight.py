"""A request that was authorized earlier writes nothing once its namespace or its token is gone."""

import asyncio

import pytest
from support.harness.namespaces import create_token, list_keys

from strongroom_node.namespaces import descendants
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.sdk.request import Operation, Request


class SlowBody:
    """A request body that is decoded only once `may_continue` is set."""

    def __init__(self, **data):
        self.data = data
        self.is_awaited = asyncio.Event()
        self.may_continue = asyncio.Event()

    async def decode(self, *, is_authenticated):
        self.is_awaited.set()
        await self.may_continue.wait()
        return self.data


async def write_during(node, change, path, token="root"):
    """Send an update whose body arrives only after `change` has been awaited."""
    body = SlowBody(custom_metadata={"a": "b"})
    request = Request(Operation.UPDATE, path, token=token, unread=body)
    writing = asyncio.create_task(node.core.dispatcher.handle(request))
    await body.is_awaited.wait()
    await change
    body.may_continue.set()
    return await writing


@pytest.mark.parametrize("path", ["kv/late", "sys/namespaces/late"])
async def test_request_in_flight_cannot_write_while_its_namespace_is_being_deleted(node, monkeypatch, path):
    monkeypatch.setattr(descendants, "DELETION_WAIT_SECONDS", 0)
    await node.request("read", "b/accounts/creds")
    node.accounts.is_down = True  # the lease keeps the deletion from completing
    with pytest.raises(NotFound, match="namespace not found"):
        await write_during(node, node.request("delete", "sys/namespaces/b"), f"b/{path}")
    assert (await node.request("read", "sys/namespaces/b")).data["tainted"]
    assert not [key for key in list_keys(node) if key.endswith("/late")]


@pytest.mark.parametrize("path", ["cubbyhole/late", "auth/token/create"])
async def test_request_in_flight_creates_nothing_in_a_descendant_after_its_token_is_revoked(node, path):
    token = await create_token(node, "a/")
    before = list_keys(node, f"ns/{node.ids['a/c']}")
    with pytest.raises((BadRequest, PermissionDenied)):
        await write_during(node, node.request("update", "a/auth/token/revoke", token=token), f"a/c/{path}", token)
    assert list_keys(node, f"ns/{node.ids['a/c']}") == before
