"""A field that has no effect where a batch request has it causes a warning, and changes no result."""

import pytest
from support.harness.transit import b64

TEXT = b64(b"text")
OTHER = b64(b"other")
IGNORED_BESIDE = {
    "encrypt/k": {"key_version": 1, "context": OTHER},
    "decrypt/k": {"context": OTHER, "associated_data": OTHER},
    "rewrap/k": {"key_version": 1, "context": OTHER, "associated_data": OTHER},
    "hmac/k": {},
    "sign/s": {"context": OTHER},
    "verify/s": {"context": OTHER, "signature": "a", "hmac": "a"},
}
IGNORED_IN_ITEM = {
    "encrypt/k": {"nonce": OTHER, "type": "aes128-gcm96"},
    "decrypt/k": {"associatedData": OTHER, "decrypt_padding_scheme": "oaep"},
    "rewrap/k": {"padding_scheme": "oaep"},
    "hmac/k": {"key_version": 1, "algorithm": "sha2-512"},
    "sign/s": {"key_version": 1, "hash_algorithm": "sha2-512", "prehashed": True},
    "verify/s": {"marshaling_algorithm": "jws"},
}


@pytest.fixture
async def items(transit):
    """Return a valid item for each path. Those that need a result contain all its fields."""
    for name, key_type in (("k", "aes256-gcm96"), ("s", "ed25519")):
        await transit.key(name, type=key_type)
        await transit.post(f"keys/{name}/rotate")
    _, (encrypted,) = await transit.batch("encrypt/k", [{"plaintext": TEXT, "reference": "a"}])
    _, (signed,) = await transit.batch("sign/s", [{"input": TEXT}])
    return {
        "encrypt/k": {"plaintext": TEXT},
        "decrypt/k": encrypted,
        "rewrap/k": {"ciphertext": encrypted["ciphertext"]},
        "hmac/k": {"input": TEXT},
        "sign/s": {"input": TEXT},
        "verify/s": {"input": TEXT, **signed},
    }


@pytest.mark.parametrize("path", IGNORED_BESIDE)
async def test_misplaced_fields_cause_warnings_and_change_no_result(transit, items, path):
    control, (expected,) = await transit.batch(path, [items[path]])
    assert control.warnings == []
    response, (result,) = await transit.batch(path, [items[path] | IGNORED_IN_ITEM[path]], **IGNORED_BESIDE[path])
    assert set(response.warnings) == {
        *(f"{name} has no effect beside batch_input: set it in each item" for name in IGNORED_BESIDE[path]),
        *(f"{name} has no effect in an item of batch_input" for name in IGNORED_IN_ITEM[path]),
    }
    if expected.pop("ciphertext", None):
        assert await transit.decrypt(result.pop("ciphertext")) == b"text"
    assert result == expected


@pytest.mark.parametrize(
    ("path", "in_item", "beside"),
    [
        ("encrypt/k", {"nonce": ""}, {"plaintext": OTHER, "key_version": 0}),
        ("decrypt/k", {}, {"ciphertext": "a"}),
        ("hmac/k", {}, {"input": OTHER}),
        ("encrypt/k", {"key_version": 1}, {"key_version": 1, "padding_scheme": "oaep"}),
        ("sign/s", {"key_version": 1}, {"key_version": 1}),
    ],
)
async def test_placeholder_repeated_or_inherited_field_causes_no_warning(transit, items, path, in_item, beside):
    response, _ = await transit.batch(path, [items[path] | in_item], **beside)
    assert response.warnings == []


@pytest.mark.parametrize(
    ("in_item", "beside", "message"),
    [
        ({}, {"associated_data": OTHER}, "set it in each item"),
        ({"associatedData": OTHER}, {}, 'did you mean "associated_data"'),
        ({}, {"context": OTHER}, "would not make the new key derived"),
    ],
)
async def test_batch_that_would_lose_its_binding_is_rejected_and_creates_no_key(transit, in_item, beside, message):
    batch = [{"plaintext": TEXT, "associated_data": OTHER}, {"plaintext": TEXT, **in_item}]
    assert message in await transit.expect_error("update", "encrypt/k", batch_input=batch, **beside)
    assert await transit.request("read", "keys/k") is None


async def test_batch_whose_items_all_have_their_binding_may_repeat_it_beside_them(transit):
    binding = {"associated_data": OTHER, "context": OTHER}
    _, (result,) = await transit.batch("encrypt/k", [{"plaintext": TEXT, "associatedData": None, **binding}], **binding)
    assert (await transit.post("decrypt/k", ciphertext=result["ciphertext"], **binding))["plaintext"] == TEXT


async def test_warnings_are_limited_in_number_and_length(transit, items):
    response, _ = await transit.batch("hmac/k", [items["hmac/k"] | {f"{n}{'a' * 500}": 1} for n in range(50)])
    assert len(response.warnings) == 8
    assert max(map(len, response.warnings)) < 120
