import msgspec
import pytest
from support.fakes.mfa_services import FakeDuo

from strongroom_node.identity.mfa.records import DuoSettings
from strongroom_node.identity.mfa.services.duo import validate_factor
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.web import WebRequestFailed

SETTINGS = DuoSettings(secret_key=FakeDuo.skey, integration_key=FakeDuo.ikey, api_hostname=FakeDuo.host)


@pytest.fixture
def duo(clock):
    people = {"ann": "yes", "bob": "no", "eve": "deny", "ops": "allow", "jo+1 @ä/~*": "yes", "kim": "123456"}
    return FakeDuo(clock, **people)


async def test_approved_push_is_accepted(environment, caller, duo):
    settings = msgspec.structs.replace(SETTINGS, push_info="from=vault&domain=x y")
    for username in ("ann", "jo+1 @ä/~*"):
        await validate_factor(environment(duo), settings, caller(username))
    assert duo.requests == ["/auth/v2/preauth", "/auth/v2/auth"] * 2


@pytest.mark.parametrize("username", ["bob", "eve", "nobody"])
async def test_denied_push_or_unknown_user_is_rejected(environment, caller, duo, username):
    with pytest.raises(FactorRejected):
        await validate_factor(environment(duo), SETTINGS, caller(username))


async def test_user_in_bypass_status_is_accepted_after_preauth_alone(environment, caller, duo):
    await validate_factor(environment(duo), SETTINGS, caller("ops"))
    assert duo.requests == ["/auth/v2/preauth"]


async def test_only_the_correct_passcode_is_accepted(environment, caller, duo):
    settings = msgspec.structs.replace(SETTINGS, use_passcode=True)
    await validate_factor(environment(duo), settings, caller("kim", "123456"))
    for passcode in ("654321", ""):
        with pytest.raises(FactorRejected):
            await validate_factor(environment(duo), settings, caller("kim", passcode))


async def test_wrong_secret_key_is_reported_as_a_service_failure(environment, caller, duo):
    wrong = msgspec.structs.replace(SETTINGS, secret_key="another")
    with pytest.raises(WebRequestFailed, match="status 401"):
        await validate_factor(environment(duo), wrong, caller("ann"))


@pytest.mark.parametrize(("username", "use_passcode"), [("eve", False), ("ann", True)], ids=["denied", "no-passcode"])
async def test_no_push_is_sent_after_a_preauth_denial_or_in_place_of_a_passcode(
    environment, caller, duo, username, use_passcode
):
    settings = msgspec.structs.replace(SETTINGS, use_passcode=use_passcode)
    with pytest.raises(FactorRejected):
        await validate_factor(environment(duo), settings, caller(username))
    assert duo.requests == ["/auth/v2/preauth"]
