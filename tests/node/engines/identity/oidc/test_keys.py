"""Keys that sign: rotation, and how long what they signed counts."""

import pytest

from strongroom_node.engines.identity.oidc.jws import ALGORITHMS
from strongroom_node.sdk import errors

pytestmark = pytest.mark.integration


@pytest.fixture
async def key(harness):
    await harness.write("key/k", algorithm="ES256", allowed_client_ids="*", rotation_period="1h", verification_ttl="2h")
    return harness


async def test_the_next_key_is_published_before_it_signs(key):
    first, second = await key.key_ids()
    await key.write("key/k/rotate")
    following = await key.key_ids()
    assert following[0] == second
    assert following[2] == first
    assert following[1] not in {first, second}


async def test_old_keys_are_published_as_long_as_their_tokens_count(key):
    first, _ = await key.key_ids()
    await key.write("key/k/rotate")
    key.node.time += 7199
    assert first in await key.key_ids()
    key.node.time += 1
    assert first not in await key.key_ids()
    await key.write("key/k/rotate", verification_ttl=0)
    assert len(await key.key_ids()) == 2, "who says 0 means at once"


async def test_a_key_rotates_by_itself(key):
    sweep = key.node.core.periodic.run_hooks
    before = await key.key_ids()
    key.node.time += 3599
    await sweep()
    assert await key.key_ids() == before
    key.node.time += 1
    await sweep()
    assert (await key.key_ids())[0] == before[1]
    key.node.time += 10 * 3600
    await sweep()
    await sweep()
    assert len(await key.key_ids()) == 3, "once after a long time away"
    await key.node.request("delete", "identity/oidc/key/k")
    key.node.time += 10 * 3600
    await sweep()
    assert await key.key_ids() == []


async def test_private_keys_do_not_outlive_their_turn(key):
    await key.write("key/k/rotate")
    record = key.node.core.components.identity.oidc.get("key/k")
    assert record.count(b"private") == 2


async def test_another_algorithm_means_other_keys_at_once(key):
    first = (await key.key_ids())[0]
    await key.write("key/k", algorithm="EdDSA")
    found = (await key.plain("read", ".well-known/keys"))[1]["keys"]
    assert [one["alg"] for one in found] == ["EdDSA", "EdDSA", "ES256"]
    assert found[2]["kid"] == first
    assert (await key.read("key/k"))["rotation_period"] == 3600, "what was not given stays"


async def test_no_private_number_is_published(harness):
    for algorithm in ALGORITHMS:
        await harness.write(f"key/{algorithm}", algorithm=algorithm)
    for one in (await harness.plain("read", ".well-known/keys"))[1]["keys"]:
        assert not {"d", "p", "q", "dp", "dq", "qi", "k"} & one.keys()
        assert {"kid", "alg", "use", "kty"} <= one.keys()


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({"algorithm": "HS256"}, "unknown signing algorithm"),
        ({"algorithm": "none"}, "unknown signing algorithm"),
        ({"rotation_period": "59s"}, "at least one minute"),
        ({"rotation_period": "1h", "verification_ttl": "11h"}, "10x rotation_period"),
        ({"verification_ttl": "30m"}, "referenced by roles whose tokens last longer than 1800 seconds"),
    ],
)
async def test_settings_that_are_refused(key, fields, told):
    await key.write("role/r", key="k", ttl="1h")
    refused = await key.node.expect_error("update", "identity/oidc/key/k", **fields)
    assert isinstance(refused, errors.BadRequest)
    assert told in refused.messages[0]


async def test_the_default_key_is_made_when_it_is_needed(harness):
    assert await harness.key_ids() == []
    assert (await harness.read("key/default"))["allowed_client_ids"] == ("*",)
    await harness.write("role/r", key="default")
    assert len(await harness.key_ids()) == 2
    assert (await harness.node.request("list", "identity/oidc/key")).data["keys"] == ["default"]
