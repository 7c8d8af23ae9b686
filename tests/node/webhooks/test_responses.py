"""How the sender judges a receiver's response."""

import pytest
from support.fakes.scripted_http import respond
from support.harness.polling import wait_until
from support.harness.problems import read_summaries

from strongroom_client.common.backoff import Backoff
from strongroom_node.sdk.web import WebClient
from strongroom_node.webhooks import sender


async def queue_events(hook, *names):
    """Queue events while the receiver is down, so that all of them are waiting at its first response."""
    await hook.receiver.close()
    await hook.create()
    await hook.write_secrets(*names)
    await hook.wait_for_status(queued=len(names))
    await hook.receiver.open()


async def wait_for_requests(hook, count):
    total = len(hook.receiver.requests) + count
    await wait_until(lambda: len(hook.receiver.requests) >= total)


@pytest.mark.parametrize("status", [400, 422])
async def test_no_event_is_dropped_while_the_receiver_rejects_everything(hook, status):
    hook.receiver.respond_with(respond(status))
    await queue_events(hook, "a", "b", "c")
    await wait_for_requests(hook, 20)
    await hook.wait_for_status(state="failing", queued=3, dropped=0)
    hook.receiver.respond_with(respond(200))
    await hook.wait_for_status(state="ok", delivered=3, dropped=0)


async def test_event_is_not_dropped_if_the_receiver_is_repaired_just_before_the_next_one(hook):
    hook.receiver.respond_with(*[respond(400)] * 3, respond(200))
    await queue_events(hook, "a", "b", "c")
    await hook.wait_for_status(delivered=3, dropped=0, queued=0)
    assert hook.receiver.list_subjects() == ["a", "a", "a", "b", "a", "c"]


@pytest.mark.parametrize(
    ("names", "requests"),
    [
        (["bad", "a", "b"], ["bad"] * 3 + ["a", "bad", "b"]),
        (["bad1", "bad2", "a"], ["bad1"] * 3 + ["bad2", "webhook/test", "bad1"] + ["bad2"] * 3 + ["a", "bad2"]),
    ],
)
async def test_rejected_event_is_dropped_once_the_receiver_accepts_another(hook, names, requests):
    hook.receiver.respond_with(lambda request: respond(400 if b"data/bad" in request.body else 200))
    await queue_events(hook, *names)
    dropped = sum(name.startswith("bad") for name in names)
    await hook.wait_for_status(state="ok", queued=0, dropped=dropped, delivered=len(names) - dropped)
    assert hook.receiver.list_subjects() == requests


async def test_outage_during_the_next_event_proves_nothing_about_the_rejected_one(hook):
    hook.receiver.respond_with(lambda request: respond(400 if b"data/bad" in request.body else 503))
    await queue_events(hook, "bad", "a")
    await wait_for_requests(hook, 10)
    await hook.wait_for_status(queued=2, dropped=0, delivered=0)
    assert set(hook.receiver.list_subjects()) == {"bad", "a"}


async def test_event_is_dropped_after_hours_of_rejections_and_the_next_one_starts_over(hook):
    hook.receiver.respond_with(respond(400))
    await queue_events(hook, "a", "b")
    await wait_for_requests(hook, 5)
    hook.node.time += sender.REJECTED_SECONDS_MAX - 1
    await wait_for_requests(hook, 7)
    await hook.wait_for_status(dropped=0)
    hook.node.time += 1
    await hook.wait_for_status(dropped=1)
    await wait_for_requests(hook, 5)
    await hook.wait_for_status(dropped=1, queued=1)


async def test_410_stops_deliveries_until_the_webhook_is_written(hook, monkeypatch):
    monkeypatch.setattr(sender, "BACKOFF", Backoff(0, 0))
    hook.receiver.respond_with(respond(410), respond(200))
    await hook.create()
    await hook.write_secrets("a")
    await hook.wait_for_status(state="disabled", last_error="the receiver responded with status 410")
    await hook.node.core.active_duties.stop()
    await hook.node.core.active_duties.start()
    await hook.write_secrets("b")
    await hook.wait_for_status(state="disabled", queued=2)
    metrics = (await hook.node.request("read", "sys/metrics", format="prometheus")).raw.body.decode()
    assert 'vault_webhooks_disabled{webhook="chat"} 1' in metrics
    assert hook.receiver.list_subjects() == ["a"]
    assert await read_summaries(hook.node.core, "webhook_failing") == [
        'The receiver of the webhook "chat" accepts no events: the receiver responded with status 410'
    ]
    await hook.node.request("update", hook.path)
    await hook.wait_for_status(state="ok", delivered=2)
    assert await read_summaries(hook.node.core, "webhook_failing", "webhook_lost_events") == []


async def test_410_of_the_previous_url_does_not_disable_the_new_one(hook):
    async def change_url(_request):
        await hook.node.request("update", hook.path, url=hook.receiver.url + "?new")
        return respond(410)

    hook.receiver.respond_with(change_url, respond(200))
    await hook.create()
    await hook.write_secrets("a")
    await hook.wait_for_status(state="ok", delivered=1)


async def test_receiver_has_the_time_that_the_specification_recommends(hook, monkeypatch):
    send_request, timeouts = WebClient.send_request, []

    def record_timeout(client, *arguments, **options):
        timeouts.append(options.get("timeout_seconds", 0))
        return send_request(client, *arguments, **options)

    monkeypatch.setattr(WebClient, "send_request", record_timeout)
    await hook.create()
    await hook.write_secrets("a")
    await hook.wait_for_status(delivered=1)
    assert 15 <= timeouts[0] <= 30


async def test_outage_after_several_rejections_does_not_drop_the_event(hook):
    hook.receiver.respond_with(*[respond(400)] * 3, respond(503), respond(200))
    await queue_events(hook, "a")
    await hook.wait_for_status(queued=0)
    await hook.wait_for_status(delivered=1, dropped=0)
