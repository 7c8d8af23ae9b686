"""A trim waits until no client can still encrypt with a cached older version."""

import pytest


async def rotate_and_retire(transit, version):
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_decryption_version=version, min_encryption_version=version)


@pytest.mark.parametrize("key_type", ["aes128-gcm96", "aes256-gcm96"])
async def test_trim_of_a_cacheable_key_is_rejected_until_the_oldest_kept_version_is_an_hour_old(
    transit, clock, key_type
):
    await transit.key(type=key_type, exportable=True)
    ciphertext = await transit.encrypt(b"text")
    clock.advance(86_400)
    await rotate_and_retire(transit, 2)
    clock.advance(3599)
    message = await transit.expect_error("update", "keys/k/trim", min_available_version=2)
    assert "wait 1 seconds, count the ciphertexts" in message
    await transit.post("keys/k/config", min_decryption_version=1)
    assert await transit.decrypt(ciphertext) == b"text"
    await rotate_and_retire(transit, 3)
    clock.advance(1)
    assert (await transit.post("keys/k/trim", min_available_version=2))["min_available_version"] == 2
    assert "version 3 is less" in await transit.expect_error("update", "keys/k/trim", min_available_version=3)


@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"exportable": True, "derived": True},
        {"exportable": True, "type": "chacha20-poly1305"},
        {"exportable": True, "type": "ed25519"},
    ],
)
async def test_key_that_no_client_encrypts_with_is_trimmed_at_once(transit, settings):
    await transit.key(**settings)
    await rotate_and_retire(transit, 2)
    assert (await transit.post("keys/k/trim", min_available_version=2))["min_available_version"] == 2


async def test_trim_that_removes_no_version_does_not_wait(transit):
    await transit.key(exportable=True)
    await rotate_and_retire(transit, 2)
    assert (await transit.post("keys/k/trim", min_available_version=1))["min_available_version"] == 1
