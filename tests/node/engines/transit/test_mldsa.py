"""ML-DSA keys in transit."""

import base64
import hashlib
import json

import pytest
from support.harness.transit import b64

from strongroom_node.engines.transit.exported import restore_exported_key
from strongroom_node.sdk.crypto.mldsa import PRIVATE_KEY_CLASSES, PUBLIC_KEY_CLASSES

OPEN = {"exportable": True, "allow_plaintext_backup": True}


def decode_signature(response):
    return base64.b64decode(response["signature"].removeprefix("vault:v1:"))


@pytest.mark.parametrize("number", [44, 65, 87])
async def test_signature_verifies_with_the_raw_public_key_and_the_exported_seed(transit, number):
    key = await transit.key(type=f"mldsa-{number}", **OPEN)
    raw = base64.b64decode(key["keys"]["1"]["public_key"])
    signed = await transit.post("sign/k", input=b64(b"message"))
    PUBLIC_KEY_CLASSES[number].from_public_bytes(raw).verify(decode_signature(signed), b"message")
    for message, is_valid in ((b"message", True), (b"massage", False)):
        assert await transit.post("verify/k", input=b64(message), signature=signed["signature"]) == {"valid": is_valid}
    assert await transit.post("verify/k", input="", signature="vault:v1:YQ==") == {"valid": False}
    seed = base64.b64decode((await transit.get("export/signing-key/k"))["keys"]["1"])
    assert PRIVATE_KEY_CLASSES[number].from_seed_bytes(seed).public_key().public_bytes_raw() == raw


async def test_signature_of_an_external_mu_verifies_against_the_message(transit):
    raw = base64.b64decode((await transit.key(type="mldsa-44"))["keys"]["1"]["public_key"])
    mu = hashlib.shake_256(hashlib.shake_256(raw).digest(64) + b"\0\0message").digest(64)
    signed = await transit.post("sign/k/mldsa-mu", input=b64(mu), prehashed=True)
    assert await transit.post("verify/k", input=b64(b"message"), signature=signed["signature"]) == {"valid": True}


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("sign/k/mldsa-mu", {"input": b64(bytes(64))}, "requires prehashed=true"),
        ("sign/edwards/mldsa-mu", {"input": b64(bytes(64)), "prehashed": True}, "ML-DSA compatible key"),
        ("sign/k/mldsa-mu", {"input": b64(bytes(63)), "prehashed": True}, "must be 64 bytes, got 63"),
        ("verify/k/mldsa-mu", {"signature": "vault:v1:YQ==", "prehashed": True}, "does not support verification"),
        ("keys/new", {"type": "ml-dsa"}, "parameter_set must be 44, 65 or 87"),
        ("keys/new", {"type": "mldsa-44", "parameter_set": "65"}, "contradicts"),
        ("keys/new", {"type": "mldsa-44", "derived": True}, "not supported for keys of type mldsa-44"),
    ],
)
async def test_invalid_request_is_rejected(transit, path, fields, message):
    await transit.key(type="mldsa-44")
    await transit.key("edwards", type="ed25519")
    assert message in await transit.expect_error("update", path, **fields)


async def test_key_created_with_vaults_name_for_ml_dsa_is_read_back_with_that_type_name(transit):
    await transit.key(type="ml-dsa", parameter_set="65")
    await transit.post("keys/k/rotate")
    key = await transit.get("keys/k")
    assert (key["type"], key["parameter_set"], key["keys"]["2"]["name"]) == ("ml-dsa", "65", "mldsa-65")


async def test_parameter_set_is_ignored_with_a_warning_for_a_non_mldsa_key(transit):
    response = await transit.request("update", "keys/k", {"type": "ed25519", "parameter_set": "65"})
    assert response.warnings == ["parameter_set is ignored: it does not apply to key type ed25519"]


@pytest.mark.parametrize(
    ("public_key", "message"), [("", "unsupported key type"), (b64(bytes(1952)), "parts do not match")]
)
async def test_restore_rejects_a_backup_of_a_vault_cmac_key_or_with_a_mismatched_public_key(
    transit, public_key, message
):
    await transit.key(type="mldsa-65", **OPEN)
    backup = json.loads(base64.b64decode((await transit.get("backup/k"))["backup"]))
    backup["policy"]["keys"]["1"]["public_key"] = public_key
    assert message in await transit.expect_error("update", "restore/copy", backup=b64(json.dumps(backup).encode()))


async def test_exported_seed_restores_the_key(transit):
    key = await transit.key(type="mldsa-87", **OPEN)
    seed = (await transit.get("export/signing-key/k"))["keys"]["1"]
    document = {"type": "mldsa-87", "versions": [{"created": 1, "key": seed, "hmac_key": b64(bytes(32))}]}
    await restore_exported_key(transit.engine, "copy", document, force=False)
    assert (await transit.get("keys/copy"))["keys"]["1"]["public_key"] == key["keys"]["1"]["public_key"]
