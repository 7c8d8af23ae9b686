"""The delivery of events to a receiver that works, fails or hangs."""

import json

import pytest
from structlog.testing import capture_logs
from support.fakes.scripted_http import DISCONNECT, hang, respond
from support.harness.polling import wait_until
from support.servers.webhook_receiver import CREDENTIAL, is_signed_with

from strongroom_client.common.backoff import Backoff
from strongroom_node.events import log as event_log
from strongroom_node.sdk.errors import ClusterOnHold
from strongroom_node.sdk.web import WebClient
from strongroom_node.webhooks import collector, sender, store
from strongroom_storage.errors import NotActive

LOST = "webhook/events-lost"


def get_state(hook):
    webhooks = hook.node.core.webhooks.store
    return store.WEBHOOK_STATES.get(webhooks.view, webhooks.list_ids()["chat"])


async def test_webhook_delivers_new_matching_events_in_order_with_a_signature_and_no_secret_values(hook):
    await hook.node.core.components.node.event_log.start_recording()
    await hook.write_secrets("earlier")
    secret = await hook.create(filter='data_path != "secret/data/filtered"')
    await hook.write_secrets("a", "filtered")
    await hook.node.request("delete", "secret/data/a")
    await hook.write_secrets("b")
    status = await hook.wait_for_status(delivered=2)
    assert hook.receiver.list_subjects() == ["a", "b"]
    assert (status["state"], status["queued"], status["last_success_time"]) == ("ok", 0, "2023-11-14T22:13:20Z")
    for request in hook.receiver.requests:
        assert is_signed_with(request, secret)
        assert request.get_header("webhook-id") == request.json["data"]["id"]
        assert (request.json["type"], request.json["timestamp"]) == ("kv-v2/data-write", "2023-11-14T22:13:20Z")
        assert b"secret-value" not in request.body


async def test_events_of_a_namespace_are_sent_only_if_it_is_selected(hook):
    await hook.create(namespaces="team/", format="text")
    for namespace in ("team", "teams"):
        await hook.node.request("update", f"sys/namespaces/{namespace}")
        await hook.node.request("update", f"{namespace}/sys/mounts/kv", type="kv-v2")
        await hook.node.request("update", f"{namespace}/kv/data/a", data={"k": "v"})
    await hook.write_secrets("b")
    await hook.wait_for_status(delivered=2)
    first, second = (request.json for request in hook.receiver.requests)
    assert list(first) == ["text"]
    assert "`namespace: team/`\n`path: kv/data/a`" in first["text"]
    assert "`path: secret/data/b`" in second["text"]


async def test_failed_event_is_retried_with_the_same_id_before_later_ones(hook):
    redirect = respond(307, Location=f"{hook.receiver.address}/v1/elsewhere")
    hook.receiver.respond_with(respond(500), DISCONNECT, redirect, respond(404), b"garbage\r\n\r\n", respond(200))
    await hook.create()
    await hook.write_secrets("a", "b")
    await hook.wait_for_status(delivered=2, dropped=0, consecutive_failures=0)
    assert hook.receiver.list_subjects() == ["a"] * 6 + ["b"]
    assert len({request.get_header("webhook-id") for request in hook.receiver.requests}) == 2
    assert hook.receiver.sent_to("elsewhere") == []


async def test_event_that_is_too_large_for_the_receiver_is_dropped_and_counted(hook):
    hook.receiver.respond_with(*[respond(503)] * 2, *[respond(413)] * 3, respond(200))
    await hook.create()
    await hook.write_secrets("a", "b")
    await hook.wait_for_status(delivered=1, dropped=1)
    assert hook.receiver.list_subjects() == ["a"] * 5 + ["b"]


@pytest.mark.parametrize("is_requested", [False, True], ids=["backoff", "retry-after"])
async def test_settings_change_cancels_the_retry_delay_but_a_new_event_does_not(hook, monkeypatch, is_requested):
    monkeypatch.setattr(sender, "BACKOFF", Backoff(0 if is_requested else 3600, 3600))
    hook.receiver.respond_with(respond(429, Retry_After="3600") if is_requested else respond(503), respond(200))
    await hook.create()
    await hook.write_secrets("a")
    await hook.wait_for_status(state="failing")
    await hook.write_secrets("b")
    await hook.wait_for_status(queued=2)
    await hook.node.request("update", hook.path, format="standard")  # no change
    await hook.write_secrets("c")
    await hook.wait_for_status(queued=3)
    assert hook.receiver.list_subjects() == ["a"]
    await hook.node.request("update", hook.path, url=hook.receiver.url + "?fixed")
    await hook.wait_for_status(delivered=3)


@pytest.mark.parametrize(("header", "seconds"), [("9" * 400, 0.01), ("-1", 0), ("Sun, 06 Nov 1994 08:49:37 GMT", 0)])
async def test_retry_after_header_of_the_receiver_is_bounded(hook, header, seconds):
    hook.receiver.respond_with(respond(429, Retry_After=header))
    await hook.create()
    core, notice = hook.node.core, store.create_synthetic_event("t", "m", 0)
    webhook = core.webhooks.store.get_webhook("chat")
    attempt = await sender.post_event(core.components.node, WebClient(is_pooled=False), webhook, notice)
    assert attempt.retry_after_seconds == seconds


async def test_hanging_receiver_does_not_block_writes_other_webhooks_or_webhook_deletion(hook):
    hook.receiver.respond_with(hang)
    hook.receiver.script("other", respond(200))
    await hook.create()
    await hook.node.request("update", hook.path + "2", url=f"{hook.receiver.address}/v1/other", event_types="*")
    await hook.write_secrets("a", "b", "c")
    await wait_until(lambda: len(hook.receiver.sent_to("other")) == 3)
    await hook.wait_for_status(queued=3, consecutive_failures=0)
    for path in (hook.path, hook.path + "2"):
        await hook.node.request("delete", path)
    assert hook.node.core.webhooks.store.view.walk() == []


async def test_full_queue_drops_new_events_and_notifies_the_receiver_once(hook, monkeypatch):
    monkeypatch.setattr(store, "QUEUE_EVENTS_MAX", 3)
    await hook.receiver.close()
    await hook.create()
    await hook.write_secrets(*"abcdef")
    await hook.wait_for_status(queued=4, dropped=3, last_error="cannot connect: connection refused")
    await hook.receiver.open()
    await hook.wait_for_status(queued=0)
    await hook.write_secrets("g")
    await hook.wait_for_status(delivered=5)
    assert hook.receiver.list_subjects() == ["a", "b", "c", LOST, "g"]


async def test_queued_event_is_delivered_even_after_the_event_log_has_dropped_it(hook, monkeypatch):
    monkeypatch.setattr(event_log, "RING_SLOTS", 8)
    monkeypatch.setattr(collector, "SKIPPED_EVENTS_MAX", 1)
    await hook.receiver.close()
    await hook.create(filter='data_path == "secret/data/wanted"')
    for name in ("wanted", *"abcdefghijkl"):
        await hook.write_secrets(name)
        await wait_until(lambda: get_state(hook).position == hook.node.core.components.node.event_log.get_position())
    await hook.receiver.open()
    await hook.wait_for_status(delivered=1, gaps=0)
    assert hook.receiver.list_subjects() == ["wanted"]


async def test_event_log_position_advances_past_events_that_the_webhook_does_not_select(hook, monkeypatch):
    monkeypatch.setattr(collector, "POSITION_STORE_DELAY_SECONDS", 0.01)
    await hook.create(event_types="other")
    await hook.write_secrets("a")
    await wait_until(lambda: get_state(hook).position == hook.node.core.components.node.event_log.get_position())


async def test_next_active_node_delivers_queued_events_and_events_that_were_not_queued_yet(hook):
    hook.receiver.respond_with(respond(200), hang, respond(200))
    await hook.create()
    await hook.write_secrets("delivered", "in-flight", "queued")
    await hook.wait_for_status(delivered=1, queued=2)
    await wait_until(lambda: len(hook.receiver.requests) == 2)
    await hook.node.core.active_duties.stop()
    await hook.write_secrets("uncollected")
    await hook.node.core.active_duties.start()
    await hook.wait_for_status(delivered=4, gaps=0)
    assert hook.receiver.list_subjects() == ["delivered", "in-flight", "in-flight", "queued", "uncollected"]


async def test_late_dequeue_by_the_previous_active_node_does_not_drop_the_next_event(hook):
    webhooks = hook.node.core.webhooks.store

    async def dequeue_and_accept(_request):
        await hook.wait_for_status(queued=2)
        webhook_id, state = webhooks.list_ids()["chat"], get_state(hook)
        with webhooks.view.transaction() as tx:
            store.WEBHOOK_STATES.put(tx, webhook_id, state, store.dequeue(tx, webhook_id, state))
        await tx.commit()
        return respond(200)

    hook.receiver.respond_with(dequeue_and_accept, respond(200))
    await hook.create()
    await hook.write_secrets("a", "b")
    await hook.wait_for_status(delivered=1, queued=0)
    assert hook.receiver.list_subjects() == ["a", "b"]


async def test_gap_in_the_event_log_is_reported_and_event_recording_resumes(hook):
    await hook.create()
    await hook.node.core.active_duties.stop()
    await hook.node.core.components.node.event_log.stop_recording()
    await hook.write_secrets("unrecorded")
    await hook.node.core.active_duties.start()
    await hook.wait_for_status(gaps=1)
    await hook.write_secrets("a")
    await hook.wait_for_status(delivered=2)
    assert hook.receiver.list_subjects() == [LOST, "a"]


async def test_no_event_is_sent_during_the_takeover_hold(hook):
    await hook.node.core.components.node.takeover_hold.start({}, hook.node.time)
    await hook.create()
    await hook.write_secrets("a")
    await hook.wait_for_status(state="held", queued=1)
    assert isinstance(await hook.node.expect_error("update", f"{hook.path}/test"), ClusterOnHold)
    assert hook.receiver.accepted == 0
    await hook.node.request("update", "sys/takeover/activate")
    await hook.wait_for_status(delivered=1)


@pytest.mark.guarantee(label="G47")
async def test_url_and_secret_appear_in_no_response_log_or_metric(hook):
    hook.receiver.respond_with(lambda request: respond(404, request.target.encode()))
    with capture_logs() as logs:
        secret = await hook.create()
        await hook.write_secrets("a")
        status = await hook.wait_for_status(state="failing")
        await wait_until(lambda: any(entry["event"] == "webhook delivery failed; retrying" for entry in logs))
        tested = (await hook.node.request("update", f"{hook.path}/test")).data
        rejected = await hook.node.expect_error("update", hook.path, url=f"{hook.receiver.url} ")
        settings = (await hook.node.request("read", hook.path)).data
    metrics = (await hook.node.request("read", "sys/metrics", format="prometheus")).raw.body.decode()
    assert 'vault_webhooks_queued{webhook="chat"} 1' in metrics
    assert 'vault_webhooks_attempts{outcome="failure",webhook="chat"}' in metrics
    assert tested == {"delivered": False, "status_code": 404, "error": "the receiver responded with status 404"}
    stored = hook.node.core.webhooks.store.get_webhook("chat").settings
    text = json.dumps([logs, status, str(rejected), settings, metrics, repr(stored)], default=repr)
    assert [word for word in (CREDENTIAL, hook.receiver.address, secret) if word in text] == []


async def test_approvers_get_a_chat_message_for_a_control_group_request(hook):
    await hook.create(event_types="control-group/*", format="text")
    factor = 'factor "security" { identity { group_names = ["security"]\n approvals = 1 } }'
    await hook.node.policy("gated", f'path "secret/*" {{ capabilities = ["read"]\n control_group = {{ {factor} }} }}')
    await hook.node.request("update", "auth/token/roles/people", allowed_entity_aliases="*")
    login = await hook.node.request("update", "auth/token/create/people", entity_alias="ann", policies="gated")
    pending = (await hook.node.request("read", "secret/data/db", login.auth.client_token)).wrap_info
    await hook.wait_for_status(delivered=1)
    text = hook.receiver.requests[0].json["text"]
    assert {f"`accessor: {pending.accessor}`", "`request_path: secret/data/db`"} <= set(text.splitlines())
    assert pending.token not in text


async def test_deposed_leader_sends_nothing(hook, monkeypatch):
    async def reject():
        raise NotActive("another node was elected")

    await hook.create()
    node, webhook = hook.node.core.components.node, hook.node.core.webhooks.store.get_webhook("chat")
    monkeypatch.setattr(node, "require_active", reject)
    with pytest.raises(NotActive):
        await sender.post_event(node, WebClient(is_pooled=False), webhook, store.create_synthetic_event("t", "m", 0))
    assert hook.receiver.accepted == 0


@pytest.mark.parametrize(
    "response",
    [respond(200, bytes(2 << 20)), respond(202, b"ok")[:-1], respond(200, b"ok", Connection="close")[:-1]],
    ids=["large", "endless", "truncated"],
)
async def test_successful_status_is_a_delivery_whatever_the_body(hook, response):
    hook.receiver.respond_with(response, respond(200))
    await hook.create()
    await hook.write_secrets("a", "b")
    await hook.wait_for_status(delivered=2)
    assert hook.receiver.list_subjects() == ["a", "b"]


async def test_failed_test_shows_in_the_status_until_the_receiver_accepts_a_message_or_is_replaced(hook):
    await hook.create()
    repairs = (
        lambda: hook.node.request("update", f"{hook.path}/test"),
        lambda: hook.write_secrets("a"),
        lambda: hook.node.request("update", hook.path, url=f"{hook.receiver.url}/other"),
    )
    for repair in repairs:
        await hook.receiver.close()
        error = (await hook.node.request("update", f"{hook.path}/test")).data["error"]
        await hook.node.request("update", hook.path, format="text")
        await hook.wait_for_status(state="failing", last_error=error, consecutive_failures=0)
        await hook.receiver.open()
        await repair()
        await hook.wait_for_status(state="ok")


async def test_event_type_that_cannot_match_shows_in_the_status(hook):
    await hook.create(event_types="kv-v2/data-write,kv/*")
    await hook.wait_for_status(state="misconfigured", unmatched_event_types=["kv/*"])


async def test_filter_for_a_folder_gets_its_deletions_destroys_and_moves(hook):
    await hook.write_secrets("shop/a", "shop/b", "shopping/a")
    await hook.create(event_types="kv-v2/*", filter='data_path matches "^secret/(data|metadata)/shop/"')
    for name in ("shopping/a", "shop/a"):
        await hook.node.request("delete", f"secret/data/{name}")
        for action in ("delete", "destroy"):
            await hook.node.request("update", f"secret/{action}/{name}", versions=[1])
    await hook.node.request("update", "sys/move", **{"from": "secret/shop/b", "to": "secret/other"})
    await hook.wait_for_status(delivered=5)
    assert hook.receiver.list_subjects() == ["a", "a", "a", "b", "b"]
