"""Key lifecycle: create, read, list, configure, rotate, trim, soft-delete and delete."""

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


async def test_new_key_has_the_default_settings(transit):
    assert await transit.key() == DEFAULTS
    assert await transit.get("keys/k") == DEFAULTS
    assert await transit.get("keys/none") is None


async def test_creating_an_existing_key_changes_nothing_and_warns(transit):
    await transit.key()
    response = await transit.request("update", "keys/k", {"type": "aes256-gcm96", "exportable": True})
    assert json_of(response) == DEFAULTS
    assert response.warnings == ["key k already existed"]


@pytest.mark.parametrize(
    ("existing", "requested", "field"),
    [
        ({}, {"type": "ed25519"}, "type"),
        ({"type": "ed25519"}, {"type": "aes256-gcm96"}, "type"),
        ({"type": "mldsa-44"}, {"type": "ml-dsa", "parameter_set": "65"}, "type"),
        ({}, {"derived": True}, "derived"),
        ({"derived": True}, {"derived": True, "convergent_encryption": True}, "convergent_encryption"),
        ({"type": "hmac", "key_size": 32}, {"type": "hmac", "key_size": 64}, "key_size"),
    ],
)
async def test_creating_an_existing_key_of_another_kind_is_rejected(transit, existing, requested, field):
    key = await transit.key(**existing)
    assert f"differs in {field}," in await transit.expect_error("update", "keys/k", **requested)
    for repeated in (existing, {"derived": False, "convergent_encryption": False, "key_size": 0}):
        assert await transit.key(**repeated) == key


@pytest.mark.parametrize(
    "kind",
    [kind for kind in KEY_TYPES.values() if kind.family not in {KeyFamily.RSA, KeyFamily.EXTERNAL}],
    ids=lambda k: k.name,
)
async def test_every_key_type_can_be_created(transit, kind):
    data = await transit.key(type=kind.name, **({"key_size": 64} if kind.name == "hmac" else {}))
    assert data["type"] == kind.name
    assert data["supports_signing"] == kind.signs
    if kind.signs:
        assert data["keys"]["1"]["name"] == kind.label
        assert data["keys"]["1"]["creation_time"] == "2023-11-14T22:13:20Z"
        assert data["keys"]["1"]["certificate_chain"] == ""
    if kind.name == "hmac":
        assert data["key_size"] == 64
        assert "keys" not in data


@pytest.mark.integration
@pytest.mark.parametrize("bits", [2048, 3072])
async def test_rsa_keys_are_generated_off_the_event_loop(transit, bits):
    data = await transit.key(type=f"rsa-{bits}")
    assert data["keys"]["1"]["public_key"].startswith("-----BEGIN PUBLIC KEY-----\n")
    assert transit.system.blocking_calls == 1
    await transit.post("keys/k/rotate")
    assert transit.system.blocking_calls == 2


@pytest.mark.parametrize(
    ("fields", "message"),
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
async def test_invalid_key_options_are_rejected(transit, fields, message):
    assert message in await transit.expect_error("update", "keys/k", **fields)
    assert await transit.get("keys/k") is None


async def test_key_list_supports_pagination(transit):
    for name in ("b", "a", "c"):
        await transit.key(name)
    assert (await transit.body("list", "keys/"))["keys"] == ["a", "b", "c"]
    assert (await transit.body("list", "keys/", {"after": "a", "limit": 1}))["keys"] == ["b"]


async def test_concurrent_creations_yield_one_key(transit):
    keys = await asyncio.gather(*(transit.key(type="ed25519") for _ in range(10)))
    assert len({key["keys"]["1"]["public_key"] for key in keys}) == 1


# --- configuration


async def test_key_config_write_sets_the_provided_fields(transit):
    await transit.key()
    await transit.post("keys/k/rotate")
    fields = {
        "min_decryption_version": 2,
        "min_encryption_version": 2,
        "deletion_allowed": True,
        "exportable": True,
        "allow_plaintext_backup": True,
        "auto_rotate_period": 7200,
    }
    assert (await transit.post("keys/k/config", **fields)).items() >= fields.items()
    assert (await transit.post("keys/k/config")).items() >= fields.items()
    assert (await transit.get("keys/k"))["keys"].keys() == {"2"}


async def test_exportable_and_allow_plaintext_backup_cannot_be_turned_off(transit):
    await transit.key()
    await transit.post("keys/k/config", exportable=True, allow_plaintext_backup=True, deletion_allowed=True)
    after = await transit.post("keys/k/config", exportable=False, allow_plaintext_backup=False, deletion_allowed=False)
    assert (after["exportable"], after["allow_plaintext_backup"], after["deletion_allowed"]) == (True, True, False)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"min_decryption_version": 4}, "cannot set min decryption version of 4, latest key version is 3"),
        ({"min_decryption_version": -1}, "min decryption version cannot be negative"),
        ({"min_encryption_version": 4}, "cannot set min encryption version of 4, latest key version is 3"),
        ({"min_encryption_version": -1}, "min encryption version cannot be negative"),
        ({"min_decryption_version": 3, "min_encryption_version": 2}, "must be greater than or equal to"),
        ({"auto_rotate_period": 10}, "auto rotate period must be 0 to disable or at least an hour"),
    ],
)
async def test_invalid_key_config_is_rejected(transit, fields, message):
    before = await _create_three_versions(transit)
    assert message in await transit.expect_error("update", "keys/k/config", **fields)
    assert await transit.get("keys/k") == before


async def test_min_decryption_version_of_zero_becomes_one(transit):
    await transit.key()
    response = await transit.request("update", "keys/k/config", {"min_decryption_version": 0})
    assert json_of(response)["min_decryption_version"] == 1
    assert len(response.warnings) == 1


async def test_missing_key_errors_match_vault(transit):
    for operation, path, fields, message in (
        ("update", "keys/none/config", {}, "no existing key named none could be found"),
        ("update", "keys/none/rotate", {}, "key not found"),
        ("update", "keys/none/trim", {"min_available_version": 1}, "invalid key name"),
        ("delete", "keys/none", {}, "error deleting policy none: could not delete key; not found"),
    ):
        assert await transit.expect_error(operation, path, **fields) == message


async def _create_three_versions(transit):
    await transit.key()
    await transit.post("keys/k/rotate")
    return await transit.post("keys/k/rotate")


async def test_trim_deletes_versions_below_min_available_version(transit, store):
    await _create_three_versions(transit)
    trim = "keys/k/trim"
    assert "not set" in await transit.expect_error("update", trim, min_available_version=2)
    await transit.post("keys/k/config", min_encryption_version=2, min_decryption_version=2)
    assert await transit.expect_error("update", trim) == "missing min_available_version"
    assert "greater than minimum encryption" in await transit.expect_error("update", trim, min_available_version=3)
    assert (await transit.post(trim, min_available_version=2))["min_available_version"] == 2
    assert (await transit.post(trim, min_available_version=2))["keys"].keys() == {"2", "3"}
    assert "cannot be decremented" in await transit.expect_error("update", trim, min_available_version=1)
    error = await transit.expect_error("update", "keys/k/config", min_decryption_version=1)
    assert error == "min decryption version should not be less then min available version"
    assert len(transit.view.walk("version")) == 2
    await transit.post("keys/k/rotate")
    assert await transit.decrypt(await transit.encrypt(b"hi")) == b"hi"
    assert (await transit.get("keys/k"))["keys"].keys() == {"2", "3", "4"}


async def test_trim_above_min_decryption_version_is_rejected(transit):
    await _create_three_versions(transit)
    await transit.post("keys/k/config", min_encryption_version=3)
    error = await transit.expect_error("update", "keys/k/trim", min_available_version=2)
    assert error == "minimum available version cannot be greater than minimum decryption version"
    assert "must be positive" in await transit.expect_error("update", "keys/k/trim", min_available_version=0)


async def test_delete_requires_deletion_allowed_and_removes_all_records(transit):
    await transit.key(auto_rotate_period=3600)
    await transit.post("keys/k/rotate")
    error = await transit.expect_error("delete", "keys/k")
    assert error == "error deleting policy k: deletion is not allowed for this key"
    await transit.post("keys/k/config", deletion_allowed=True)
    assert "erased permanently" in (await transit.request("delete", "keys/k")).warnings[0]
    assert transit.view.walk() == []


async def test_rotation_fails_at_the_version_limit_until_the_key_is_trimmed(transit, monkeypatch):
    monkeypatch.setattr(record, "VERSIONS_MAX", 3)
    await _create_three_versions(transit)
    assert await transit.expect_error("update", "keys/k/rotate") == "the key has 3 versions; trim it first"
    await transit.post("keys/k/config", min_encryption_version=2, min_decryption_version=2)
    await transit.post("keys/k/trim", min_available_version=2)
    assert (await transit.post("keys/k/rotate"))["latest_version"] == 4


async def test_concurrent_rotations_each_add_a_version(transit):
    await transit.key(type="ed25519")
    await asyncio.gather(*(transit.post("keys/k/rotate") for _ in range(8)))
    versions = (await transit.get("keys/k"))["keys"]
    assert len({version["public_key"] for version in versions.values()}) == 9


# --- soft deletion


async def test_soft_deleted_key_is_unusable_until_it_is_restored(transit):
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


async def test_soft_delete_of_a_missing_key_is_a_no_op(transit):
    assert await transit.request("delete", "keys/none/soft-delete") is None
    assert await transit.request("update", "keys/none/soft-delete-restore") is None


# --- the mount


async def test_config_keys_and_cache_config_return_the_written_settings(transit):
    assert await transit.get("config/keys") == {"disable_upsert": False}
    assert await transit.post("config/keys", disable_upsert=True) == {"disable_upsert": True}
    assert await transit.post("config/keys") == {"disable_upsert": True}
    assert await transit.get("cache-config") == {"size": 0}
    assert await transit.post("cache-config", size=500) == {"size": 500}
    assert await transit.get("cache-config") == {"size": 500}
    assert await transit.get("config/keys") == {"disable_upsert": True}
    for size in (-1, 1, 9):
        assert "size must be 0 or" in await transit.expect_error("update", "cache-config", size=size)


async def test_random_returns_the_requested_number_of_bytes_and_hash_returns_the_digest(transit):
    assert len((await transit.post("random/8", format="hex"))["random_bytes"]) == 16
    assert (await transit.post("hash/sha2-256", input="aGk="))["sum"].startswith("8f434346648f6b96")
    with pytest.raises(BadRequest):
        await transit.request("update", "random/0")


@pytest.mark.parametrize(("change", "message"), [("replace", "key not found"), ("soft-delete", "soft-deleted")])
async def test_rotation_fails_if_the_key_is_replaced_or_soft_deleted_meanwhile(transit, monkeypatch, change, message):
    await transit.key()
    await transit.post("keys/k/config", deletion_allowed=True)
    generate_key_material = transit.engine.generate_key_material

    async def change_key(*arguments):
        monkeypatch.undo()
        await transit.request("delete", "keys/k" if change == "replace" else "keys/k/soft-delete")
        if change == "replace":
            await transit.key(type="ed25519")
        return await generate_key_material(*arguments)

    monkeypatch.setattr(transit.engine, "generate_key_material", change_key)
    with pytest.raises(BadRequest, match=message):
        await transit.post("keys/k/rotate")
