"""What a subscriber receives, and how its subscription ends."""

import json

import pytest
from aiohttp import WSServerHandshakeError
from structlog.testing import capture_logs
from support.harness.clients.subscriber import format_policy
from support.harness.edge import message
from support.harness.namespaces import create_namespaces, create_token
from support.harness.polling import wait_until

from strongroom_node.events import feed, subscription
from strongroom_node.events import log as log_module
from strongroom_node.events.event import generate_event_id
from strongroom_node.ha.index_header import parse_required_index
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.parsing.protobuf import decode_message
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.events.access import TokenEventAccess
from strongroom_node.watch import registry
from strongroom_node.watch.protocol import NodeState

KV_V2 = {"type": "kv", "options": {"version": "2"}}


@pytest.fixture(autouse=True)
def short_ticks(monkeypatch):
    """Autouse fixtures run first, so the node starts with this interval."""
    monkeypatch.setattr(feed, "TICK_SECONDS", 0.02)


async def get_rejection_status(node, *arguments, **query):
    with pytest.raises(WSServerHandshakeError) as rejection:
        async with node.subscribe(*arguments, **query):
            pass
    return rejection.value.status


async def test_write_is_delivered_as_a_cloud_event_with_its_index_and_no_value(node):
    async with node.subscribe("root", "kv*") as subscriber:
        await node.put("app")
        event = await subscriber.receive()
    cluster_id, mount = node.core.components.settings.cluster_id(), node.core.components.mounts.get("secret/")
    index_header = {"X-Vault-Index": event["data"]["event"]["metadata"].pop("vault_index")}
    write_index = node.core.store.barrier.root_view.get_modify_index(mount.storage_prefix + "metadata/app")
    assert parse_required_index(index_header, lambda: cluster_id).index == write_index
    metadata = {"modified": "true", "operation": "data-write", "current_version": "1", "oldest_version": "0"}
    plugin = {"mount_class": "secret", "mount_accessor": mount.accessor, "mount_path": "secret/", "plugin": "kv"}
    assert event == {
        "id": event["id"],
        "source": f"vault://{cluster_id}",
        "specversion": "1.0",
        "type": "*",
        "data": {
            "event": {
                "id": event["id"],
                "metadata": {**metadata, "path": "secret/data/app", "data_path": "secret/data/app"},
            },
            "event_type": "kv-v2/data-write",
            "plugin_info": {**plugin, "version": "2"},
        },
        "datacontentype": "application/cloudevents",
        "time": "2023-11-14T22:13:20Z",
    }


async def test_default_format_is_protobuf(node):
    async with node.subscribe("root", json="false") as subscriber:
        await node.put("app")
        fields = decode_message(await subscriber.receive())
    assert (fields[3], decode_message(fields[4][0])[3]) == ([b"kv-v2/data-write"], [b"secret/"])
    assert decode_message(fields[1][0])[1] == [node.log.get_position().encode()]


async def test_subscriber_receives_only_events_that_match_its_event_type_and_filter(node):
    async with node.subscribe("root", "kv-v2/data-*", filter="data_path != secret/data/noise") as subscriber:
        await node.put("noise")
        await node.request("update", "secret/metadata/app", max_versions=2)
        await node.put("app")
        assert await subscriber.receive_path() == "secret/data/app"


@pytest.mark.parametrize(
    "rule",
    [
        format_policy("secret/data/hidden", capabilities=["list", "read"]),
        format_policy("secret/data/hidden", capabilities=["read", "subscribe"]),
        format_policy("secret/data/hidden", types=[]),
        format_policy("secret/data/hidden", types=["kv-v2/data-delete", "kv-v2/data-writ"]),
        format_policy("secret/data/hidden/*"),
        format_policy("secret/*") + 'path "secret/data/hidden" { capabilities = ["deny"] }',
        format_policy("secret/*")
        + 'path "secret/data/hidden" { capabilities = ["list"]\n mfa_methods = ["totp"] }'
        + format_policy("secret/data/hidden"),
    ],
    ids=["no subscribe", "no list", "no types", "other types", "other path", "deny", "mfa"],
)
async def test_event_is_delivered_only_if_a_policy_grants_list_subscribe_and_the_event_type(node, rule):
    token = await create_token(node, "", rule + format_policy("secret/data/visible", types=["kv-v2/*"]))
    async with node.subscribe(token) as subscriber:
        await node.put("hidden")
        await node.put("visible")
        assert await subscriber.receive_path() == "secret/data/visible"


async def test_event_without_a_path_reaches_only_root_tokens(node):
    token = await create_token(node, "", format_policy("*"))
    async with node.subscribe("root") as root, node.subscribe(token) as other:
        await node.events.send("internal", {})
        await node.put("app")
        assert (await root.receive())["data"]["event_type"] == "internal"
        assert await other.receive_path() == "secret/data/app"


async def test_changed_policy_applies_to_the_next_event_even_if_it_compiles_slowly(node):
    token = await create_token(node, "", format_policy("secret/data/old"))
    async with node.subscribe(token) as subscriber:
        filler = "".join(f'path "filler/{number}" {{ capabilities = ["read"] }}\n' for number in range(500))
        await node.policy("admin", format_policy("secret/data/new") + filler)
        await node.put("old")
        await node.put("new")
        assert await subscriber.receive_path() == "secret/data/new"


async def test_subscription_without_the_read_capability_is_denied_and_starts_no_recording(node):
    assert await get_rejection_status(node, await node.token("default")) == 403
    assert not node.log.is_recording


async def test_first_subscription_in_a_child_namespace_starts_event_recording(node):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/secret", **KV_V2)
    async with node.subscribe(await create_token(node, "a/", format_policy()), prefix="a/") as subscriber:
        await node.put("app", "a/")
        assert await subscriber.receive_path() == "a/secret/data/app"


async def test_subscriptions_are_rejected_and_logged_once_after_an_operator_stops_recording(node, monkeypatch):
    monkeypatch.setattr(feed, "_WARNING_INTERVAL_TICKS", 1 << 30)
    await create_namespaces(node, "a")
    token = await create_token(node, "a/", format_policy())
    await node.request("delete", "sys/events/recording")
    with capture_logs() as logs:
        assert await get_rejection_status(node, token, prefix="a/") == 400
        assert await get_rejection_status(node, await create_token(node, "", format_policy())) == 400
    assert ["sys/events/recording" in line["remedy"] for line in logs if "remedy" in line] == [True]
    assert not node.log.is_recording
    await node.request("update", "sys/events/recording")
    async with node.subscribe(token, prefix="a/") as subscriber:
        assert subscriber.position == node.log.get_position()


async def test_deny_rule_hides_events_whose_policy_path_differs_only_in_case(node):
    rules = format_policy("sys/policies/*") + 'path "sys/policies/acl/hidden" { capabilities = ["deny"] }'
    async with node.subscribe(await create_token(node, "", rules)) as subscriber:
        for name in ("HIDDEN", "visible"):
            await node.events.send("policy", {"path": f"sys/policies/acl/{name}"})
        assert await subscriber.receive_path() == "sys/policies/acl/visible"


@pytest.mark.parametrize("denied", ["secret/data/board/*", "secret/metadata/board/*", "secret/metadata/board/"])
async def test_deny_on_a_secret_hides_the_events_of_all_its_operations(node, denied):
    token = await create_token(node, "", format_policy("*") + f'path "{denied}" {{ capabilities = ["deny"] }}')
    async with node.subscribe(token) as subscriber:
        await node.put("board/x")
        for operation in ("delete", "undelete", "destroy"):
            await node.request("update", f"secret/{operation}/board/x", versions=[1])
        await node.request("delete", "secret/metadata/board/x")
        await node.put("boardroom/x")
        assert await subscriber.receive_path() == "secret/data/boardroom/x"


async def test_deny_on_the_data_path_of_an_event_hides_it(node):
    rules = format_policy("*") + 'path "db/static-creds/board" { capabilities = ["deny"] }'
    async with node.subscribe(await create_token(node, "", rules)) as subscriber:
        for name in ("board", "shop"):
            await node.events.send("rotate", {"path": f"db/rotate-role/{name}", "data_path": f"db/static-creds/{name}"})
        assert await subscriber.receive_path() == "db/rotate-role/shop"


async def test_locked_descendant_namespace_sends_no_events(node):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/secret", **KV_V2)
    await node.log.start_recording()
    position = node.log.get_position()
    for prefix in ("a/", ""):
        await node.put("app", prefix)
    await node.request("update", "sys/namespaces/api-lock/lock/a")
    async with node.subscribe("root", namespaces="*", after=position) as subscriber:
        assert await subscriber.receive_path() == "secret/data/app"


@pytest.mark.parametrize("cause", ["revoked", "expired", "entity disabled", "offboarded", "policy"])
async def test_subscription_closes_when_its_token_loses_access(node, monkeypatch, cause):
    await node.request("update", "auth/token/roles/app", allowed_entity_aliases="app", allowed_policies="admin")
    await node.policy("admin", format_policy())
    auth = (await node.request("update", "auth/token/create/app", entity_alias="app", ttl="1h")).auth
    token = auth.client_token
    if cause == "policy":  # without ticks, only the check before a delivery can notice it
        monkeypatch.setattr(feed, "TICK_SECONDS", 3600)
        event_feed = node.core.components.event_feed
        tick_count = event_feed.tick_count
        await wait_until(lambda: event_feed.tick_count > tick_count)
    async with node.subscribe(token) as subscriber:
        if cause == "revoked":
            await node.request("update", "auth/token/revoke", token=token)
        elif cause == "expired":
            node.time += 3601
        elif cause == "offboarded":
            await node.request("update", f"sys/offboard/{auth.entity_id}")
        elif cause == "entity disabled":
            await node.request("update", f"identity/entity/id/{auth.entity_id}", disabled=True)
        else:
            await node.policy("admin", format_policy().partition("\n")[2])
            await node.put("app")
        assert await subscriber.expect_close() == 4403
    await wait_until(lambda: not node.edge.listener.connections)


async def test_subscriber_is_denied_outside_the_bound_cidrs_of_its_token(node):
    await node.policy("admin", format_policy())
    await node.request("update", "auth/token/roles/app", allowed_policies="admin", token_bound_cidrs="192.0.2.1")
    token = (await node.request("update", "auth/token/create/app")).auth.client_token

    def authorize(address):
        request = Request(Operation.READ, "sys/events/subscribe/*", token=token, remote_address=address)
        return TokenEventAccess(node.core.components.descendants, request).authorize()

    assert callable(authorize("192.0.2.1"))
    with pytest.raises(PermissionDenied):
        authorize("192.0.2.2")


async def test_subscriber_resumes_after_an_event_or_a_ping(node, monkeypatch):
    monkeypatch.setattr(subscription, "PING_INTERVAL_TICKS", 0)
    async with node.subscribe("root", filter="data_path contains app") as subscriber:
        for name in ("noise", "app1"):
            await node.put(name)
            await wait_until(node.is_subscriber_idle)
        ping = await subscriber.websocket.receive()
        first = await subscriber.receive()
    await node.put("app2")
    async with node.subscribe("root", after=first["id"]) as subscriber:
        assert await subscriber.receive_path() == "secret/data/app2"
    async with node.subscribe("root", "*", after=ping.data.decode(), filter="data_path contains app") as subscriber:
        assert await subscriber.receive() == first


@pytest.mark.parametrize(
    "query",
    [{"after": "7"}, {"after": generate_event_id(0)}, {"filter": "path =="}, {"json": "?"}, {"namespaces": "a" * 1025}],
)
async def test_invalid_parameter_is_rejected_before_the_websocket_upgrade(node, query):
    await node.log.start_recording()
    assert await get_rejection_status(node, "root", **query) == 400


async def test_subscription_closes_with_4410_if_it_lags_behind_the_retention_window(node, monkeypatch):
    monkeypatch.setattr(log_module, "RING_SLOTS", 4)
    async with node.subscribe("root") as subscriber:
        with node.log.view.transaction() as tx:
            for _ in range(4):
                node.events.emit(tx, "flood", {})
        assert await subscriber.expect_close() == 4410


async def test_disabling_event_recording_closes_subscriptions(node):
    async with node.subscribe("root") as subscriber:
        assert (await node.request("read", "sys/events/recording")).data["position"] == subscriber.position
        await node.request("delete", "sys/events/recording")
        assert await subscriber.expect_close() == 4410
    assert (await node.request("read", "sys/events/recording")).data["enabled"] is False


@pytest.mark.parametrize("cause", ["sealed", "restored", "no quorum"])
async def test_subscription_closes_with_1013_after_a_seal_a_restore_or_a_loss_of_quorum(node, monkeypatch, cause):
    async with node.subscribe("root") as subscriber:
        if cause == "sealed":
            await node.core.seal_manager.seal()
        elif cause == "restored":
            node.core.on_state_replaced()
        else:
            monkeypatch.setattr(
                "strongroom_node.runtime.core.NodeState", lambda store_generation, _: NodeState(store_generation, True)
            )
        assert await subscriber.expect_close() == 1013


async def test_namespaces_parameter_selects_descendants_and_never_other_tenants(node):
    await create_namespaces(node, "a", "a/c", "a/d", "ab")
    for prefix in ("a/", "a/c/", "a/d/", "ab/"):
        await node.request("update", f"{prefix}sys/mounts/secret", **KV_V2)
    token = await create_token(node, "a/", format_policy("secret/*") + format_policy("c/secret/*"))
    await node.log.start_recording()
    async with (
        node.subscribe(token, prefix="a/") as own,
        node.subscribe(token, prefix="a/", namespaces="*,../ab") as tree,
        node.subscribe("root", prefix="a/", namespaces="*") as root,
    ):
        for prefix in ("", "ab/", "a/d/", "a/c/", "a/"):
            await node.put("x", prefix)
        assert await own.receive_path() == "a/secret/data/x"
        assert [await tree.receive_path() for _ in range(2)] == ["a/c/secret/data/x", "a/secret/data/x"]
        assert await root.receive_path() == "a/d/secret/data/x"
        await node.request("update", "sys/namespaces/api-lock/lock/a")
        assert await own.expect_close() == 1013


async def test_subscriptions_share_the_limits_of_watches_and_release_their_slots(node, monkeypatch):
    monkeypatch.setattr(registry, "WATCHES_MAX", 4)
    monkeypatch.setattr(registry, "SUBSCRIPTIONS_PER_TOKEN_MAX", 2)
    await create_namespaces(node, "a")
    token = await create_token(node, "", format_policy())
    async with node.subscribe("root", prefix="a/"):
        assert await get_rejection_status(node, "root", prefix="a/") == 429
        async with node.subscribe(token), node.subscribe(token):
            assert await get_rejection_status(node, token) == 429
            async with node.subscribe("root"):
                assert await get_rejection_status(node, await create_token(node, "", format_policy())) == 429
                body = json.dumps({"paths": {"secret/data/a": 0}}).encode()
                watch = message("PUT", "/v1/sys/watch", "X-Vault-Token: root", body=body)
                assert (await (await node.edge.connect()).request(watch)).status == 429
    await wait_until(lambda: not node.core.components.watchers._subscriptions_by_token)
