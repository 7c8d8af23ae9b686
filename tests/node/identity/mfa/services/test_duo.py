import msgspec
import pytest
from support.fakes.mfa_services import FakeDuo

from strongroom_node.identity.mfa.records import DuoSettings
from strongroom_node.identity.mfa.services.duo import confirm
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.web import WebFailed

SETTINGS = DuoSettings(secret_key=FakeDuo.skey, integration_key=FakeDuo.ikey, api_hostname=FakeDuo.host)


@pytest.fixture
def duo(clock):
    people = {"ann": "yes", "bob": "no", "eve": "deny", "ops": "allow", "jo+1 @ä/~*": "yes", "kim": "123456"}
    return FakeDuo(clock, **people)


async def test_a_push(outside, caller, duo):
    shown = msgspec.structs.replace(SETTINGS, push_info="from=vault&domain=x y")
    for who in ("ann", "jo+1 @ä/~*"):
        await confirm(outside(duo), shown, caller(who))
    assert duo.asked == ["/auth/v2/preauth", "/auth/v2/auth"] * 2


@pytest.mark.parametrize("who", ["bob", "eve", "nobody"])
async def test_no(outside, caller, duo, who):
    with pytest.raises(FactorRejected):
        await confirm(outside(duo), SETTINGS, caller(who))


async def test_who_may_pass_without(outside, caller, duo):
    await confirm(outside(duo), SETTINGS, caller("ops"))
    assert duo.asked == ["/auth/v2/preauth"]


async def test_passcodes(outside, caller, duo):
    typed = msgspec.structs.replace(SETTINGS, use_passcode=True)
    await confirm(outside(duo), typed, caller("kim", "123456"))
    for passcode in ("654321", ""):
        with pytest.raises(FactorRejected):
            await confirm(outside(duo), typed, caller("kim", passcode))


async def test_a_wrong_key_is_no_yes(outside, caller, duo):
    wrong = msgspec.structs.replace(SETTINGS, secret_key="another")
    with pytest.raises(WebFailed, match="status 401"):
        await confirm(outside(duo), wrong, caller("ann"))
