"""Generation and single-use validation of TOTP codes."""

import asyncio

import pytest

from strongroom_node.sdk.errors import BadRequest

SECRET = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"


@pytest.fixture
async def code(totp, clock):
    """Set the clock to the start of a period, and return the current code."""
    clock.now = 1_700_000_010.0  # a multiple of 30
    await totp.request("update", "keys/k", {"key": SECRET})
    return (await totp.body("read", "code/k"))["code"]


async def test_code_response_includes_its_expiry(totp, clock, code):
    clock.advance(29.9)
    assert await totp.body("read", "code/k") == {
        "code": code,
        "generated": 1_700_000_039,
        "expire_time": 1_700_000_040,
        "period": "30s",
    }


async def test_exactly_one_concurrent_validation_of_a_code_succeeds(totp, code):
    validations = [totp.body("update", "code/k", {"code": code}) for _ in range(20)]
    results = await asyncio.gather(*validations, return_exceptions=True)
    assert results.count({"valid": True}) == 1
    assert all("already used" in str(error) for error in results if isinstance(error, BadRequest))


async def test_used_code_is_rejected_for_its_whole_validity_window(totp, clock, code):
    assert await totp.body("update", "code/k", {"code": f" {code}\n"}) == {"valid": True}
    clock.advance(59)
    next_code = (await totp.body("read", "code/k"))["code"]
    assert await totp.body("update", "code/k", {"code": next_code}) == {"valid": True}
    with pytest.raises(BadRequest, match="already used"):
        await totp.request("update", "code/k", {"code": code})
    clock.advance(1)
    assert await totp.body("update", "code/k", {"code": code}) == {"valid": False}
    latest = (await totp.body("read", "code/k"))["code"]
    assert await totp.body("update", "code/k", {"code": latest}) == {"valid": True}
    assert len(totp.engine.get_key("k").used_time_steps) == 2, "expired codes are pruned"


async def test_rewriting_the_same_key_does_not_reset_used_codes(totp, code):
    await totp.request("update", "code/k", {"code": code})
    await totp.request("update", "keys/k", {"key": SECRET, "issuer": "other"})
    with pytest.raises(BadRequest, match="already used"):
        await totp.request("update", "code/k", {"code": code})
    await totp.request("update", "keys/k", {"key": "MFRGGZDF"})
    new = (await totp.body("read", "code/k"))["code"]
    assert await totp.body("update", "code/k", {"code": new}) == {"valid": True}


async def test_validating_a_wrong_code_causes_no_storage_write(totp, code):
    index = totp.view.get_modify_index("key/k")
    wrong = f"{(int(code) + 1) % 1_000_000:06d}"
    assert await totp.body("update", "code/k", {"code": wrong}) == {"valid": False}
    assert totp.view.get_modify_index("key/k") == index
