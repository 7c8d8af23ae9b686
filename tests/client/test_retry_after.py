"""Every client waits for Retry-After plus jitter, and repeats only a write that had no effect."""

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest
from support.fakes.scripted_http import DISCONNECT, fail, respond
from support.harness.clocks import InstantClock

from strongroom_client.errors import APIError, OutcomeUnknown, RequestRejected
from strongroom_client.lease_renewer import LeaseRenewer
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.session import Session
from strongroom_client.settings import Settings, settings_from_environment
from strongroom_client.sync_client import SyncClient
from strongroom_client.watcher import Watcher
from strongroom_node.agent.config.schema import APIProxyConfig
from strongroom_node.agent.proxy.messages import ProxyRequest
from strongroom_node.agent.proxy.upstream import Upstream


def reject(seconds="2", outcome="rejected", status=503):
    return fail(status, Retry_After=seconds, X_Strongroom_Outcome=outcome, Connection="close")


@pytest.fixture
def write(scripted, tmp_path):
    """Return a function that writes with one kind of client, and returns the status and the delays."""
    clock = InstantClock(jitter=0.5)

    def write_blocking(kind, environment):
        settings = settings_from_environment({"VAULT_ADDR": scripted.address, **environment})
        client = SyncClient(settings, sleep=clock.sleeps.append)
        if kind == "cli":
            return client.call("PUT", "a", {}).status
        (tmp_path / "upload").write_text("{}")
        with (tmp_path / "upload").open("rb") as upload, client.open("PUT", "a", upload) as response:
            return response.status

    async def write(kind, **environment):
        session = Session(Settings(scripted.address, retries_max=4), clock=clock)
        try:
            if kind == "session":
                status = (await session.request("PUT", "a", {})).status
            elif kind == "proxy":
                upstream = Upstream(session, APIProxyConfig(), 12)
                status = (await upstream.send(ProxyRequest("PUT", "/v1/a", (), b"{}"))).status
            else:
                status = await asyncio.to_thread(write_blocking, kind, environment)
        except (APIError, OutcomeUnknown, RequestRejected) as error:
            status = error.status
        finally:
            await session.close()
        return status, clock.sleeps

    return write


each_client = pytest.mark.parametrize("kind", ["session", "proxy", "cli", "upload"])


@each_client
async def test_rejected_write_is_repeated_after_retry_after_plus_jitter(scripted, write, kind):
    scripted.script("a", reject(), reject(), respond(Connection="close"))
    status, delays = await write(kind)
    assert (status, [2 < delay < 4 for delay in delays]) == (200, [True, True])
    assert [request.json for request in scripted.requests] == [{}] * 3


@each_client
@pytest.mark.parametrize("outcome", ["unknown", ""])
async def test_write_with_an_unknown_result_is_not_repeated_despite_retry_after(scripted, write, kind, outcome):
    scripted.script("a", reject(outcome=outcome))
    assert await write(kind) == (503, [])
    assert len(scripted.requests) == 1


@each_client
async def test_retries_are_limited_and_back_off_even_if_retry_after_is_zero(scripted, write, kind):
    scripted.script("a", reject("0"))
    status, delays = await write(kind)
    assert (status, len(scripted.requests)) == (503, 5)
    assert 0 < delays[0] < delays[-1]


@pytest.mark.parametrize("kind", ["proxy", "cli"])
@pytest.mark.parametrize(("status", "seconds"), [(503, "61"), (503, ""), (429, "1")])
async def test_long_delay_outage_or_rate_limit_is_reported_at_once(scripted, write, kind, status, seconds):
    scripted.script("a", reject(seconds, status=status))
    assert await write(kind) == (status, [])


@pytest.mark.parametrize("kind", ["proxy", "cli"])
async def test_jitter_does_not_prevent_a_retry_that_fits_the_time_limit(scripted, write, kind):
    scripted.script("a", reject("2"), reject("5"), respond(Connection="close"))
    status, delays = await write(kind, VAULT_CLIENT_TIMEOUT="10s")
    assert (status, len(delays)) == (200, 2)
    assert delays[1] >= 5
    assert sum(delays) <= 10.001


@pytest.mark.parametrize("retries", [0, 1])
async def test_max_retries_variable_limits_the_retries_of_the_cli(scripted, write, retries):
    scripted.script("a", reject())
    _, delays = await write("cli", VAULT_MAX_RETRIES=str(retries))
    assert [2 < delay < 4 for delay in delays] == [True] * retries


async def test_watch_waits_for_retry_after_plus_jitter(scripted, session, clock, start):
    clock.jitter = 0.5
    scripted.script("sys/watch", reject("20"))
    watcher = Watcher(session)
    watcher.watch_path("a")
    start(watcher.run())
    await clock.skip(30)
    assert len(scripted.requests) == 1


async def test_lease_renewal_waits_for_retry_after_plus_jitter(scripted, session, clock, start):
    clock.jitter = 0.5
    scripted.script("sys/leases/renew", reject("20"))
    renewer = LeaseRenewer(session, "lease", 10_000, is_renewable=True)
    clock.advance(9_900)
    start(renewer.run())
    await clock.skip(30)
    assert len(scripted.requests) == 1


def test_jitter_of_a_long_retry_after_is_capped():
    assert compute_backoff_delay(1, RequestRejected("", retry_after_seconds=600), 0.5) == 615


@pytest.mark.parametrize(
    ("first_response", "request_count"),
    [(reject("0"), 2), (fail(503, X_Strongroom_Outcome="unknown"), 1), (DISCONNECT, 1)],
    ids=["overload", "unknown", "disconnect"],
)
async def test_documented_hvac_settings_repeat_only_a_write_without_effect(
    scripted, monkeypatch, first_response, request_count
):
    page = (Path(__file__).parents[2] / "docs/reference/api-errors.md").read_text()
    monkeypatch.setenv("VAULT_TOKEN", "token")
    names = {}
    exec(page.partition("```python\n")[2].partition("```")[0].replace("https://", "http://"), names)
    names["client"].url = scripted.address
    scripted.script("a", first_response, respond(Connection="close"))
    with names["session"], suppress(OSError, names["hvac"].exceptions.VaultDown):
        await asyncio.to_thread(names["client"].write_data, "a")
    assert len(scripted.requests) == request_count
