"""A context that has no effect causes a warning, in every operation that takes one."""

import pytest
from support.harness.transit import b64

from strongroom_node.engines.transit.ignored_fields import HMAC_NOT_DERIVED, KEY_NOT_DERIVED

TEXT = b64(b"text")
CONTEXT = b64(b"tenant-a")


async def create_requests(transit, *, derived):
    """Create the keys, and return a valid body for each path."""
    await transit.key("k", derived=derived)
    await transit.key("s", type="ed25519", derived=derived)
    ciphertext = await transit.encrypt(b"text", context=CONTEXT)
    signature = (await transit.post("sign/s", input=TEXT, context=CONTEXT))["signature"]
    return {
        "encrypt/k": {"plaintext": TEXT},
        "decrypt/k": {"ciphertext": ciphertext},
        "rewrap/k": {"ciphertext": ciphertext},
        "sign/s": {"input": TEXT},
        "sign/s/sha2-256": {"input": TEXT},
        "verify/s": {"input": TEXT, "signature": signature},
        "datakey/wrapped/k": {},
    }


@pytest.mark.parametrize(
    ("derived", "context", "warnings"), [(False, CONTEXT, [KEY_NOT_DERIVED]), (False, "", []), (True, CONTEXT, [])]
)
async def test_only_a_context_for_a_key_that_is_not_derived_causes_one_warning(transit, derived, context, warnings):
    for path, body in (await create_requests(transit, derived=derived)).items():
        item = body | {"context": context}
        assert (await transit.request("update", path, item)).warnings == warnings, path
        if body:
            assert (await transit.batch(path, [item, item]))[0].warnings == warnings, path
    assert (await transit.request("read", "keys/s", {"context": context})).warnings == warnings
    settings = {"derived": derived, "context": context}
    assert (await transit.request("update", "keys/new", settings)).warnings == warnings


async def test_context_in_a_later_item_of_a_batch_causes_the_warning(transit):
    await transit.key("s", type="ed25519")
    response, _ = await transit.batch("sign/s", [{"input": TEXT}, {"input": TEXT, "context": CONTEXT}])
    assert response.warnings == [KEY_NOT_DERIVED]


async def test_context_for_the_hmac_of_a_derived_key_causes_a_warning_unless_a_signature_is_verified(transit):
    body = (await create_requests(transit, derived=True))["verify/s"] | {"context": CONTEXT}
    body["hmac"] = (await transit.post("hmac/s", input=TEXT))["hmac"]
    assert (await transit.request("update", "verify/s", body)).warnings == []
    del body["signature"]
    assert (await transit.request("update", "verify/s", body)).warnings == [HMAC_NOT_DERIVED]


async def test_missing_key_is_still_not_found_with_a_context(transit):
    assert await transit.request("read", "keys/none", {"context": CONTEXT}) is None
