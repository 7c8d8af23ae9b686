"""Codes are good once."""

import asyncio

import pytest

from strongroom_node.sdk.errors import BadRequest

SECRET = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"


@pytest.fixture
async def code(totp, clock):
    """The code of now, with the clock at the beginning of its period."""
    clock.seconds = 1_700_000_010.0  # a multiple of 30
    await totp.request("update", "keys/k", {"key": SECRET})
    return (await totp.body("read", "code/k"))["code"]


async def test_a_code_tells_how_long_it_lasts(totp, clock, code):
    clock.advance(29.9)
    assert await totp.body("read", "code/k") == {
        "code": code,
        "generated": 1_700_000_039,
        "expire_time": 1_700_000_040,
        "period": "30s",
    }


async def test_of_many_at_once_one_is_accepted(totp, code):
    asked = [totp.body("update", "code/k", {"code": code}) for _ in range(20)]
    found = await asyncio.gather(*asked, return_exceptions=True)
    assert found.count({"valid": True}) == 1
    assert all("already used" in str(error) for error in found if isinstance(error, BadRequest))


async def test_a_used_code_stays_used_as_long_as_it_would_count(totp, clock, code):
    assert await totp.body("update", "code/k", {"code": f" {code}\n"}) == {"valid": True}
    clock.advance(59)
    following = (await totp.body("read", "code/k"))["code"]
    assert await totp.body("update", "code/k", {"code": following}) == {"valid": True}
    with pytest.raises(BadRequest, match="already used"):
        await totp.request("update", "code/k", {"code": code})
    clock.advance(1)
    assert await totp.body("update", "code/k", {"code": code}) == {"valid": False}
    newest = (await totp.body("read", "code/k"))["code"]
    assert await totp.body("update", "code/k", {"code": newest}) == {"valid": True}
    assert len(totp.engine.get_key("k").used) == 2, "what counts no more is forgotten"


async def test_writing_the_same_secret_again_makes_no_code_good_again(totp, code):
    await totp.request("update", "code/k", {"code": code})
    await totp.request("update", "keys/k", {"key": SECRET, "issuer": "other"})
    with pytest.raises(BadRequest, match="already used"):
        await totp.request("update", "code/k", {"code": code})
    await totp.request("update", "keys/k", {"key": "MFRGGZDF"})
    new = (await totp.body("read", "code/k"))["code"]
    assert await totp.body("update", "code/k", {"code": new}) == {"valid": True}


async def test_a_wrong_code_writes_nothing(totp, code):
    index = totp.view.index_of("key/k")
    wrong = f"{(int(code) + 1) % 1_000_000:06d}"
    assert await totp.body("update", "code/k", {"code": wrong}) == {"valid": False}
    assert totp.view.index_of("key/k") == index
