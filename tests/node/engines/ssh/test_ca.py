"""The SSH CA key: generation, import and validation."""

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from support.samples.composite_key import generate_composite_key

from strongroom_node.engines.ssh import issuer_store, keypair
from strongroom_node.sdk.errors import BadRequest


def encode_key_pair(private):
    return {
        "private_key": keypair.encode_private_key(private),
        "public_key": keypair.encode_public_key(private.public_key()),
    }


async def test_ca_key_is_generated_once_and_can_be_deleted(ssh):
    data = await ssh.body("update", "config/ca", {"key_type": "ecdsa-sha2-nistp521"})
    assert data["public_key"].startswith("ecdsa-sha2-nistp521 ")
    assert data["public_key"].endswith("\n")
    assert await ssh.body("read", "config/ca") == data
    assert (await ssh.request("read", "public_key")).raw.body.decode() == data["public_key"]
    with pytest.raises(BadRequest, match="already configured"):
        await ssh.request("update", "config/ca")
    await ssh.request("delete", "config/ca")
    with pytest.raises(BadRequest, match=r"^keys haven't been configured yet$"):
        await ssh.request("read", "config/ca")


async def test_mismatched_key_pair_is_rejected(ssh):
    first, other = (encode_key_pair(ed25519.Ed25519PrivateKey.generate()) for _ in range(2))
    with pytest.raises(BadRequest, match="does not match public_key"):
        await ssh.request("update", "config/ca", {**first, "public_key": other["public_key"]})


async def test_imported_public_key_is_returned_unchanged_and_only_its_first_line_is_published(ssh):
    first, other = (encode_key_pair(ed25519.Ed25519PrivateKey.generate()) for _ in range(2))
    line = f"{first['public_key']} me@home\n"
    written = {"public_key": line + other["public_key"]}
    assert await ssh.body("update", "config/ca", first | written) == written
    assert await ssh.body("read", "config/ca") == written
    assert (await ssh.request("read", "public_key")).raw.body.decode() == line


async def test_invalid_or_unsupported_ca_key_is_rejected(ssh):
    valid = encode_key_pair(ec.generate_private_key(ec.SECP256R1()))
    mislabelled = encode_key_pair(ec.generate_private_key(ec.SECP256R1()))["private_key"].replace(
        "EC PRIVATE KEY", "RSA PRIVATE KEY"
    )
    for text in ("x", "x" * 20_000, mislabelled, valid["public_key"]):
        with pytest.raises(BadRequest, match="could not parse private_key"):
            await ssh.request("update", "config/ca", {**valid, "private_key": text})
    form = (Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    unsupported_curve = ec.generate_private_key(ec.SECP256K1()).private_bytes(*form).decode()
    with pytest.raises(BadRequest, match="unsupported key type for signing"):
        await ssh.request("update", "config/ca", {**valid, "private_key": unsupported_curve})
    for fields in ({"key_type": "dsa"}, {"key_bits": 1024}, {"key_bits": 1 << 20}, {"key_type": "ec", "key_bits": 255}):
        with pytest.raises(BadRequest):
            await ssh.request("update", "config/ca", fields)


async def test_ca_repr_omits_the_private_key():
    assert "secret" not in repr(issuer_store.StoredCA(private=b"secret", public="ssh-ed25519 A"))


def corrupt_rsa_key(key):
    """Return the key with a wrong private exponent, in both its plain and its CRT form."""
    numbers = key.private_numbers()
    fields = (
        numbers.p,
        numbers.q,
        numbers.d + 2,
        numbers.dmp1 + 2,
        numbers.dmq1 + 2,
        numbers.iqmp,
        numbers.public_numbers,
    )
    return rsa.RSAPrivateNumbers(*fields).private_key(unsafe_skip_rsa_key_validation=True)


@pytest.mark.integration
async def test_rsa_key_is_validated_without_the_slow_prime_check(ssh):
    key = rsa.generate_private_key(65537, 2048)
    good = encode_key_pair(key)
    with pytest.raises(BadRequest, match="could not parse private_key"):
        await ssh.request(
            "update", "config/ca", {**good, "private_key": keypair.encode_private_key(corrupt_rsa_key(key))}
        )
    assert await ssh.request("update", "config/ca", {**good, "generate_signing_key": False}) is None
    assert keypair.parse_private_key(keypair.encode_private_key(generate_composite_key())).key_size == 2048


async def test_unsupported_feature_is_rejected_with_an_error_that_names_it(ssh):
    for name in ("managed_key_name", "managed_key_id", "recover_snapshot_id"):
        with pytest.raises(BadRequest, match=name):
            await ssh.request("update", "config/ca", {name: "x"})
    with pytest.raises(BadRequest, match="dynamic SSH keys"):
        await ssh.request("delete", "tidy/dynamic-keys")
