"""`sys/watch` in an in-process node: changes, permissions and limits."""

import asyncio
import weakref

import msgspec
import pytest
from support.harness.node import running_node

from strongroom_node.http.deferred_body import defer_forwarded_body
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, RequestTooLarge, TooManyRequests
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.events.watch import BODY_BYTES_MAX
from strongroom_node.watch import registry
from strongroom_node.watch.protocol import NodeState
from strongroom_node.watch.registry import WATCHES_PER_TOKEN_MAX, Watch, WatchRegistry

READER = 'path "secret/data/*" { capabilities = ["read"] }'


@pytest.fixture
async def node():
    async with running_node() as node:
        if "secret/" not in (await node.request("read", "sys/mounts")).data:
            await node.request("update", "sys/mounts/secret", type="kv", options={"version": "2"})
        await node.request("update", "secret/data/app", data={"a": "1"})
        await node.policy("reader", READER)
        yield node


async def watch(node, token="root", /, wait="30s", **paths):
    """Send a watch, and return the data of its response."""
    indexes = {path.replace("__", "/"): index for path, index in paths.items()}
    response = await node.request("update", "sys/watch", token, paths=indexes, wait=wait)
    try:
        body = b"".join([chunk async for chunk in response.stream.pieces])
    finally:
        response.stream.pieces.close()
    return msgspec.json.decode(body)["data"]


async def start_watch(node, *args, **options):
    """Start a watch, and return its task once it is registered."""
    count = len(node.core.components.watchers)
    task = asyncio.create_task(watch(node, *args, **options))
    while len(node.core.components.watchers) == count:
        assert not task.done(), task.result()
        await asyncio.sleep(0)
    return task


async def get_index(node, path):
    return (await watch(node, **{path: None}))["changed"][path]


async def test_watch_returns_on_writes_and_deletions(node):
    index = await get_index(node, "secret/data/app")
    task = await start_watch(node, **{"secret/data/app": index, "secret/data/other": 0})
    await node.request("update", "secret/data/unwatched", data={"a": "1"})
    await node.request("update", "secret/data/app", data={"a": "2"})
    newer = (await task)["changed"]["secret/data/app"]
    assert newer > index
    task = await start_watch(node, **{"secret/data/app": newer})
    await node.request("delete", "secret/data/app")
    deleted = (await task)["changed"]["secret/data/app"]
    assert deleted > newer
    task = await start_watch(node, **{"secret/metadata/app": deleted})
    await node.request("delete", "secret/metadata/app")
    assert await task == {"changed": {"secret/metadata/app": 0}, "refused": {}}
    assert not len(node.core.components.watchers)


async def test_kv_v1_secret_can_be_watched(node):
    await node.request("update", "sys/mounts/plain", type="kv")
    task = await start_watch(node, **{"plain/app": 0})
    await node.request("update", "plain/app", a="1")
    assert (await task)["changed"]["plain/app"] > 0


@pytest.mark.integration
async def test_change_of_a_large_policy_terminates_the_watch(node):
    """The next watch compiles them. Doing so in the checking loop would block all requests."""
    long_policy = READER + "".join(f'path "x/{number}" {{ capabilities = ["read"] }}' for number in range(1000))
    await node.policy("reader", long_policy)
    token = await node.token("reader")
    index = await get_index(node, "secret/data/app")
    task = await start_watch(node, token, **{"secret/data/app": index})
    await node.policy("reader", long_policy + " ")
    assert await task == {"changed": {}, "refused": {}, "ended": "the policies of this token have changed; retry"}
    task = await start_watch(node, token, **{"secret/data/app": index})
    await node.request("update", "secret/data/app", data={"a": "2"})
    assert (await task)["changed"]["secret/data/app"] > index


async def test_lost_permission_terminates_the_watch(node):
    token = await node.token("reader")
    index = await get_index(node, "secret/data/app")
    denied = {"changed": {}, "refused": {"secret/data/app": "permission denied"}}
    task = await start_watch(node, token, **{"secret/data/app": index})
    await node.policy("reader", 'path "secret/data/app" { capabilities = ["list"] }')
    assert await task == denied
    await node.policy("reader", READER)
    task = await start_watch(node, token, **{"secret/data/app": index})
    await node.request("update", "auth/token/revoke", token=token)
    assert await task == denied


async def test_denial_does_not_reveal_whether_a_path_exists(node):
    token = await node.token("reader")
    paths = ("secret/metadata/app", "secret/metadata/none", "none/app", "sys/policies/acl/reader", "", "x" * 70000)
    assert (await watch(node, token, **dict.fromkeys(paths)))["refused"] == dict.fromkeys(paths, "permission denied")
    others = ("secret/data/", "secret/config", "none/app", "sys/watch", "", "/", "secret/data//a")
    assert (await watch(node, **dict.fromkeys(others)))["refused"] == dict.fromkeys(others, "cannot be watched")


async def test_watch_without_a_change_returns_an_empty_result_at_its_timeout(node):
    assert await watch(node, wait="0s", **{"secret/data/none": 0}) == {"changed": {}, "refused": {}}


async def test_invalid_watches_are_rejected(node):
    for data in (
        {},
        {"paths": {"a": "b"}},
        {"paths": {"a": 0}, "wait": "11m"},
        {"paths": {"a": 0}, "leases": {"a": 0}},
    ):
        assert isinstance(await node.expect_error("update", "sys/watch", **data), BadRequest)
    limited = await node.token("reader", num_uses=5)
    assert isinstance(await node.expect_error("update", "sys/watch", limited, paths={"a": 0}), BadRequest)
    assert isinstance(await node.expect_error("update", "sys/watch", "hvs.none", paths={"a": 0}), PermissionDenied)


async def test_watches_per_token_are_limited_and_each_slot_is_released(node):
    tasks = [await start_watch(node, **{"secret/data/none": 0}) for _ in range(WATCHES_PER_TOKEN_MAX)]
    with pytest.raises(TooManyRequests):
        await watch(node, **{"secret/data/none": 0})
    node.core.components.watchers.unregister(tasks[0])  # as the listener does for a client that hangs up
    assert await tasks[0] == {"changed": {}, "refused": {}}
    tasks[0] = await start_watch(node, **{"secret/data/none": 0})
    await node.core.seal_manager.seal()
    for task in tasks:
        assert "retry on another node" in (await task)["ended"]
    assert not len(node.core.components.watchers)


async def test_restore_or_quorum_loss_terminates_only_watches_that_started_before_it():
    node_state = NodeState(store_generation=1, is_read_unavailable=False)
    watchers = WatchRegistry()
    registry_task = asyncio.create_task(watchers.run(lambda: node_state))
    await asyncio.sleep(0)

    async def register():
        new_watch = Watch(watchers, "token", 30, lambda _pacer: asyncio.sleep(0), msgspec.json.encode)
        task = asyncio.create_task(anext(aiter(new_watch)))
        await task
        return new_watch

    before = await register()
    node_state = NodeState(store_generation=2, is_read_unavailable=False)
    after = await register()
    watchers.notify_write(1)
    assert "snapshot" in (await before.result)["ended"]
    assert not after.result.done()
    node_state = NodeState(store_generation=2, is_read_unavailable=True)
    watchers.notify_write(2)
    assert "quorum" in (await after.result)["ended"]
    registry_task.cancel()


@pytest.mark.parametrize("rule", ["sys/watch", "sys/*"])
async def test_explicit_deny_on_sys_watch_rejects_the_watch(node, rule):
    await node.policy("no-watch", f'path "{rule}" {{ capabilities = ["deny"] }}')
    assert (await watch(node, await node.token("reader"), secret__data__app=None))["changed"]
    with pytest.raises(PermissionDenied):
        await watch(node, await node.token("reader", "no-watch"), secret__data__app=None)


async def test_a_waiting_watch_does_not_retain_its_request(node):
    class Padding(list):
        pass

    padding = Padding()
    reference = weakref.ref(padding)
    response = await node.request("update", "sys/watch", paths={"secret/data/none": 0}, padding=padding)
    del padding
    assert reference() is None
    response.stream.pieces.close()


async def test_a_large_body_and_a_long_path_are_rejected(node):
    body = msgspec.json.encode({"paths": {"secret/data/app": 0}, "padding": "a" * BODY_BYTES_MAX})
    request = Request(Operation.UPDATE, "sys/watch", token="root", body=body, unread=defer_forwarded_body(body))
    with pytest.raises(RequestTooLarge, match=f"limit of {BODY_BYTES_MAX} bytes"):
        await node.core.dispatcher.handle(request)
    path = "secret/data/" + "a" * 1024
    assert (await watch(node, **{path: 0}))["refused"] == {path: "cannot be watched"}


async def test_path_character_limit_applies_to_the_total_of_all_watches(node, monkeypatch):
    monkeypatch.setattr(registry, "PATH_CHARACTERS_MAX", len("secret/data/none"))
    task = await start_watch(node, secret__data__none=0)
    with pytest.raises(TooManyRequests, match="size limit"):
        await watch(node, secret__data__more=0)
    await node.request("update", "secret/data/none", data={"a": "1"})
    await task
    task = await start_watch(node, secret__data__more=0)
    await node.request("update", "secret/data/more", data={"a": "1"})
    assert (await task)["changed"]
