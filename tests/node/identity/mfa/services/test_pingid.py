import msgspec
import pytest
from support.fakes.mfa_services import FakePingID, build_response

from strongroom_node.identity.mfa.records import PingIDSettings
from strongroom_node.identity.mfa.services.pingid import sign_payload, validate_factor
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.web import WebRequestFailed

SETTINGS = PingIDSettings(
    key=FakePingID.key, token=FakePingID.token, org_alias=FakePingID.org, idp_url=FakePingID.idp_url
)
APPROVAL = {"responseBody": {"errorId": 200}}


@pytest.fixture
def pingid(clock):
    return FakePingID(clock, ann="yes", bob="no")


async def test_only_an_approved_user_is_accepted(environment, caller, pingid):
    await validate_factor(environment(pingid), SETTINGS, caller("ann"))
    for username in ("bob", "nobody"):
        with pytest.raises(FactorRejected):
            await validate_factor(environment(pingid), SETTINGS, caller(username))


async def test_forged_or_reflected_response_is_rejected(environment, caller, pingid, monkeypatch):
    """The responses are an approval signed with another key, unsigned ones, and our own request reflected."""
    head, payload, _ = sign_payload(SETTINGS, APPROVAL).split(b".")
    pingid.response_key = b"another key of the same length!!"
    unsigned = pingid.encode_part({"alg": "none"}) + b"." + payload + b"."
    for body in (pingid.sign(APPROVAL), unsigned, head + b"." + payload + b".", b"{}", b""):
        monkeypatch.setattr(pingid, "respond", lambda *_, body=body: build_response(200, body))
        with pytest.raises(WebRequestFailed, match="failed to verify the signature"):
            await validate_factor(environment(pingid), SETTINGS, caller("ann"))
    monkeypatch.setattr(pingid, "respond", lambda method, url, headers, body: build_response(200, body))
    with pytest.raises(FactorRejected):
        await validate_factor(environment(pingid), SETTINGS, caller("ann"))


async def test_wrong_key_is_reported_as_a_service_failure(environment, caller, pingid):
    with pytest.raises(WebRequestFailed):
        await validate_factor(environment(pingid), msgspec.structs.replace(SETTINGS, key=b"x" * 32), caller("ann"))
