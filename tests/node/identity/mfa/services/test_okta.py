import msgspec
import pytest
from support.fakes.mfa_services import FakeOkta

from strongroom_node.identity.mfa.records import OktaSettings
from strongroom_node.identity.mfa.services.okta import confirm
from strongroom_node.identity.mfa.services.service import CONFIRM_TIMEOUT_SECONDS, FactorRejected
from strongroom_node.sdk.web import WebFailed

SETTINGS = OktaSettings(org_name="acme", api_token=FakeOkta.token, base_url="okta.example")


@pytest.fixture
def okta(clock):
    return FakeOkta(clock, **{"ann@x.example": "yes", "bob": "no", "slow": "never", "old": "none", "a/../b": "yes"})


async def test_a_push_is_waited_for(outside, caller, okta):
    await confirm(outside(okta), SETTINGS, caller("ann@x.example"))
    assert okta.asked[-1].endswith("/factors/f-push/transactions/t-1"), "and not where the answer would lead the token"
    assert okta.asked[0] == "/api/v1/users/ann%40x.example"


async def test_names_stay_in_their_place(outside, caller, okta):
    await confirm(outside(okta), SETTINGS, caller("a/../b"))
    assert okta.asked[0] == "/api/v1/users/a%2F..%2Fb"


@pytest.mark.parametrize("who", ["bob", "old", "nobody"])
async def test_no(outside, caller, okta, who):
    with pytest.raises(FactorRejected):
        await confirm(outside(okta), SETTINGS, caller(who))


async def test_it_is_not_waited_for_ever(outside, caller, okta, clock):
    before = clock()
    with pytest.raises(FactorRejected, match="not confirmed"):
        await confirm(outside(okta), SETTINGS, caller("slow"))
    assert clock() - before == pytest.approx(CONFIRM_TIMEOUT_SECONDS, abs=2)


async def test_primary_addresses_only(outside, caller, okta):
    strict = msgspec.structs.replace(SETTINGS, primary_email=True)
    await confirm(outside(okta), strict, caller("ann@x.example"))
    for name in ("id-ann@x.example", '" or profile.email eq "ann@x.example'):
        with pytest.raises(FactorRejected, match="primary email"):
            await confirm(outside(okta), strict, caller(name))


async def test_primary_address_identifies_exactly_one_user_whatever_the_login(outside, caller, okta):
    strict = msgspec.structs.replace(SETTINGS, primary_email=True)
    okta.emails["ann@x.example"] = "ann+okta@shop.example"
    await confirm(outside(okta), strict, caller("ann+okta@shop.example"))
    with pytest.raises(FactorRejected, match="no user"):
        await confirm(outside(okta), strict, caller("ann@x.example"))
    okta.emails["bob"] = "ann+okta@shop.example"
    with pytest.raises(FactorRejected, match="more than one"):
        await confirm(outside(okta), strict, caller("ann+okta@shop.example"))


async def test_a_wrong_token_is_no_yes(outside, caller, okta):
    with pytest.raises(WebFailed, match="status 401"):
        await confirm(outside(okta), msgspec.structs.replace(SETTINGS, api_token="x"), caller("ann@x.example"))


async def test_call_is_repeated_once_after_a_lost_connection(outside, caller, okta):
    okta.disconnects = 1
    await confirm(outside(okta), SETTINGS, caller("ann@x.example"))
    okta.disconnects = 2
    with pytest.raises(WebFailed):
        await confirm(outside(okta), SETTINGS, caller("ann@x.example"))
