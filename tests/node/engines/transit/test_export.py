"""Export of key material."""

import base64

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


async def test_exported_key_decrypts_the_ciphertext(transit):
    await transit.key(exportable=True)
    blob = base64.b64decode((await transit.encrypt(b"hi")).split(":")[2])
    exported = await transit.get("export/encryption-key/k")
    assert exported["type"] == "aes256-gcm96"
    assert AESGCM(base64.b64decode(exported["keys"]["1"])).decrypt(blob[:12], blob[12:], None) == b"hi"


@pytest.mark.integration
async def test_signing_keys_are_exported_in_the_formats_of_vault(transit):
    for kind in ("ed25519", "ecdsa-p256", "rsa-2048"):
        await transit.key(kind, type=kind, exportable=True)
    seed_and_public = base64.b64decode((await transit.get("export/signing-key/ed25519"))["keys"]["1"])
    public = base64.b64decode((await transit.get("export/public-key/ed25519"))["keys"]["1"])
    assert len(seed_and_public) == 64
    assert seed_and_public[32:] == public
    for name, label in (("rsa-2048", "RSA PRIVATE KEY"), ("ecdsa-p256", "EC PRIVATE KEY")):
        text = (await transit.get(f"export/signing-key/{name}"))["keys"]["1"]
        assert text.startswith(f"-----BEGIN {label}-----\n")
        assert text.endswith(f"-----END {label}-----")
        loaded = serialization.load_pem_private_key(text.encode(), None)
        text = (await transit.get(f"export/public-key/{name}"))["keys"]["1"]
        assert loaded.public_key() == serialization.load_pem_public_key(text.encode())
    signed = (await transit.post("sign/ecdsa-p256", input="aGk="))["signature"]
    text = (await transit.get("export/public-key/ecdsa-p256"))["keys"]["1"]
    raw = base64.b64decode(signed.split(":")[2])
    serialization.load_pem_public_key(text.encode()).verify(raw, b"hi", ec.ECDSA(hashes.SHA256()))


async def test_export_selects_versions_from_min_decryption_version_up(transit):
    await transit.key(exportable=True)
    for _ in range(2):
        await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_decryption_version=2)
    path = "export/hmac-key/k"
    assert (await transit.get(path))["keys"].keys() == {"2", "3"}
    assert (await transit.get(f"{path}/latest"))["keys"].keys() == {"3"}
    for version in ("2", "v2"):
        assert (await transit.get(f"{path}/{version}"))["keys"].keys() == {"2"}
    for version, message in (
        ("1", "version for export is below minimum decryption version"),
        ("0", "version for export is below minimum decryption version"),
        ("-1", "version for export is below minimum decryption version"),
        ("4", "version does not exist or cannot be found"),
        ("x", "invalid key version"),
        ("--1", "invalid key version"),
    ):
        assert await transit.expect_error("read", f"{path}/{version}") == message


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("encryption-key/no", "private key material is not exportable"),
        ("hmac-key/no", "private key material is not exportable"),
        ("signing-key/a", "signing not supported for the key"),
        ("encryption-key/p", "encryption not supported for the key"),
        ("public-key/a", "unknown key type aes256-gcm96 for export type public-key"),
        ("certificate-chain/p", "selected key version does not have a certificate chain imported"),
        ("other/a", "invalid export type: other"),
    ],
)
async def test_disallowed_export_is_rejected(transit, path, message):
    await transit.key("a", exportable=True)
    await transit.key("p", type="ecdsa-p256", exportable=True)
    await transit.key("no")
    assert await transit.expect_error("read", f"export/{path}") == message


async def test_public_key_export_does_not_require_exportable(transit):
    await transit.key(type="ecdsa-p256")
    assert (await transit.get("export/public-key/k"))["keys"]["1"].startswith("-----BEGIN PUBLIC KEY-----")
    assert await transit.get("export/public-key/none") is None


async def test_signing_key_is_not_exported_unless_exportable(transit):
    await transit.key(type="ed25519")
    assert await transit.expect_error("read", "export/signing-key/k") == "private key material is not exportable"
