"""The watcher against our server, with a clock that never allows a poll, and against scripted failures."""

import asyncio

import pytest
from support.fakes.scripted_http import DISCONNECT, fail, hang, respond
from support.harness.polling import wait_until
from support.suites.client_suite import create_approle, create_leasing_role

from strongroom_client import Client, approle
from strongroom_client import watcher as watcher_module
from strongroom_client.token_renewer import TokenRenewer
from strongroom_client.watcher import Watcher

WATCH = "sys/watch"
WAITING = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n \r\n"


def result(changed=(), refused=(), **more) -> bytes:
    return respond(body={"data": {"changed": dict(changed), "refused": dict(refused), **more}})


@pytest.fixture(autouse=True)
def _replace_hanging_requests_at_once(monkeypatch):
    monkeypatch.setattr(watcher_module, "START_TIMEOUT_SECONDS", 0)


@pytest.fixture
def server(dev_server):
    return dev_server


@pytest.fixture
async def watcher(session, start):
    watcher = Watcher(session, poll_seconds=100)
    start(watcher.run())
    return watcher


@pytest.fixture
async def app(server, root, name, clock):
    rules = f'path "{name}/creds/app" {{ capabilities = ["update"] }}'
    login = approle(*await create_approle(root, name, rules), mount=name)
    async with Client(server.address, login=login, clock=clock) as client:
        clock.advance(5)
        yield client


@pytest.mark.integration
async def test_watcher_watches_a_listing_and_more_paths_than_fit_in_one_request(app, root, name, start):
    watcher = Watcher(app)
    start(watcher.run())
    subscriptions = [watcher.watch_path(f"secret/data/{name}/{number}") for number in range(300)]
    listing = watcher.watch_path(f"secret/metadata/{name}/")
    for subscription in (*subscriptions, listing):
        await subscription.wait()
    await wait_until(lambda: listing.is_open and subscriptions[0].is_open)
    for number in (0, 299):
        await root.write(f"secret/{name}/{number}", {"x": "1"})
        await subscriptions[number].wait()
        await listing.wait()


@pytest.mark.integration
async def test_revoked_lease_is_replaced_immediately(app, root, name, clock):
    async with app.lease(await create_leasing_role(root, name), {"ip": "127.0.0.1"}) as lease:
        first = lease.secret
        await wait_until(lambda: 850 in clock.delays)
        clock.advance(5)
        await root.request("PUT", "sys/leases/revoke", {"lease_id": first.lease_id})
        assert (await lease.wait_for_replacement(first)).lease_id != first.lease_id


@pytest.mark.integration
async def test_watcher_replaces_a_revoked_token_while_the_application_is_idle(app, root, name, start):
    watcher = Watcher(app)
    start(watcher.run())
    subscription, first = watcher.watch_path(f"secret/data/{name}/a"), await app.tokens.get_token()
    await subscription.wait()
    await root.request("PUT", "auth/token/revoke", {"token": first})
    await wait_until(lambda: app.tokens.token not in {"", first})
    await root.write(f"secret/{name}/a", {"x": "1"})
    await subscription.wait()
    assert subscription.is_watched


async def test_watcher_keeps_its_indexes_across_an_outage_and_reports_no_spurious_change(scripted, watcher, clock):
    scripted.script(WATCH, result({"a": 5}), DISCONNECT, result(ended="retry"), fail(429, Retry_After="20"), hang)
    changes = []
    watcher.watch_path("a", on_change=lambda: changes.append(1))
    for seconds in (0.25, 0.5, 20):
        await clock.skip(seconds)
    await wait_until(lambda: len(scripted.requests) == 5)
    assert [request.json["paths"] for request in scripted.requests] == [{"a": None}, *[{"a": 5}] * 4]
    assert changes == [1]


@pytest.mark.parametrize("status", [403, 404, 405])
async def test_watcher_polls_until_the_next_login_if_the_watch_endpoint_is_unavailable(
    scripted, session, clock, start, status
):
    scripted.script("auth/approle/login", *(respond(body={"auth": {"client_token": name}}) for name in "ab"))
    scripted.script("auth/token/lookup-self", respond())
    scripted.script(WATCH, fail(status), result({"a": 1, "b": 1}), hang)
    session.tokens = TokenRenewer(session, approle("role"))
    await session.tokens.log_in()
    watcher = Watcher(session, poll_seconds=100)
    start(watcher.run())
    subscription = watcher.watch_path("a")
    await subscription.wait()
    await watcher.watch_path("b").wait()
    for _ in range(3):
        await asyncio.gather(subscription.wait(), clock.skip(85))
    assert len(scripted.sent_to(WATCH)) == 1
    await session.tokens.log_in()
    await subscription.wait()
    assert subscription.is_watched


async def test_rejected_paths_are_dropped_from_the_watch_and_a_denied_one_is_retried_with_backoff(
    scripted, watcher, clock
):
    refused = {"denied": "permission denied", "plain": "cannot be watched"}
    scripted.script(WATCH, result({"a": 5}, refused), hang, result({"denied": 7}), hang)
    a, denied, plain = (watcher.watch_path(path) for path in ("a", "denied", "plain"))
    await asyncio.gather(a.wait(), denied.wait(), plain.wait())
    await wait_until(lambda: len(scripted.requests) == 2)
    await clock.skip(0.25)
    await denied.wait()
    assert [request.json["paths"] for request in scripted.requests[1:3]] == [{"a": 5}, {"a": 5, "denied": None}]
    assert (a.is_watched, denied.is_watched, plain.is_watched) == (True, True, False)


@pytest.mark.parametrize(("tracks_access", "warnings"), [(False, 1), (True, 0)])
async def test_listing_that_is_polled_instead_of_watched_is_reported_once(
    scripted, session, clock, start, tracks_access, warnings
):
    refusal = result(refused=dict.fromkeys(("large/", "plain"), "cannot be watched"))
    scripted.script(WATCH, refusal, refusal)
    errors = []
    watcher = Watcher(session, on_error=lambda _, error: errors.append(str(error)), tracks_access=tracks_access)
    watcher.watch_path("large/")
    watcher.watch_path("plain")
    start(watcher.run())
    await clock.skip(watcher_module.WAIT_SECONDS)
    await wait_until(lambda: len(scripted.requests) == 2 and watcher_module.WAIT_SECONDS in clock.delays)
    assert [error.split()[0] for error in errors] == ["large/"] * warnings


@pytest.mark.parametrize(("response", "connections"), [(result({"a": 1}), 1), (WAITING, 2)], ids=["result", "waiting"])
async def test_entries_that_arrive_before_the_first_response_share_the_next_request(
    scripted, watcher, monkeypatch, response, connections
):
    monkeypatch.setattr(watcher_module, "START_TIMEOUT_SECONDS", None)

    async def respond_after_more_entries(_request):
        for path in "bcd":
            watcher.watch_path(path)
            for _ in range(20):
                await asyncio.sleep(0)
        return response

    scripted.script(WATCH, respond_after_more_entries, hang)
    watcher.watch_path("a")
    await wait_until(lambda: scripted.requests and "d" in scripted.requests[-1].json["paths"])
    assert (len(scripted.requests), scripted.accepted) == (2, connections)


async def test_new_entry_replaces_a_request_that_gets_no_response(scripted, watcher):
    scripted.script(WATCH, hang, result({"b": 1}), hang)
    watcher.watch_path("a")
    await wait_until(lambda: scripted.requests)
    await watcher.watch_path("b").wait()


async def test_login_replaces_a_request_without_waiting_for_its_response(scripted, session, start, monkeypatch):
    monkeypatch.setattr(watcher_module, "START_TIMEOUT_SECONDS", None)
    scripted.script("auth/approle/login", *(respond(body={"auth": {"client_token": name}}) for name in "ab"))
    scripted.script(WATCH, hang)
    session.tokens = TokenRenewer(session, approle("role"))
    watcher = Watcher(session)
    start(watcher.run())
    watcher.watch_path("a")
    for count in (1, 2):
        await session.tokens.log_in()
        await wait_until(lambda count=count: len(scripted.sent_to(WATCH)) == count)
    assert scripted.requests[-1].get_header("X-Vault-Token") == "b"


async def test_further_paths_of_a_cache_join_a_large_watch_together(scripted, session, clock, start, monkeypatch):
    monkeypatch.setattr(watcher_module, "IMMEDIATE_ENTRIES_MAX", 1)
    scripted.script(WATCH, result({"a": 1}), WAITING, result({"b": 1, "c": 1}), WAITING)
    watcher = Watcher(session, tracks_access=True)
    start(watcher.run())
    a, b = watcher.watch_path("a"), watcher.watch_path("b")
    await wait_until(lambda: a.is_open)
    c = watcher.watch_path("c")
    assert [(each.is_deferred, each.is_open) for each in (a, b, c)] == [(False, True), (True, False), (True, False)]
    await clock.skip(watcher_module.DEFERRAL_SECONDS)
    await wait_until(lambda: b.is_open and c.is_open)
    assert ["".join(request.json["paths"]) for request in scripted.requests] == ["a", "a", "abc", "abc"]
    assert not watcher.watch_lease("lease").is_deferred
    assert not watcher.watch_path("folder/").is_deferred


async def test_a_disabled_watcher_only_polls(scripted, session, clock, start):
    watcher = Watcher(session, poll_seconds=100, enabled=False)
    start(watcher.run())
    with watcher.watch_path("a") as subscription:
        await subscription.wait()
        await asyncio.gather(subscription.wait(), clock.skip(85))
    assert not scripted.requests


@pytest.mark.parametrize(("path", "index"), [("folder/", 5), ("missing", 0)])
async def test_watch_on_a_path_with_a_non_monotonic_index_reports_a_change_after_an_outage(
    scripted, watcher, clock, path, index
):
    """A poll during the outage may have seen a name that has disappeared again."""
    waiting = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n \r\n"
    scripted.script(WATCH, result({path: index}), DISCONNECT, waiting)
    changes = []
    subscription = watcher.watch_path(path, on_change=lambda: changes.append(1))
    await clock.skip(0.25)
    await wait_until(lambda: subscription.is_open)
    assert changes == [1, 1]
