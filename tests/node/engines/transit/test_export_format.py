"""The `format` of an export."""

from base64 import b64decode, b64encode

import pytest
from cryptography.hazmat.primitives import serialization

from strongroom_node.sdk.errors import BadRequest


async def export(transit, export_type, key_format):
    return (await transit.body("read", f"export/{export_type}/k/1", {"format": key_format}))["keys"]["1"]


@pytest.mark.parametrize("key_type", ["ed25519", "ecdsa-p256", "rsa-2048", "mldsa-44"])
async def test_pem_and_der_are_pkcs8_and_subject_public_key_info(transit, key_type):
    await transit.request("update", "keys/k", {"type": key_type, "exportable": True})
    public = serialization.load_pem_public_key((await export(transit, "public-key", "pem")).encode())
    assert serialization.load_der_public_key(b64decode(await export(transit, "public-key", "der"))) == public
    pem = await export(transit, "signing-key", "pem")
    assert serialization.load_pem_private_key(pem.encode(), None).public_key() == public
    assert pem.splitlines()[0].strip("-") == "BEGIN PRIVATE KEY"
    assert "".join(pem.splitlines()[1:-1]) == await export(transit, "signing-key", "der")
    if key_type in {"ed25519", "mldsa-44"}:
        assert await export(transit, "public-key", "raw") == b64encode(public.public_bytes_raw()).decode()


@pytest.mark.parametrize(
    ("key_type", "export_type", "key_format", "message"),
    [
        ("aes256-gcm96", "encryption-key", "pem", "no pem format"),
        ("ed25519", "hmac-key", "der", "no der format"),
        ("ecdsa-p256", "public-key", "raw", "no raw format"),
        ("ed25519", "public-key", "jwk", "format"),
    ],
)
async def test_format_that_the_key_lacks_is_rejected(transit, key_type, export_type, key_format, message):
    await transit.request("update", "keys/k", {"type": key_type, "exportable": True})
    with pytest.raises(BadRequest, match=message):
        await export(transit, export_type, key_format)
