"""RSA keys encrypt and decrypt with the padding scheme that a request names."""

from base64 import b64decode

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from support.harness.transit import b64

pytestmark = pytest.mark.integration

PKCS1 = {"padding_scheme": "pkcs1v15"}
OAEP = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)


@pytest.fixture
async def private(transit):
    await transit.key(type="rsa-2048", exportable=True)
    text = (await transit.get("export/encryption-key/k"))["keys"]["1"]
    return load_pem_private_key(text.encode(), None, unsafe_skip_rsa_key_validation=True)


def decrypt(private, ciphertext, scheme):
    return private.decrypt(b64decode(ciphertext.removeprefix("vault:v1:")), scheme)


async def test_every_path_honours_its_padding_scheme(transit, private):
    pkcs1 = padding.PKCS1v15()
    external = "vault:v1:" + b64(private.public_key().encrypt(b"secret", pkcs1))
    assert await transit.decrypt(external, **PKCS1) == b"secret"
    assert "decryption error" in await transit.expect_error("update", "decrypt/k", ciphertext=external)
    assert decrypt(private, await transit.encrypt(b"secret", **PKCS1), pkcs1) == b"secret"
    data_key = await transit.post("datakey/plaintext/k", **PKCS1)
    assert b64(decrypt(private, data_key["ciphertext"], pkcs1)) == data_key["plaintext"]
    upgraded = (await transit.post("rewrap/k", ciphertext=external, decrypt_padding_scheme="pkcs1v15"))["ciphertext"]
    assert decrypt(private, upgraded, OAEP) == b"secret"
    downgraded = await transit.post("rewrap/k", ciphertext=upgraded, encrypt_padding_scheme="pkcs1v15")
    assert decrypt(private, downgraded["ciphertext"], pkcs1) == b"secret"
    assert "unknown padding scheme: x" in await transit.expect_error(
        "update", "encrypt/k", plaintext="", padding_scheme="x"
    )

    items = [{"plaintext": b64(b"one")}, {"plaintext": b64(b"two"), "padding_scheme": "oaep"}]
    _, (one, two) = await transit.batch("encrypt/k", items, **PKCS1)
    assert (decrypt(private, one["ciphertext"], pkcs1), decrypt(private, two["ciphertext"], OAEP)) == (b"one", b"two")
    _, results = await transit.batch("decrypt/k", [{**one, **PKCS1}, two])
    assert [result["plaintext"] for result in results] == [b64(b"one"), b64(b"two")]


async def test_oaep_ciphertext_of_an_earlier_release_decrypts_with_any_scheme(transit, private):
    assert await transit.decrypt("vault:v1:" + b64(private.public_key().encrypt(b"old", OAEP)), **PKCS1) == b"old"


@pytest.mark.guarantee(label="G46")
async def test_invalid_pkcs1_padding_yields_a_stable_random_plaintext_and_no_error(transit, private):
    key = private.public_key().public_numbers()
    for block in (b"\0\1" + b"\xff" * 247 + b"\0secret", b"\0\2" + b"\xff" * 254, b"\0\2\0" + b"\xff" * 253):
        ciphertext = "vault:v1:" + b64(pow(int.from_bytes(block), key.e, key.n).to_bytes(256))
        plaintext = await transit.decrypt(ciphertext, **PKCS1)
        assert await transit.decrypt(ciphertext, **PKCS1) == plaintext != b"secret"
