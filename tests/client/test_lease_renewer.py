"""When a lease is renewed, and when its secret must be replaced."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.fakes.scripted_http import fail, respond
from support.harness.polling import wait_until

from strongroom_client import approle
from strongroom_client.lease_renewer import LeaseRenewer, ReplaceReason
from strongroom_client.lifetime import Lifetime
from strongroom_client.token_renewer import TokenRenewer

RENEW = "sys/leases/renew"


def grant(ttl: int) -> bytes:
    return respond(body={"lease_id": "db/1", "lease_duration": ttl, "renewable": True})


@pytest.mark.integration
@given(st.integers(1, 10**9), st.booleans(), st.floats(0, 1, exclude_max=True), st.floats(0, 1))
def test_renewal_or_replacement_is_scheduled_before_every_expiry(ttl, is_renewable, random, threshold):
    lifetime = Lifetime(5, ttl, is_renewable)
    assert 5 < lifetime.compute_due_time(random, threshold) < lifetime.expires_at


@pytest.mark.parametrize(
    ("last", "reason"), [(grant(20), ReplaceReason.EXPIRING), (fail(400, "lease not found"), ReplaceReason.DENIED)]
)
async def test_lease_is_renewed_until_the_server_caps_its_ttl_or_denies_the_renewal(
    scripted, session, clock, start, last, reason
):
    scripted.script(RENEW, grant(90), fail(503), grant(90), last)
    task = start(LeaseRenewer(session, "db/1", 90, is_renewable=True).run())
    for seconds in (60, 60, 0.25, 60):
        await clock.skip(seconds)
    assert await task is reason
    assert [request.json for request in scripted.requests] == [{"lease_id": "db/1", "increment": 90}] * 4


async def test_lease_stays_in_use_during_an_outage_until_it_expires(scripted, session, clock, start):
    scripted.script(RENEW, fail(503))
    task = start(LeaseRenewer(session, "db/1", 9, is_renewable=True).run())
    for seconds in (6, 0.25, 0.5, 1, 1.25):
        await clock.skip(seconds)
    assert await task is ReplaceReason.EXPIRED


async def test_nonrenewable_lease_is_replaced_at_the_renewal_threshold(scripted, session, clock, start):
    clock.jitter = 0.5
    task = start(LeaseRenewer(session, "db/1", 100, is_renewable=False, threshold=0.7).run())
    await clock.skip(70)
    assert await task is ReplaceReason.EXPIRING
    assert not scripted.requests


async def test_lease_renewer_requests_a_new_lease_after_a_new_login(scripted, session, clock, start):
    scripted.script("auth/approle/login", respond(body={"auth": {"client_token": "new"}}))
    session.tokens = TokenRenewer(session, approle("role"))
    task = start(LeaseRenewer(session, "db/1", 90, is_renewable=True).run())
    await wait_until(lambda: clock.delays)
    await session.tokens.log_in()
    assert await task is ReplaceReason.NEW_TOKEN
