"""Hostile input to transit: attempts to obtain a key or a plaintext, or to crash the node."""

import base64
import json

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from support.harness.mounted import json_of
from support.harness.transit import b64

from strongroom_node.engines.transit import batch
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.encrypt import EncryptItem
from strongroom_node.sdk.errors import BadRequest, RequestError, UnsupportedPath
from strongroom_node.sdk.names.validation import NAME_CHARACTERS_MAX
from strongroom_storage.errors import InputRefused

# --- versions


async def test_ciphertext_with_a_changed_version_prefix_does_not_decrypt(transit):
    await transit.key()
    old = await transit.encrypt(b"data")
    await transit.post("keys/k/rotate")
    new = await transit.encrypt(b"data")
    for text in (old.replace(":v1:", ":v2:"), new.replace(":v2:", ":v1:")):
        error = await transit.expect_error("update", "decrypt/k", ciphertext=text)
        assert error == "cipher: message authentication failed"


async def test_disallowed_key_version_is_rejected_in_any_number_format(transit):
    await transit.key()
    body = (await transit.encrypt(b"data")).split(":")[2]
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_decryption_version=2)
    for version in ("1", "01", "+1", "-1", " 1", "1 ", "1_", "0x1", "1.0", "1e0", "٠١", "１", "0", "00", "-0", ""):
        error = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v{version}:{body}")
        assert "disallowed by policy" in error or "version number could not be decoded" in error
    for version in ("4294967297", "18446744073709551617", "9" * 5000):  # these overflow to 1 in 32 or 64 bits
        error = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v{version}:{body}")
        assert "too new" in error or "version number could not be decoded" in error


@pytest.mark.parametrize("number", [2, 10_000, 999_999_999, 1 << 31, 1 << 62])
async def test_nonexistent_key_version_is_rejected_on_every_path(transit, number):
    await transit.key()
    await transit.key("e", type="ed25519")
    for path, fields in (
        ("encrypt/k", {"plaintext": "aGk=", "key_version": number}),
        ("rewrap/k", {"ciphertext": f"vault:v{number}:aGk="}),
        ("decrypt/k", {"ciphertext": f"vault:v{number}:aGk="}),
        ("hmac/k", {"input": "aGk=", "key_version": number}),
        ("sign/e", {"input": "aGk=", "key_version": number}),
        ("verify/e", {"input": "aGk=", "signature": f"vault:v{number}:aGk="}),
        ("verify/k", {"input": "aGk=", "hmac": f"vault:v{number}:aGk="}),
        ("keys/k/config", {"min_decryption_version": number}),
        ("keys/k/config", {"min_encryption_version": number}),
        ("keys/k/trim", {"min_available_version": number}),
        ("keys/e/csr", {"version": number}),
    ):
        with pytest.raises(BadRequest):
            await transit.request("update", path, fields)
    for text in (str(number), "-1", "x", "1" * 5000, "²"):
        assert await transit.expect_error("read", f"export/public-key/e/{text}")


async def test_ciphertext_does_not_decrypt_with_another_key_or_mount(transit, other):
    await transit.key()
    await transit.key("other")
    await other.key()
    text = await transit.encrypt(b"data")
    assert "authentication failed" in await transit.expect_error("update", "decrypt/other", ciphertext=text)
    assert "authentication failed" in await other.expect_error("update", "decrypt/k", ciphertext=text)


async def test_recreated_key_does_not_decrypt_earlier_ciphertexts(transit):
    await transit.key()
    text = await transit.encrypt(b"data")
    await transit.post("keys/k/config", deletion_allowed=True)
    await transit.request("delete", "keys/k")
    await transit.key()
    assert "authentication failed" in await transit.expect_error("update", "decrypt/k", ciphertext=text)


# --- contexts


@pytest.mark.parametrize("convergent", [False, True])
async def test_ciphertext_decrypts_only_with_its_own_context(transit, convergent):
    """Contexts that differ only in length, padding or case must derive different keys."""
    await transit.key(derived=True, convergent_encryption=convergent)
    contexts = [
        b"a",
        b"a\x00",
        b"\x00a",
        b"aa",
        b"A",
        b" a",
        b"a\n",
        b"a" * 64,
        b"a" * 65,
        bytes(1),
        bytes(2),
        bytes(64),
    ]
    ciphertexts = [await transit.encrypt(b"data", context=b64(context)) for context in contexts]
    for text, own in zip(ciphertexts, contexts, strict=True):
        _, results = await transit.batch(
            "decrypt/k", [{"ciphertext": text, "context": b64(context)} for context in contexts]
        )
        assert [context for context, result in zip(contexts, results, strict=True) if "error" not in result] == [own]


async def test_empty_context_counts_as_missing(transit):
    await transit.key(derived=True)
    for context in ("", "\n"):
        assert "missing 'context'" in await transit.expect_error(
            "update", "encrypt/k", plaintext="aGk=", context=context
        )


async def test_context_and_associated_data_are_not_interchangeable(transit):
    await transit.key(derived=True)
    text = await transit.encrypt(b"data", context=b64(b"a"), associated_data=b64(b"b"))
    for context, associated in ((b"b", b"a"), (b"ab", b""), (b"a", b""), (b"a", b"bb")):
        error = await transit.expect_error(
            "update", "decrypt/k", ciphertext=text, context=b64(context), associated_data=b64(associated)
        )
        assert error == "cipher: message authentication failed"


# --- base64


@pytest.mark.parametrize(
    "text", ["aGk", "aG k=", "aGk==", "aGk=aGk=", "YQ==YQ==", "____", "=", "a", "é", "aGk=\x00", "%"]
)
async def test_invalid_base64_is_rejected_on_every_path(transit, text):
    await transit.key()
    await transit.key("e", type="ed25519")
    assert "illegal base64" in await transit.expect_error("update", "encrypt/k", plaintext=text)
    assert "could not decode base64" in await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v1:{text}")
    assert "illegal base64" in await transit.expect_error("update", "hmac/k", input=text)
    assert "illegal base64" in await transit.expect_error("update", "sign/e", input=text)
    assert "invalid base64" in await transit.expect_error("update", "verify/e", input="", signature=f"vault:v1:{text}")
    assert "base64" in await transit.expect_error("update", "restore/x", backup=text)


# --- sizes


async def test_batch_beyond_the_item_limit_is_rejected(transit):
    await transit.key()
    items = [{"plaintext": ""}] * (batch.ITEMS_MAX + 1)
    error = await transit.expect_error("update", "encrypt/k", batch_input=items)
    assert error.endswith('"batch_input": value exceeds the limit of 10000 items')
    response, results = await transit.batch("encrypt/k", items[1:])
    assert response.status == 0
    assert len(results) == batch.ITEMS_MAX


async def test_oversized_pem_input_is_rejected(transit):
    await transit.key("p", type="ecdsa-p256", exportable=True)
    big = "-----BEGIN CERTIFICATE-----\n" + "A" * 100_000
    assert "larger than" in await transit.expect_error("update", "keys/p/csr", csr=big)
    assert "larger than" in await transit.expect_error("update", "keys/p/set-certificate", certificate_chain=big)
    error = await transit.expect_error("update", "derive-key/x", base_key_name="p", peer_public_key=big)
    assert "larger than" in error


async def test_public_key_on_an_unknown_curve_is_rejected(transit):
    """The key is well-formed, but its curve OID does not exist."""
    await transit.key("p", type="ecdsa-p256")
    public_key = ec.generate_private_key(ec.SECP256R1()).public_key()
    der = public_key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    body = b64(der.replace(bytes.fromhex("2a8648ce3d030107"), bytes.fromhex("2a8648ce3d03017f")))
    text = f"-----BEGIN PUBLIC KEY-----\n{body}\n-----END PUBLIC KEY-----\n"
    error = await transit.expect_error("update", "keys/x/import", type="ecdsa-p256", public_key=text)
    assert "not a public key in PEM" in error
    error = await transit.expect_error("update", "derive-key/x", base_key_name="p", peer_public_key=text)
    assert error == "failed to parse supplied peer public key PEM"


# --- names


@pytest.mark.parametrize(
    "name",
    [
        "..",
        ".",
        ".a",
        "a.",
        "-a",
        "a-",
        "a b",
        "a\nb",
        "é",
        "a%2fb",
        "a\\b",
        "*",
        "+",
        "a" * (NAME_CHARACTERS_MAX + 1),
        "~",
        "a:b",
    ],
)
async def test_invalid_key_name_is_rejected_on_every_path(transit, name):
    backup = await _create_backup(transit)
    for path, fields in (
        (f"keys/{name}", {}),
        (f"encrypt/{name}", {"plaintext": "aGk="}),
        (f"keys/{name}/import", {"type": "ed25519", "public_key": "x"}),
        (f"keys/{name}/rotate", {}),
        (f"derive-key/{name}", {"base_key_name": "k", "peer_public_key": "x"}),
        (f"restore/{name}", {"backup": backup}),
        ("restore", {"backup": backup, "name": name}),
    ):
        with pytest.raises((UnsupportedPath, BadRequest, InputRefused)):
            await transit.request("update", path, fields)
    response = await transit.request("list", "keys/")
    assert json_of(response)["keys"] == ["k"]


async def test_base_key_name_cannot_traverse_paths(transit):
    await transit.key("p", type="ecdsa-p256")
    for name in ("../key/p", "x/../p", "", "p/", "/p", "version/1"):
        error = await transit.expect_error("update", "derive-key/new", base_key_name=name, peer_public_key="x")
        assert error == "specified base key not found"


async def _create_backup(transit):
    await transit.key(exportable=True, allow_plaintext_backup=True)
    return (await transit.get("backup/k"))["backup"]


async def test_backup_with_a_path_in_its_key_name_is_rejected(transit):
    document = json.loads(base64.b64decode(await _create_backup(transit)))
    for name in ("../../config", "a/b", "", "..", None, 5):
        document["policy"].update(name=name, storage_prefix="../../sys/")
        error = await transit.expect_error("update", "restore", backup=b64(json.dumps(document).encode()), force=True)
        assert "key name is missing or invalid" in error


# --- secrets in reprs and errors


async def test_reprs_omit_key_material(transit):
    await transit.key(exportable=True)
    secret = (await transit.get("export/encryption-key/k"))["keys"]["1"]
    version = transit.engine.get_version(transit.engine.get_key("k"), 1)
    raw = base64.b64decode(secret)
    for text in (repr(version), repr(version.stored), str(version.stored), repr(version._cipher), f"{version!s}"):
        assert secret not in text
        assert repr(raw)[2:-1] not in text
        assert raw.hex() not in text
    assert "hidden" not in repr(EncryptItem(plaintext="hidden"))
    assert repr(VersionRecord(type="hmac", secret=b"hidden")) == "<Stored version of type hmac>"


async def test_errors_do_not_echo_the_input(transit):
    await transit.key()
    await transit.key("e", type="ed25519")
    secret = "c2VjcmV0IHdvcmRz!"
    for path, fields in (
        ("encrypt/k", {"plaintext": secret}),
        ("encrypt/k", {"batch_input": [{"plaintext": secret, "key_version": secret}]}),
        ("encrypt/k", {"batch_input": [secret]}),
        ("decrypt/k", {"ciphertext": secret}),
        ("decrypt/k", {"ciphertext": f"vault:v1:{secret}"}),
        ("hmac/k", {"input": secret}),
        ("sign/e", {"input": secret}),
        ("restore/x", {"backup": secret}),
        ("restore/x", {"backup": b64(f'{{"policy": "{secret}"'.encode())}),
        ("keys/x/import", {"ciphertext": secret}),
        ("keys/x/import", {"public_key": secret, "type": "ed25519"}),
    ):
        with pytest.raises(RequestError) as caught:
            await transit.request("update", path, fields)
        assert secret not in str(caught.value)
