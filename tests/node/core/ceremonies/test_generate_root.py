"""Root token generation: only a quorum of key holders gets a token, masked with an OTP or encrypted with PGP."""

import base64

import pytest
from support.harness.ceremonies import TOKEN, forge_share

from strongroom_node.sdk.errors import BadRequest

IDLE = {
    "nonce": "",
    "started": False,
    "progress": 0,
    "required": 3,
    "complete": False,
    "encoded_token": "",
    "encoded_root_token": "",
    "pgp_fingerprint": "",
    "otp": "",
    "otp_length": 28,
}


async def submit_shares(harness, nonce, *keys):
    response = {}
    for key in keys:
        response = await harness.request("PUT", "generate-root/update", {"key": key, "nonce": nonce})
    return response


def unmask(encoded, otp):
    masked = base64.b64decode(encoded + "=" * (-len(encoded) % 4))
    return bytes(left ^ right for left, right in zip(masked, otp.encode(), strict=True)).decode()


async def test_generate_root_shows_the_otp_once_and_returns_the_encoded_token_at_the_share_threshold(unsealed):
    assert await unsealed.request("GET", "generate-root/attempt") == IDLE
    started = await unsealed.request("PUT", "generate-root/attempt")
    assert started == {**IDLE, "nonce": started["nonce"], "started": True, "otp": started["otp"]}
    assert len(started["otp"]) == 28
    assert (await unsealed.request("GET", "generate-root/attempt"))["otp"] == ""
    partial = await submit_shares(unsealed, started["nonce"], unsealed.keys[0])
    assert partial == {**IDLE, "nonce": started["nonce"], "started": True, "progress": 1, "otp_length": 0}
    completed = await submit_shares(unsealed, started["nonce"], *unsealed.keys[1:3])
    assert (completed["complete"], completed["progress"], completed["otp"], completed["otp_length"]) == (True, 3, "", 0)
    assert completed["encoded_token"] == completed["encoded_root_token"]
    assert "=" not in completed["encoded_token"]
    assert unmask(completed["encoded_token"], started["otp"]) == TOKEN
    assert await unsealed.request("GET", "generate-root/attempt") == IDLE


async def test_caller_may_supply_the_otp(unsealed):
    otp = "0123456789abcdefghijklmnopqr"
    started = await unsealed.request("PUT", "generate-root/attempt", {"otp": otp})
    assert started["otp"] == ""
    completed = await submit_shares(unsealed, started["nonce"], *unsealed.keys[:3])
    assert unmask(completed["encoded_token"], otp) == TOKEN


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"otp": "short"}, "OTP string is wrong length"),
        ({"otp": "é" * 28}, "OTP string is wrong length"),
        ({"otp": "\ud800" * 3}, "OTP string is wrong length"),
        ({"pgp_key": "!!"}, "error parsing PGP key: error decoding given PGP key: illegal base64 data"),
        ({"pgp_key": "YWJj"}, "error parsing PGP key: error parsing given PGP key: "),
        ({"otp": 5}, "failed to decode JSON input: "),
    ],
)
async def test_invalid_otp_or_pgp_key_is_rejected(unsealed, body, message):
    with pytest.raises(BadRequest) as raised:
        await unsealed.request("PUT", "generate-root/attempt", body)
    assert raised.value.messages[0].startswith(message)
    assert await unsealed.request("GET", "generate-root/attempt") == IDLE


async def test_token_is_encrypted_with_the_pgp_key(unsealed, key_holder):
    started = await unsealed.request("PUT", "generate-root/attempt", {"pgp_key": key_holder.key})
    assert (started["pgp_fingerprint"], started["otp"]) == (key_holder.fingerprint, "")
    completed = await submit_shares(unsealed, started["nonce"], *unsealed.keys[:3])
    assert completed["pgp_fingerprint"] == key_holder.fingerprint
    assert key_holder.read(base64.b64decode(completed["encoded_token"])).decode() == TOKEN


async def test_only_one_attempt_runs_and_it_can_be_cancelled(unsealed):
    nonce = (await unsealed.request("PUT", "generate-root/attempt", {}))["nonce"]
    with pytest.raises(BadRequest, match="root generation already in progress"):
        await unsealed.request("PUT", "generate-root/attempt", {})
    await submit_shares(unsealed, nonce, *unsealed.keys[:2])
    assert await unsealed.request("DELETE", "generate-root/attempt") is None
    with pytest.raises(BadRequest, match="no root generation in progress"):
        await submit_shares(unsealed, nonce, unsealed.keys[2])
    fresh = (await unsealed.request("PUT", "generate-root/attempt", {}))["nonce"]
    with pytest.raises(BadRequest, match=f'nonce for this root generation operation is "{fresh}"'):
        await submit_shares(unsealed, nonce, unsealed.keys[2])
    assert (await unsealed.request("GET", "generate-root/attempt"))["progress"] == 0


@pytest.mark.guarantee(label="G13")
async def test_forged_share_generates_no_token(unsealed):
    unsealed.events.clear()
    nonce = (await unsealed.request("PUT", "generate-root/attempt", {}))["nonce"]
    for forged in (
        "11" * 33,
        unsealed.keys[2][:-2],
        unsealed.keys[2][:-2] + "00",
        unsealed.keys[2][:-2] + unsealed.keys[0][-2:],
    ):
        with pytest.raises(BadRequest):
            await submit_shares(unsealed, nonce, *unsealed.keys[:2], forged)
        assert (await unsealed.request("GET", "generate-root/attempt"))["progress"] == 0
    with pytest.raises(BadRequest, match="already been provided during this generation operation"):
        await submit_shares(unsealed, nonce, unsealed.keys[0], unsealed.keys[0])
    assert unsealed.events == []


async def test_generated_root_token_is_revoked_if_it_cannot_be_encoded_with_the_otp(unsealed):
    nonce = (await unsealed.request("PUT", "generate-root/attempt", {}))["nonce"]
    unsealed.tokens = ["hvs.short"]
    with pytest.raises(BadRequest, match="OTP string is wrong length"):
        await submit_shares(unsealed, nonce, *unsealed.keys[:3])
    assert unsealed.discarded == ["hvs.short"]


async def test_recovery_keys_generate_a_root_token_and_forged_ones_do_not(unsealed_static, harness):
    started = await unsealed_static.request("PUT", "generate-root/attempt", {})
    assert started["required"] == 2
    forged = forge_share(unsealed_static.keys[0])
    with pytest.raises(BadRequest, match="root generation aborted: recovery key does not match"):
        await submit_shares(unsealed_static, started["nonce"], unsealed_static.keys[0], forged)
    completed = await submit_shares(unsealed_static, started["nonce"], *unsealed_static.keys[1:])
    assert unmask(completed["encoded_token"], started["otp"]) == TOKEN


async def test_root_generation_fails_without_recovery_keys(static_harness):
    await static_harness.request("PUT", "init", {})
    static_harness.events.clear()
    nonce = (await static_harness.request("PUT", "generate-root/attempt", {}))["nonce"]
    with pytest.raises(BadRequest, match="no recovery key found"):
        await submit_shares(static_harness, nonce, "11" * 32)
    assert static_harness.events == []
