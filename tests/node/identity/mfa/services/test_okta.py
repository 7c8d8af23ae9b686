import msgspec
import pytest
from support.fakes.mfa_services import FakeOkta

from strongroom_node.identity.mfa.records import OktaSettings
from strongroom_node.identity.mfa.services.okta import validate_factor
from strongroom_node.identity.mfa.services.service import PUSH_APPROVAL_TIMEOUT_SECONDS, FactorRejected
from strongroom_node.sdk.web import WebRequestFailed

SETTINGS = OktaSettings(org_name="acme", api_token=FakeOkta.token, base_url="okta.example")


@pytest.fixture
def okta(clock):
    return FakeOkta(clock, **{"ann@x.example": "yes", "bob": "no", "slow": "never", "old": "none", "a/../b": "yes"})


async def test_push_is_polled_until_it_is_approved(environment, caller, okta):
    await validate_factor(environment(okta), SETTINGS, caller("ann@x.example"))
    assert okta.requests[-1].endswith("/factors/f-push/transactions/t-1"), (
        "the URL in the response must not be followed"
    )
    assert okta.requests[0] == "/api/v1/users/ann%40x.example"


async def test_username_is_escaped_in_the_url(environment, caller, okta):
    await validate_factor(environment(okta), SETTINGS, caller("a/../b"))
    assert okta.requests[0] == "/api/v1/users/a%2F..%2Fb"


@pytest.mark.parametrize("username", ["bob", "old", "nobody"])
async def test_denied_push_or_user_without_a_factor_is_rejected(environment, caller, okta, username):
    with pytest.raises(FactorRejected):
        await validate_factor(environment(okta), SETTINGS, caller(username))


async def test_unanswered_push_times_out(environment, caller, okta, clock):
    before = clock()
    with pytest.raises(FactorRejected, match="push was not approved"):
        await validate_factor(environment(okta), SETTINGS, caller("slow"))
    assert clock() - before == pytest.approx(PUSH_APPROVAL_TIMEOUT_SECONDS, abs=2)


async def test_primary_email_mode_rejects_other_identifiers(environment, caller, okta):
    strict = msgspec.structs.replace(SETTINGS, primary_email=True)
    await validate_factor(environment(okta), strict, caller("ann@x.example"))
    for name in ("id-ann@x.example", '" or profile.email eq "ann@x.example'):
        with pytest.raises(FactorRejected, match="primary email"):
            await validate_factor(environment(okta), strict, caller(name))


async def test_primary_email_must_match_exactly_one_user(environment, caller, okta):
    strict = msgspec.structs.replace(SETTINGS, primary_email=True)
    okta.emails["ann@x.example"] = "ann+okta@shop.example"
    await validate_factor(environment(okta), strict, caller("ann+okta@shop.example"))
    with pytest.raises(FactorRejected, match="no user"):
        await validate_factor(environment(okta), strict, caller("ann@x.example"))
    okta.emails["bob"] = "ann+okta@shop.example"
    with pytest.raises(FactorRejected, match="more than one"):
        await validate_factor(environment(okta), strict, caller("ann+okta@shop.example"))


async def test_wrong_api_token_is_reported_as_a_service_failure(environment, caller, okta):
    with pytest.raises(WebRequestFailed, match="status 401"):
        await validate_factor(
            environment(okta), msgspec.structs.replace(SETTINGS, api_token="x"), caller("ann@x.example")
        )


async def test_call_is_retried_once_after_a_lost_connection(environment, caller, okta):
    okta.disconnects = 1
    await validate_factor(environment(okta), SETTINGS, caller("ann@x.example"))
    okta.disconnects = 2
    with pytest.raises(WebRequestFailed):
        await validate_factor(environment(okta), SETTINGS, caller("ann@x.example"))


@pytest.mark.parametrize("username", [".", ".."])
async def test_username_that_is_a_dot_segment_reaches_no_other_route(environment, caller, okta, username):
    with pytest.raises(WebRequestFailed, match="cannot be a name"):
        await validate_factor(environment(okta), SETTINGS, caller(username))
    assert okta.requests == []
