import msgspec
import pytest
from support.fakes.mfa_services import FakePingID, answered

from strongroom_node.identity.mfa.records import PingIDSettings
from strongroom_node.identity.mfa.services.pingid import confirm, sign_payload
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.web import WebFailed

SETTINGS = PingIDSettings(
    key=FakePingID.key, token=FakePingID.token, org_alias=FakePingID.org, idp_url=FakePingID.idp_url
)
YES = {"responseBody": {"errorId": 200}}


@pytest.fixture
def pingid(clock):
    return FakePingID(clock, ann="yes", bob="no")


async def test_yes_and_no(outside, caller, pingid):
    await confirm(outside(pingid), SETTINGS, caller("ann"))
    for who in ("bob", "nobody"):
        with pytest.raises(FactorRejected):
            await confirm(outside(pingid), SETTINGS, caller(who))


async def test_who_answers_in_its_place_is_not_believed(outside, caller, pingid, monkeypatch):
    """A yes under another key, without a signature, or our own request sent back."""
    head, payload, _ = sign_payload(SETTINGS, YES).split(b".")
    pingid.answer_key = b"another key of the same length!!"
    unsigned = pingid.packed({"alg": "none"}) + b"." + payload + b"."
    for body in (pingid.signed(YES), unsigned, head + b"." + payload + b".", b"{}", b""):
        monkeypatch.setattr(pingid, "answer", lambda *_, body=body: answered(200, body))
        with pytest.raises(WebFailed, match="not signed"):
            await confirm(outside(pingid), SETTINGS, caller("ann"))
    monkeypatch.setattr(pingid, "answer", lambda method, parts, headers, body: answered(200, body))
    with pytest.raises(FactorRejected):
        await confirm(outside(pingid), SETTINGS, caller("ann"))


async def test_a_wrong_key_is_no_yes(outside, caller, pingid):
    with pytest.raises(WebFailed):
        await confirm(outside(pingid), msgspec.structs.replace(SETTINGS, key=b"x" * 32), caller("ann"))
