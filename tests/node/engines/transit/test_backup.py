"""Backup and restore, including invalid backups.

`tests/compat/test_transit_peer.py` tests them against another server.
"""

import base64
import copy
import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.harness.transit import b64

from strongroom_node.engines.transit import exported, gojson, record, versions
from strongroom_node.sdk.errors import BadRequest, BadRequestAs500

BACKUP_ALLOWED = {"exportable": True, "allow_plaintext_backup": True}


async def read_backup(transit, name="k"):
    return (await transit.get(f"backup/{name}"))["backup"]


def decode_backup(backup):
    return json.loads(base64.b64decode(backup))


def encode_backup(document):
    return b64(json.dumps(document).encode())


@pytest.mark.parametrize("kind", ["aes128-gcm96", "xchacha20-poly1305", "rsa-2048"])
async def test_ciphertexts_of_all_versions_decrypt_after_a_restore(transit, other, kind):
    await transit.key(type=kind, **BACKUP_ALLOWED)
    texts = [await transit.encrypt(b"1")]
    await transit.post("keys/k/rotate")
    texts.append(await transit.encrypt(b"2"))
    await transit.post("keys/k/config", min_decryption_version=2)
    backup = await read_backup(transit)
    await other.request("update", "restore", {"backup": backup})
    assert await other.decrypt(texts[1]) == b"2"
    assert "too old" in await other.expect_error("update", "decrypt/k", ciphertext=texts[0])
    await other.post("keys/k/config", min_decryption_version=1)
    assert [await other.decrypt(text) for text in texts] == [b"1", b"2"]
    restored = await other.get("keys/k")
    assert restored["restore_info"]["version"] == restored["backup_info"]["version"] == 2
    assert restored["keys"] == (await other.post("keys/k/config"))["keys"]


@pytest.mark.parametrize("kind", ["ed25519", "ecdsa-p256", "ecdsa-p521", "rsa-2048", "hmac"])
async def test_signatures_and_hmacs_verify_after_a_restore(transit, other, kind):
    await transit.key(type=kind, **BACKUP_ALLOWED, **({"key_size": 77} if kind == "hmac" else {}))
    path, field = ("hmac", "hmac") if kind == "hmac" else ("sign", "signature")
    output = (await transit.post(f"{path}/k", input="aGk="))[field]
    await other.request("update", "restore/copy", {"backup": await read_backup(transit)})
    assert (await other.post("verify/copy", input="aGk=", **{field: output}))["valid"]
    output = (await other.post(f"{path}/copy", input="aGk="))[field]
    assert (await transit.post("verify/k", input="aGk=", **{field: output}))["valid"]
    mac = (await transit.post("hmac/k", input="aGk="))["hmac"]
    assert (await other.post("hmac/copy", input="aGk="))["hmac"] == mac


async def test_restore_preserves_the_key_settings(transit, other):
    await transit.key(derived=True, convergent_encryption=True, auto_rotate_period="24h", **BACKUP_ALLOWED)
    for _ in range(3):
        await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_encryption_version=3, min_decryption_version=2, deletion_allowed=True)
    await transit.post("keys/k/trim", min_available_version=2)
    text = await transit.encrypt(b"hi", context="YQ==")
    await other.request("update", "restore", {"backup": await read_backup(transit)})
    before, after = await transit.get("keys/k"), await other.get("keys/k")
    del after["restore_info"]
    assert before == after
    assert text == await other.encrypt(b"hi", context="YQ==")
    await other.post("keys/k/rotate")
    second_backup = await read_backup(other)
    await other.request("update", "restore/again", {"backup": second_backup})
    assert await other.decrypt(text, "again", context="YQ==") == b"hi"
    assert len(other.view.walk("due")) == 2


async def test_key_read_includes_backup_info(transit, clock):
    await transit.key(**BACKUP_ALLOWED)
    assert "backup_info" not in await transit.get("keys/k")
    await read_backup(transit)
    assert (await transit.get("keys/k"))["backup_info"] == {"time": "2023-11-14T22:13:20Z", "version": 1}


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({}, "exporting is disallowed on the policy"),
        ({"exportable": True}, "plaintext backup is disallowed on the policy"),
        ({"allow_plaintext_backup": True}, "exporting is disallowed on the policy"),
    ],
)
async def test_backup_requires_exportable_and_allow_plaintext_backup(transit, config, message):
    await transit.key(**config)
    assert await transit.expect_error("read", "backup/k") == message
    assert await transit.expect_error("read", "backup/none") == 'key "none" not found'


async def test_restore_overwrites_an_existing_key_only_with_force(transit):
    await transit.key(**BACKUP_ALLOWED, auto_rotate_period=3600)
    backup = await read_backup(transit)
    await transit.post("keys/k/rotate")
    text = await transit.encrypt(b"hi")
    assert await transit.expect_error("update", "restore", backup=backup) == 'key "k" already exists'
    assert await transit.expect_error("update", "restore/k", backup=backup) == 'key "k" already exists'
    assert await transit.decrypt(text) == b"hi"
    await transit.request("update", "restore", {"backup": backup, "force": True})
    assert (await transit.get("keys/k"))["latest_version"] == 1
    assert len(transit.view.walk("version")) == 1
    assert len(transit.view.walk("due")) == 1


async def test_restore_takes_the_name_from_the_path_or_the_body(transit):
    await transit.key(**BACKUP_ALLOWED)
    backup = await read_backup(transit)
    await transit.request("update", "restore/url", {"backup": backup})
    await transit.request("update", "restore", {"backup": backup, "name": "body"})
    assert (await transit.body("list", "keys/"))["keys"] == ["body", "k", "url"]


def set_in(*path, value):
    def change(document):
        parent = document
        for name in path[:-1]:
            parent = parent[name]
        parent[path[-1]] = value

    return change


KEY1 = ("policy", "keys", "1")


@pytest.mark.parametrize(
    "change",
    [
        set_in("policy", value=None),
        set_in("archived_keys", value={}),
        set_in("policy", "type", value=99),
        set_in("policy", "type", value="0"),
        set_in("policy", "type", value=1),
        set_in("policy", "latest_version", value=0),
        set_in("policy", "latest_version", value=9),
        set_in("policy", "latest_version", value=1 << 62),
        set_in("policy", "latest_version", value=True),
        set_in("policy", value={"type": 0, "latest_version": 1 << 40, "min_available_version": 1 << 40, "keys": {}}),
        set_in("policy", "min_available_version", value=-1),
        set_in("policy", "min_decryption_version", value=0),
        set_in("policy", "min_decryption_version", value=2),
        set_in("policy", "min_encryption_version", value=2),
        set_in("policy", "auto_rotate_period", value=5),
        set_in("policy", "auto_rotate_period", value=-(10**15)),
        set_in("policy", "type", value=False),
        set_in(*KEY1, "certificate_chain", value=["AAAA"] * 17),
        set_in(*KEY1, "certificate_chain", value=[b64(bytes(100_000))]),
        set_in("policy", "derived", value="yes"),
        set_in("policy", "version_template", value="x:{{version}}:"),
        set_in(*KEY1, "key", value="AAAA"),
        set_in(*KEY1, "key", value=None),
        set_in(*KEY1, "key", value="%"),
        set_in(*KEY1, "hmac_key", value=""),
        set_in(*KEY1, "hmac_key", value=b64(bytes(1000))),
        set_in(*KEY1, value=5),
    ],
)
async def test_backup_with_an_invalid_field_is_rejected(transit, change):
    await transit.key(**BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    change(document)
    assert await transit.expect_error("update", "restore/x", backup=encode_backup(document))
    assert await transit.get("keys/x") is None


@pytest.mark.parametrize(
    "change",
    [
        {"kdf": 9},
        {"kdf": -1},
        {"convergent_encryption": True},
    ],
)
async def test_backup_with_an_unsupported_kdf_is_rejected(transit, change):
    await transit.key(derived=True, **BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    document["policy"].update(change)
    assert await transit.expect_error("update", "restore/x", backup=encode_backup(document))


async def test_backup_of_a_convergent_key_with_the_counter_kdf_is_rejected(transit):
    await transit.key(derived=True, convergent_encryption=True, **BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    document["policy"]["kdf"] = 0
    assert "requires the HKDF" in await transit.expect_error("update", "restore/x", backup=encode_backup(document))


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        ("ecdsa-p256", "ec_d", 1),
        ("ecdsa-p256", "ec_d", 0),
        ("ecdsa-p256", "ec_d", -5),
        ("ecdsa-p256", "ec_x", 1),
        ("ecdsa-p256", "ec_y", 1 << 4000),
        ("ed25519", "key", b64(bytes(64))),
        ("ed25519", "key", b64(bytes(32))),
        ("rsa-2048", "rsa_key", {}),
        ("rsa-2048", "rsa_key", {"N": 15, "E": 3, "D": 3, "Primes": [3, 5]}),
        ("rsa-2048", "rsa_key", {"N": 1, "E": 1, "D": 1, "Primes": [1, 1]}),
        ("rsa-2048", "rsa_key", {"N": 0, "E": 0, "D": 0, "Primes": [0, 0]}),
        ("rsa-2048", "rsa_key", {"N": -1, "E": -1, "D": -1, "Primes": [-1, 1]}),
        ("rsa-2048", "rsa_key", {"N": 8, "E": 3, "D": 3, "Primes": [2, 2, 2]}),
    ],
)
async def test_backup_with_invalid_key_material_is_rejected(transit, kind, name, value):
    await transit.key(type=kind, **BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    document["policy"]["keys"]["1"][name] = value
    assert await transit.expect_error("update", "restore/x", backup=encode_backup(document))


@pytest.mark.integration
@pytest.mark.parametrize("name", ["N", "E", "D"])
async def test_backup_with_inconsistent_rsa_numbers_is_rejected(transit, name):
    await transit.key(type="rsa-2048", **BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    document["policy"]["keys"]["1"]["rsa_key"][name] += 2
    error = await transit.expect_error("update", "restore/x", backup=encode_backup(document))
    assert "are inconsistent" in error or "cannot be read" in error


@pytest.mark.parametrize(
    "text", ["", "%", "AAAA", b64(b"[]"), b64(b"null"), b64(b"5"), b64(b"{}"), b64(b"[" * 100_000), b64(b"9" * 100_000)]
)
async def test_malformed_backup_is_rejected(transit, text):
    assert await transit.expect_error("update", "restore/x", backup=text)


@pytest.fixture(scope="module")
def documents():
    """Return one decoded backup for each key family."""
    import asyncio

    from support.harness.clocks import FakeClock
    from support.harness.mounted import build_mount, open_memory
    from support.harness.transit import Transit

    from strongroom_node.engines.transit import ENGINE

    async def create_backups():
        clock = FakeClock()
        store = await open_memory(clock)
        transit = Transit(store, ENGINE, build_mount("transit"), clock)
        backups = []
        for kind in ("aes256-gcm96", "ed25519", "ecdsa-p256", "rsa-2048", "hmac"):
            await transit.key(kind, type=kind, **BACKUP_ALLOWED, **({"key_size": 32} if kind == "hmac" else {}))
            await transit.post(f"keys/{kind}/rotate")
            backups.append(decode_backup(await read_backup(transit, kind)))
        await store.close()
        return backups

    return asyncio.run(create_backups())


JUNK = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.integers(-(1 << 4200), 1 << 4200),
    st.floats(),
    st.text(max_size=5),
    st.lists(st.integers(), max_size=3),
    st.dictionaries(st.text(max_size=3), st.integers(), max_size=2),
)


def walk_paths(value, path=()):
    """Yield the path of every value in a JSON document."""
    inner = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for name, child in inner:
        yield (*path, name)
        yield from walk_paths(child, (*path, name))


@pytest.mark.integration
@settings(max_examples=300, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.data())
def test_mutated_backup_is_either_decoded_or_rejected(documents, data):
    document = copy.deepcopy(data.draw(st.sampled_from(documents)))
    for _ in range(data.draw(st.integers(1, 3))):
        paths = list(walk_paths(document))
        if not paths:
            break
        *path, last = data.draw(st.sampled_from(paths))
        parent = document
        for name in path:
            parent = parent[name]
        if data.draw(st.booleans()):
            parent[last] = data.draw(JUNK)
        elif isinstance(parent, dict):
            del parent[last]
    try:
        _, key, stored = gojson.decode_backup(json.dumps(document).encode())
    except BadRequest:
        return
    assert len(stored) == len(key.creation_times)
    assert all(version.type == key.type for version in stored)
    assert record.decode_key(record.encode(key)) == key
    assert [versions.decode(versions.encode(version)) for version in stored] == stored


@pytest.mark.parametrize("number", [10, 11], ids=["openbao", "vault"])
@pytest.mark.parametrize("size", [32, 48])
async def test_hmac_key_is_restored_with_the_key_type_number_of_vault_or_openbao(transit, number, size):
    await transit.key(type="hmac", key_size=size, **BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    del document["policy"]["Type"]
    document["policy"]["type"] = number
    await transit.request("update", "restore/copy", {"backup": encode_backup(document)})
    assert (await transit.get("keys/copy"))["type"] == "hmac"
    assert await transit.post("hmac/copy", input="aGk=") == await transit.post("hmac/k", input="aGk=")


async def test_backup_without_null_fields_and_with_local_times_is_restored(transit):
    """Vault 2.0 writes no nulls, so a version with only a public key has no `ec_d`."""
    await transit.key(type="ecdsa-p256", **BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    entry = document["policy"]["keys"]["1"]
    document["policy"]["keys"]["1"] = {name: value for name, value in entry.items() if value and name != "ec_d"}
    document["policy"]["backup_info"]["time"] = "1970-01-01T01:00:01.000002003+01:00"
    _, key, (version,) = gojson.decode_backup(json.dumps(document).encode())
    assert (version.secret, key.backup_info.time) == (b"", 1_000_002)


async def test_backup_of_a_vault_managed_key_is_rejected(transit):
    await transit.key(**BACKUP_ALLOWED)
    document = decode_backup(await read_backup(transit))
    document["policy"]["type"] = 10
    assert "unsupported key type" in await transit.expect_error("update", "restore/x", backup=encode_backup(document))


@pytest.mark.parametrize(
    ("fields", "numbers", "warning"),
    [({}, [("type", 10), ("Type", 11)], "for_openbao=true"), ({"for_openbao": True}, [("type", 10)], "")],
)
async def test_hmac_backup_has_the_type_number_of_its_target_server(transit, fields, numbers, warning):
    await transit.key(type="hmac", key_size=32, **BACKUP_ALLOWED)
    response = await transit.request("read", "backup/k", fields)
    policy = decode_backup(response.data["backup"])["policy"]
    assert [(name, value) for name, value in policy.items() if name.lower() == "type"] == numbers
    assert [warning in text for text in response.warnings or ()] == ([True] if warning else [])


async def test_disallowed_backup_and_restore_over_an_existing_key_return_500_as_in_vault(transit):
    await transit.key("closed")
    await transit.key(**BACKUP_ALLOWED)
    with pytest.raises(BadRequestAs500):
        await transit.request("read", "backup/closed", {})
    with pytest.raises(BadRequestAs500):
        await transit.request("update", "restore", {"backup": await read_backup(transit)})


@pytest.mark.parametrize(("kind", "size"), [("hmac", 48), ("xchacha20-poly1305", 32), ("aes256-gcm96", 32)])
def test_exported_key_encoded_as_a_backup_preserves_its_type_and_size(kind, size):
    version = {"created": 1, "key": b64(bytes(size)), "hmac_key": b64(bytes(size))}
    _, key, _ = gojson.decode_backup(exported.encode_as_backup({"type": kind, "versions": [version]}))
    assert (key.type, key.key_size) == (kind, size if kind == "hmac" else 0)
