"""Transit keys of the type external-key."""

import json
from base64 import b64decode, b64encode

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, mldsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.harness.namespaces import create_namespaces
from support.suites.external_key_suite import generate_key

from strongroom_node.engines.transit import batch
from strongroom_node.external_keys.records import CONFIGS
from strongroom_node.runtime.cache_sweeper import CacheSweeper
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable
from strongroom_node.sdk.external_keys import ExternalKeyReplaced

DATA = b64encode(b"data").decode()
OPEN = {"exportable": True, "allow_plaintext_backup": True}
RSA_PUBLIC_KEY = generate_key("rsa").public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


async def create(node, hsm, key, **fields):
    reference = await hsm.register(node, "k", key, ["app"])
    return await post(node, "keys/e", type="external-key", external_key_ref=reference, **fields)


async def post(node, path, **fields):
    response = await node.request("update", f"app/{path}", **fields)
    return response and json.loads(json.dumps(response.data, default=lambda raw: json.loads(bytes(raw))))


@pytest.mark.parametrize(
    ("kind", "key_type", "options"),
    [
        ("rsa", "rsa-2048", {}),
        ("rsa", "rsa-2048", {"signature_algorithm": "pkcs1v15", "hash_algorithm": "sha2-512"}),
        ("rsa", "rsa-2048", {"salt_length": "20"}),
        ("p256", "ecdsa-p256", {"prehashed": True}),
        ("p521", "ecdsa-p521", {"marshaling_algorithm": "jws"}),
        ("ed25519", "ed25519", {}),
        ("mldsa", "mldsa-44", {}),
    ],
)
async def test_signature_verifies_with_the_external_key_and_with_its_exported_public_key(
    node, hsm, kind, key_type, options
):
    await create(node, hsm, mldsa.MLDSA44PrivateKey.generate() if kind == "mldsa" else generate_key(kind))
    data = b64encode(bytes(32)).decode()
    signature = (await post(node, "sign/e", input=data, **options))["signature"]
    public_key = (await node.request("read", "app/export/public-key/e")).data["keys"]["1"]
    await post(node, "keys/local/import", type=key_type, public_key=public_key)
    hsm.is_down = True
    for name in ("e", "local"):
        assert await post(node, f"verify/{name}", input=data, signature=signature, **options) == {"valid": True}
    other = b64encode(b"x" * 32).decode()
    assert await post(node, "verify/e", input=other, signature=signature, **options) == {"valid": False}


async def test_rotation_switches_to_another_external_key_and_old_ciphertexts_can_be_rewrapped(node, hsm):
    assert (await create(node, hsm, generate_key("cipher")))["keys"] == {"1": "hsm:k"}
    old = (await post(node, "encrypt/e", plaintext=DATA, associated_data=DATA))["ciphertext"]
    await post(node, "keys/e/rotate", external_key_ref=await hsm.register(node, "k2", generate_key("cipher"), ["app"]))
    new = (await post(node, "rewrap/e", ciphertext=old, associated_data=DATA))["ciphertext"]
    await post(node, "keys/e/config", min_decryption_version=2)
    items = [{"ciphertext": new, "associated_data": DATA}, {"ciphertext": new}, {"ciphertext": old}]
    results = (await post(node, "decrypt/e", batch_input=items))["batch_results"]
    assert [result["plaintext"] for result in results] == [DATA, "", ""]
    assert "too old" in results[2]["error"]
    data_key = await post(node, "datakey/plaintext/e")
    assert await post(node, "decrypt/e", ciphertext=data_key["ciphertext"]) == {"plaintext": data_key["plaintext"]}


async def test_external_key_batch_has_an_item_limit_and_fails_entirely_during_an_hsm_outage(node, hsm, monkeypatch):
    await create(node, hsm, generate_key("p256"))
    items = [{"input": DATA, "reference": "a"}, {"input": "!"}]
    signed = (await post(node, "sign/e", batch_input=items))["batch_results"]
    assert (signed[0]["reference"], signed[1]["key_version"]) == ("a", 0)
    checks = [{"input": text, "signature": signed[0]["signature"]} for text in (DATA, "")]
    assert [item["valid"] for item in (await post(node, "verify/e", batch_input=checks))["batch_results"]] == [
        True,
        False,
    ]
    hsm.is_down = True
    assert isinstance(await node.expect_error("update", "app/sign/e", batch_input=items), SystemUnreachable)
    monkeypatch.setattr(batch, "EXTERNAL_ITEMS_MAX", 1)
    assert "at most 1 items" in str(await node.expect_error("update", "app/sign/e", batch_input=items))


@pytest.mark.parametrize("kind", ["cipher", "p256"])
async def test_replaced_key_is_rejected_also_after_a_restore(node, hsm, kind):
    await create(node, hsm, generate_key(kind), **OPEN)
    await post(node, "restore/copy", backup=(await node.request("read", "app/backup/e")).data["backup"])
    hsm.keys["k"] = generate_key(kind)
    requests = [("encrypt", {"plaintext": DATA}), ("decrypt", {"ciphertext": f"vault:v1:{DATA}"})]
    for verb, fields in requests + [("sign", {"input": DATA})] * (kind == "p256"):
        for name in ("e", "copy"):
            assert isinstance(await node.expect_error("update", f"app/{verb}/{name}", **fields), ExternalKeyReplaced)


async def test_sign_verify_and_rotate_fail_after_the_grant_is_removed(node, hsm):
    await create(node, hsm, generate_key("p256"))
    signature = (await post(node, "sign/e", input=DATA))["signature"]
    await node.request("delete", "sys/external-keys/configs/hsm/keys/k/grants/app")
    for path, fields in (
        ("sign/e", {}),
        ("verify/e", {"signature": signature}),
        ("keys/e/rotate", {"external_key_ref": "hsm:k"}),
    ):
        assert "missing grant" in str(await node.expect_error("update", f"app/{path}", **fields))


async def test_mount_at_the_same_path_in_another_namespace_cannot_use_the_key(node, hsm):
    await create(node, hsm, generate_key("p256"), **OPEN)
    await create_namespaces(node, "team")
    await node.request("update", "team/sys/mounts/app", type="transit")
    await node.request(
        "update", "team/app/restore/e", backup=(await node.request("read", "app/backup/e")).data["backup"]
    )
    for path, fields in (("keys/k", {"type": "external-key", "external_key_ref": "hsm:k"}), ("sign/e", {})):
        assert 'key "hsm:k" does not exist' in str(await node.expect_error("update", f"team/app/{path}", **fields))


async def test_unsupported_options_and_operations_for_external_keys_are_rejected(node, hsm):
    await create(node, hsm, generate_key("cipher"), **OPEN)
    await hsm.register(node, "k1", ec.generate_private_key(ec.SECP256K1()), ["app"])
    await post(node, "keys/local")
    await post(node, "keys/rsa/import", type="rsa-2048", public_key=RSA_PUBLIC_KEY)
    external = {"type": "external-key", "external_key_ref": "hsm:k"}
    for operation, path, fields, message in (
        ("update", "keys/x", {"type": "external-key"}, "must provide external_key_ref"),
        ("update", "keys/x", {"external_key_ref": "hsm:k"}, "cannot use external_key_ref"),
        ("update", "keys/x", external | {"auto_rotate_period": "1h"}, "auto-rotation"),
        ("update", "keys/x", external | {"derived": True}, "not supported"),
        ("update", "keys/x", external | {"external_key_ref": "hsm:k1"}, "type or size"),
        ("update", "keys/x/import", {"type": "external-key", "public_key": RSA_PUBLIC_KEY}, "unable to import"),
        ("update", "keys/e/rotate", {}, "must provide external_key_ref"),
        ("update", "keys/local/rotate", {"external_key_ref": "hsm:k"}, "cannot use external_key_ref"),
        ("update", "keys/e/config", {"auto_rotate_period": "1h"}, "must be disabled"),
        ("update", "keys/e/csr", {}, "does not support signing"),
        ("update", "sign/e", {}, "is symmetric"),
        ("update", "encrypt/e", {"plaintext": "", "padding_scheme": "pkcs1v15"}, "padding_scheme"),
        ("read", "export/encryption-key/e", {}, "cannot be exported from its HSM or KMS"),
        ("read", "byok-export/rsa/e", {}, "not exportable"),
    ):
        error = await node.expect_error(operation, f"app/{path}", **fields)
        assert isinstance(error, BadRequest)
        assert message in str(error)


async def test_restore_is_rejected_with_a_bad_reference(node, hsm):
    await create(node, hsm, generate_key("p256"), **OPEN)
    backup = (await node.request("read", "app/backup/e")).data["backup"]
    modified = b64encode(b64decode(backup).replace(b"hsm:k", b"hsm/k")).decode()
    assert "invalid external key" in str(await node.expect_error("update", "app/restore/x", backup=modified))


async def test_sweep_closes_the_client_of_a_configuration_that_another_process_deleted(node, hsm):
    await create(node, hsm, generate_key("p256"))
    service = node.core.components.external_keys
    sweeper = CacheSweeper(node.core.namespaces)
    await sweeper.sweep()
    (name,) = service._backends
    with service.view.transaction() as tx:
        tx.delete(CONFIGS.prefix + name)
    await tx.commit()
    await sweeper.sweep()
    assert not service._backends
