"""The token's state machine, on a manual clock."""

import asyncio

import pytest
from support.fakes.scripted_http import DISCONNECT, fail, hang, respond
from support.harness.polling import wait_until

from strongroom_client import RequestRejected, approle
from strongroom_client.token_renewer import TokenRenewer

LOGIN, RENEW, LOOKUP = "auth/approle/login", "auth/token/renew-self", "auth/token/lookup-self"


def grant(token: str, ttl: int = 90, renewable: bool = True) -> bytes:
    return respond(body={"auth": {"client_token": token, "lease_duration": ttl, "renewable": renewable}})


@pytest.fixture
def errors():
    return []


@pytest.fixture
def renewer(session, scripted, errors):
    scripted.script(LOGIN, grant("first"), grant("second"))
    session.tokens = TokenRenewer(session, approle("role"), on_error=lambda action, _: errors.append(action))
    return session.tokens


async def test_a_token_is_renewed_at_two_thirds_of_its_ttl(scripted, renewer, clock, start):
    scripted.script(RENEW, grant("first"))
    start(renewer.run())
    for _ in range(5):
        await clock.skip(60)
    await wait_until(lambda: clock.delays)
    assert (renewer.token, len(scripted.sent_to(RENEW)), renewer.lifetime.expires_at) == ("first", 5, clock.now + 90)


@pytest.mark.parametrize("response", [fail(403, "permission denied"), fail(400), grant("first", 30), respond()])
async def test_denied_or_shortened_renewal_causes_an_immediate_login(scripted, renewer, clock, start, response):
    scripted.script(RENEW, response)
    tokens = []
    renewer.subscribe(lambda: tokens.append(renewer.token))
    start(renewer.run())
    await clock.skip(60)
    await wait_until(lambda: tokens == ["first", "second"])


async def test_a_token_that_cannot_be_renewed_is_replaced_before_it_expires(scripted, renewer, clock, start):
    scripted.script(LOGIN, grant("first", 6000, renewable=False), grant("second", 0))
    start(renewer.run())
    await clock.skip(3700)
    await wait_until(lambda: renewer.token == "second")
    assert not scripted.sent_to(RENEW)
    assert not clock.delays


async def test_token_is_not_discarded_if_it_expires_during_an_outage(scripted, renewer, clock, start, errors):
    scripted.script(RENEW, DISCONNECT, fail(503, "Vault is sealed"))
    start(renewer.run())
    for seconds in (60, 0.25, 0.5, 1, 2, 4, 8, 16, 30, 30):
        await clock.skip(seconds)
    await wait_until(lambda: clock.delays)
    assert (await renewer.get_token(), errors) == ("first", ["token renewal"] * 10)
    scripted.script(RENEW, fail(403, "permission denied"))
    await clock.skip(30)
    await wait_until(lambda: renewer.token == "second")


async def test_failed_logins_back_off_and_requests_fail_during_the_backoff(scripted, session, renewer, clock, start):
    scripted.script(LOGIN, fail(400, "bad role"), fail(429, Retry_After="9"), DISCONNECT, grant("first"))
    start(renewer.run())
    with pytest.raises(RequestRejected, match=r"login failed: .* bad role"):
        await session.request("PUT", "a")
    for seconds in (1, 9, 4):
        await clock.skip(seconds)
    await wait_until(lambda: renewer.token == "first")


async def test_exit_on_error_stops_the_renewer(scripted, session):
    scripted.script(LOGIN, fail(400))
    with pytest.raises(RequestRejected):
        await TokenRenewer(session, approle("role"), exit_on_error=True).run()


async def test_many_requests_with_a_revoked_token_share_one_login(scripted, session, renewer, clock, start):
    scripted.script(LOOKUP, fail(403, "permission denied"))
    scripted.script("a", lambda request: respond() if request.get_header("X-Vault-Token") == "second" else fail(403))
    start(renewer.run())
    await renewer.get_token()
    clock.advance(5)
    await asyncio.gather(*(session.request("PUT", "a") for _ in range(20)))
    assert (len(scripted.sent_to(LOOKUP)), len(scripted.sent_to(LOGIN))) == (1, 2)


async def test_token_that_is_rejected_right_after_login_does_not_cause_a_login_busy_loop(
    scripted, renewer, clock, start
):
    scripted.script(LOOKUP, fail(403, "permission denied"))
    start(renewer.run())
    assert not await renewer.check_token(await renewer.get_token())
    await wait_until(lambda: clock.delays == [1])
    assert len(scripted.sent_to(LOGIN)) == 1


async def test_wrapped_login_is_repeated_only_when_request_login_is_called(scripted, session, clock, start):
    scripted.script(LOGIN, *(respond(body={"wrap_info": {"token": name}}) for name in "ab"))
    renewer, seen = TokenRenewer(session, approle("role"), wrap_ttl="5m"), []
    renewer.subscribe(lambda: seen.append(renewer.envelope.wrap_info["token"]))
    start(renewer.run())
    await wait_until(lambda: seen)
    clock.advance(3600)
    renewer.request_login()
    await wait_until(lambda: seen == ["a", "b"])
    assert [request.get_header("X-Vault-Wrap-TTL") for request in scripted.requests] == ["5m", "5m"]


async def test_concurrent_token_checks_repeat_a_cancelled_lookup_instead_of_assuming_a_valid_token(
    scripted, renewer, start
):
    scripted.script(LOOKUP, hang, hang, fail(403, "permission denied"))
    await renewer.log_in()
    first, second, third = (start(renewer.check_token("first")) for _ in range(3))
    await wait_until(lambda: len(scripted.sent_to(LOOKUP)) == 1)
    first.cancel()
    await wait_until(lambda: len(scripted.sent_to(LOOKUP)) == 2)
    second.cancel()
    assert await third is False
