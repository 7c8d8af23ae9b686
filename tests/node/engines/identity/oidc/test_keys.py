"""Named keys: rotation, publication and the verification TTL."""

import pytest

from strongroom_node.engines.identity.oidc.jws import ALGORITHMS
from strongroom_node.sdk import errors

pytestmark = pytest.mark.integration


@pytest.fixture
async def key(harness):
    await harness.write("key/k", algorithm="ES256", allowed_client_ids="*", rotation_period="1h", verification_ttl="2h")
    return harness


async def test_next_signing_key_is_published_in_the_jwks_before_it_is_used(key):
    first, second = await key.key_ids()
    await key.write("key/k/rotate")
    rotated = await key.key_ids()
    assert rotated[0] == second
    assert rotated[2] == first
    assert rotated[1] not in {first, second}


async def test_old_key_is_published_until_its_verification_ttl_expires(key):
    first, _ = await key.key_ids()
    await key.write("key/k/rotate")
    key.node.time += 7199
    assert first in await key.key_ids()
    key.node.time += 1
    assert first not in await key.key_ids()
    await key.write("key/k/rotate", verification_ttl=0)
    assert len(await key.key_ids()) == 2, "a TTL of 0 unpublishes the key immediately"


async def test_key_rotates_automatically_after_its_rotation_period(key):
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
    assert len(await key.key_ids()) == 3, "an overdue key rotates only once"
    await key.node.request("delete", "identity/oidc/key/k")
    key.node.time += 10 * 3600
    await sweep()
    assert await key.key_ids() == []


async def test_rotation_deletes_the_retired_private_key(key):
    await key.write("key/k/rotate")
    record = key.node.core.components.identity.oidc.get("key/k")
    assert record.count(b"private") == 2


async def test_changing_the_algorithm_replaces_the_keys_immediately(key):
    first = (await key.key_ids())[0]
    await key.write("key/k", algorithm="EdDSA")
    keys = (await key.plain("read", ".well-known/keys"))[1]["keys"]
    assert [jwk["alg"] for jwk in keys] == ["EdDSA", "EdDSA", "ES256"]
    assert keys[2]["kid"] == first
    assert (await key.read("key/k"))["rotation_period"] == 3600, "an omitted field keeps its value"


async def test_jwks_contains_no_private_key_parameters(harness):
    for algorithm in ALGORITHMS:
        await harness.write(f"key/{algorithm}", algorithm=algorithm)
    for jwk in (await harness.plain("read", ".well-known/keys"))[1]["keys"]:
        assert not {"d", "p", "q", "dp", "dq", "qi", "k"} & jwk.keys()
        assert {"kid", "alg", "use", "kty"} <= jwk.keys()


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"algorithm": "HS256"}, "unknown signing algorithm"),
        ({"algorithm": "none"}, "unknown signing algorithm"),
        ({"rotation_period": "59s"}, "at least one minute"),
        ({"rotation_period": "1h", "verification_ttl": "11h"}, "10x rotation_period"),
        ({"verification_ttl": "30m"}, "referenced by roles whose token TTL is longer than 1800 seconds"),
    ],
)
async def test_invalid_key_settings_are_rejected(key, fields, message):
    await key.write("role/r", key="k", ttl="1h")
    error = await key.node.expect_error("update", "identity/oidc/key/k", **fields)
    assert isinstance(error, errors.BadRequest)
    assert message in error.messages[0]


async def test_default_key_is_generated_on_first_use(harness):
    assert await harness.key_ids() == []
    assert (await harness.read("key/default"))["allowed_client_ids"] == ("*",)
    await harness.write("role/r", key="default")
    assert len(await harness.key_ids()) == 2
    assert (await harness.node.request("list", "identity/oidc/key")).data["keys"] == ["default"]
