"""Keys: made, read, listed, configured, rotated, trimmed, put aside, deleted."""

import asyncio

import pytest
from support.harness.mounted import json_of

from strongroom_node.engines.transit import record
from strongroom_node.engines.transit.key_types import KEY_TYPES, KeyFamily
from strongroom_node.sdk.errors import BadRequest

DEFAULTS = {
    "allow_plaintext_backup": False,
    "auto_rotate_period": 0,
    "deletion_allowed": False,
    "derived": False,
    "exportable": False,
    "imported_key": False,
    "keys": {"1": 1_700_000_000},
    "latest_version": 1,
    "min_available_version": 0,
    "min_decryption_version": 1,
    "min_encryption_version": 0,
    "name": "k",
    "soft_deleted": False,
    "supports_decryption": True,
    "supports_derivation": True,
    "supports_encryption": True,
    "supports_signing": False,
    "type": "aes256-gcm96",
}


async def test_a_new_key_is_described(transit):
    assert await transit.key() == DEFAULTS
    assert await transit.get("keys/k") == DEFAULTS
    assert await transit.get("keys/none") is None


async def test_an_existing_key_is_left_alone(transit):
    await transit.key()
    response = await transit.request("update", "keys/k", {"type": "rsa-2048", "exportable": True})
    assert json_of(response) == DEFAULTS
    assert response.warnings == ["key k already existed"]


@pytest.mark.parametrize(
    "kind", [kind for kind in KEY_TYPES.values() if kind.family is not KeyFamily.RSA], ids=lambda k: k.name
)
async def test_every_type(transit, kind):
    made = await transit.key(type=kind.name, **({"key_size": 64} if kind.name == "hmac" else {}))
    assert made["type"] == kind.name
    assert made["supports_signing"] == kind.signs
    if kind.signs:
        assert made["keys"]["1"]["name"] == kind.label
        assert made["keys"]["1"]["creation_time"] == "2023-11-14T22:13:20Z"
        assert made["keys"]["1"]["certificate_chain"] == ""
    if kind.name == "hmac":
        assert made["key_size"] == 64
        assert "keys" not in made


@pytest.mark.integration
@pytest.mark.parametrize("bits", [2048, 3072])
async def test_rsa_keys_are_made_off_the_event_loop(transit, bits):
    made = await transit.key(type=f"rsa-{bits}")
    assert made["keys"]["1"]["public_key"].startswith("-----BEGIN PUBLIC KEY-----\n")
    assert transit.system.blocking_calls == 1
    await transit.post("keys/k/rotate")
    assert transit.system.blocking_calls == 2


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({"type": "des"}, "unknown key type des"),
        ({"type": ""}, "unknown key type "),
        ({"convergent_encryption": True}, "convergent encryption requires derivation to be enabled"),
        ({"type": "rsa-2048", "derived": True}, "not supported for keys of type rsa-2048"),
        ({"type": "ecdsa-p256", "derived": True}, "not supported for keys of type ecdsa-p256"),
        ({"type": "hmac", "derived": True, "key_size": 32}, "not supported for keys of type hmac"),
        ({"type": "ed25519", "derived": True, "convergent_encryption": True}, "convergent encryption not supported"),
        ({"auto_rotate_period": "30m"}, "auto rotate period must be 0 to disable or at least an hour"),
        ({"type": "hmac"}, "invalid key_size 0"),
        ({"type": "hmac", "key_size": 31}, "invalid key_size 31"),
        ({"type": "hmac", "key_size": 513}, "invalid key_size 513"),
        ({"key_size": 32}, "key_size is not valid for algorithm aes256-gcm96"),
        ({"context": "%"}, "failed to base64-decode context"),
    ],
)
async def test_options_that_do_not_fit(transit, fields, told):
    assert told in await transit.expect_error("update", "keys/k", **fields)
    assert await transit.get("keys/k") is None


async def test_names_are_listed_in_pages(transit):
    for name in ("b", "a", "c"):
        await transit.key(name)
    assert (await transit.body("list", "keys/"))["keys"] == ["a", "b", "c"]
    assert (await transit.body("list", "keys/", {"after": "a", "limit": 1}))["keys"] == ["b"]


async def test_of_many_that_make_a_key_at_once_one_wins(transit):
    made = await asyncio.gather(*(transit.key(type="ed25519") for _ in range(10)))
    assert len({one["keys"]["1"]["public_key"] for one in made}) == 1


# --- configuration


async def test_what_is_given_is_set(transit):
    await transit.key()
    await transit.post("keys/k/rotate")
    given = {
        "min_decryption_version": 2,
        "min_encryption_version": 2,
        "deletion_allowed": True,
        "exportable": True,
        "allow_plaintext_backup": True,
        "auto_rotate_period": 7200,
    }
    assert (await transit.post("keys/k/config", **given)).items() >= given.items()
    assert (await transit.post("keys/k/config")).items() >= given.items()
    assert (await transit.get("keys/k"))["keys"].keys() == {"2"}


async def test_two_permissions_are_never_taken_back(transit):
    await transit.key()
    await transit.post("keys/k/config", exportable=True, allow_plaintext_backup=True, deletion_allowed=True)
    after = await transit.post("keys/k/config", exportable=False, allow_plaintext_backup=False, deletion_allowed=False)
    assert (after["exportable"], after["allow_plaintext_backup"], after["deletion_allowed"]) == (True, True, False)


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({"min_decryption_version": 4}, "cannot set min decryption version of 4, latest key version is 3"),
        ({"min_decryption_version": -1}, "min decryption version cannot be negative"),
        ({"min_encryption_version": 4}, "cannot set min encryption version of 4, latest key version is 3"),
        ({"min_encryption_version": -1}, "min encryption version cannot be negative"),
        ({"min_decryption_version": 3, "min_encryption_version": 2}, "must be greater than or equal to"),
        ({"auto_rotate_period": 10}, "auto rotate period must be 0 to disable or at least an hour"),
    ],
)
async def test_minimums_that_do_not_fit(transit, fields, told):
    before = await _three_versions(transit)
    assert told in await transit.expect_error("update", "keys/k/config", **fields)
    assert await transit.get("keys/k") == before


async def test_a_minimum_of_zero_becomes_one(transit):
    await transit.key()
    response = await transit.request("update", "keys/k/config", {"min_decryption_version": 0})
    assert json_of(response)["min_decryption_version"] == 1
    assert len(response.warnings) == 1


async def test_unknown_keys_are_told_as_vault_tells_them(transit):
    for operation, path, fields, told in (
        ("update", "keys/none/config", {}, "no existing key named none could be found"),
        ("update", "keys/none/rotate", {}, "key not found"),
        ("update", "keys/none/trim", {"min_available_version": 1}, "invalid key name"),
        ("delete", "keys/none", {}, "error deleting policy none: could not delete key; not found"),
    ):
        assert await transit.expect_error(operation, path, **fields) == told


async def _three_versions(transit):
    await transit.key()
    await transit.post("keys/k/rotate")
    return await transit.post("keys/k/rotate")


async def test_trimming(transit, store):
    await _three_versions(transit)
    trim = "keys/k/trim"
    assert "not set" in await transit.expect_error("update", trim, min_available_version=2)
    await transit.post("keys/k/config", min_encryption_version=2, min_decryption_version=2)
    assert await transit.expect_error("update", trim) == "missing min_available_version"
    assert "greater than minimum encryption" in await transit.expect_error("update", trim, min_available_version=3)
    assert (await transit.post(trim, min_available_version=2))["min_available_version"] == 2
    assert (await transit.post(trim, min_available_version=2))["keys"].keys() == {"2", "3"}
    assert "cannot be decremented" in await transit.expect_error("update", trim, min_available_version=1)
    told = await transit.expect_error("update", "keys/k/config", min_decryption_version=1)
    assert told == "min decryption version should not be less then min available version"
    assert len(transit.view.walk("version")) == 2
    await transit.post("keys/k/rotate")
    assert await transit.decrypt(await transit.encrypt(b"hi")) == b"hi"
    assert (await transit.get("keys/k"))["keys"].keys() == {"2", "3", "4"}


async def test_a_minimum_that_would_leave_nothing_is_refused(transit):
    await _three_versions(transit)
    await transit.post("keys/k/config", min_encryption_version=3)
    told = await transit.expect_error("update", "keys/k/trim", min_available_version=2)
    assert told == "minimum available version cannot be greater than minimum decryption version"
    assert "must be positive" in await transit.expect_error("update", "keys/k/trim", min_available_version=0)


async def test_deleting_needs_permission_and_leaves_nothing(transit):
    await transit.key(auto_rotate_period=3600)
    await transit.post("keys/k/rotate")
    told = await transit.expect_error("delete", "keys/k")
    assert told == "error deleting policy k: deletion is not allowed for this key"
    await transit.post("keys/k/config", deletion_allowed=True)
    assert await transit.request("delete", "keys/k") is None
    assert transit.view.walk() == []


async def test_a_key_has_a_largest_number_of_versions(transit, monkeypatch):
    monkeypatch.setattr(record, "VERSIONS_MAX", 3)
    await _three_versions(transit)
    assert await transit.expect_error("update", "keys/k/rotate") == "the key has 3 versions; trim it first"
    await transit.post("keys/k/config", min_encryption_version=2, min_decryption_version=2)
    await transit.post("keys/k/trim", min_available_version=2)
    assert (await transit.post("keys/k/rotate"))["latest_version"] == 4


async def test_rotations_at_once_add_a_version_each(transit):
    await transit.key(type="ed25519")
    await asyncio.gather(*(transit.post("keys/k/rotate") for _ in range(8)))
    versions = (await transit.get("keys/k"))["keys"]
    assert len({one["public_key"] for one in versions.values()}) == 9


# --- soft deletion


async def test_a_soft_deleted_key_is_of_no_use_until_it_is_restored(transit):
    await transit.key(exportable=True, allow_plaintext_backup=True)
    text = await transit.encrypt(b"hi")
    await transit.key("e", type="ed25519")
    for name in ("k", "e"):
        assert (await transit.body("delete", f"keys/{name}/soft-delete"))["soft_deleted"]
    for operation, path, fields in (
        ("update", "encrypt/k", {"plaintext": "aGk="}),
        ("update", "encrypt/k", {"batch_input": [{"plaintext": "aGk="}]}),
        ("update", "decrypt/k", {"ciphertext": text}),
        ("update", "rewrap/k", {"ciphertext": text}),
        ("update", "datakey/plaintext/k", {}),
        ("update", "hmac/k", {"input": "aGk="}),
        ("update", "verify/k", {"input": "aGk=", "hmac": "vault:v1:aGk="}),
        ("update", "sign/e", {"input": "aGk="}),
        ("update", "keys/k/rotate", {}),
        ("update", "keys/e/csr", {}),
        ("read", "export/encryption-key/k", {}),
        ("read", "backup/k", {}),
    ):
        assert await transit.expect_error(operation, path, **fields) == "refusing to use soft-deleted key"
    assert (await transit.get("keys/k"))["soft_deleted"]
    response = await transit.request("delete", "keys/k/soft-delete")
    assert response.warnings == ["key was already marked as soft deleted"]
    assert not (await transit.post("keys/k/soft-delete-restore"))["soft_deleted"]
    response = await transit.request("update", "keys/k/soft-delete-restore")
    assert response.warnings == ["key was already restored"]
    assert await transit.decrypt(text) == b"hi"


async def test_soft_deleting_what_is_not_there(transit):
    assert await transit.request("delete", "keys/none/soft-delete") is None
    assert await transit.request("update", "keys/none/soft-delete-restore") is None


# --- the mount


async def test_configuration_of_the_mount(transit):
    assert await transit.get("config/keys") == {"disable_upsert": False}
    assert await transit.post("config/keys", disable_upsert=True) == {"disable_upsert": True}
    assert await transit.post("config/keys") == {"disable_upsert": True}
    assert await transit.get("cache-config") == {"size": 0}
    assert await transit.post("cache-config", size=500) == {"size": 500}
    assert await transit.get("cache-config") == {"size": 500}
    assert await transit.get("config/keys") == {"disable_upsert": True}
    for size in (-1, 1, 9):
        assert "size must be 0 or" in await transit.expect_error("update", "cache-config", size=size)


async def test_random_bytes_and_hashes(transit):
    assert len((await transit.post("random/8", format="hex"))["random_bytes"]) == 16
    assert (await transit.post("hash/sha2-256", input="aGk="))["sum"].startswith("8f434346648f6b96")
    with pytest.raises(BadRequest):
        await transit.request("update", "random/0")
