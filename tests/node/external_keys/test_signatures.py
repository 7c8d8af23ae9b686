"""The checks on what goes to an HSM and on what comes back. A tenant may control both."""

import pytest
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import x25519
from support.harness.external_keys import get_external_keys
from support.suites.external_key_suite import CONFIG, generate_key

from strongroom_node.external_keys.signatures import build_signing_input, load_der_public_key, verify_signature
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.external_keys import SignatureScheme

AWS = {
    "plugin": "awskms",
    "region": "eu-west-1",
    "endpoint": "http://127.0.0.1:1",
    "access_key": "a",
    "secret_key": "b",
}
TRANSIT = {"plugin": "transit", "address": "http://127.0.0.1:1", "token": "a"}


def test_ed25519_signature_of_another_message_is_rejected():
    key = generate_key("ed25519")
    signing_input = build_signing_input(key.public_key(), b"message", SignatureScheme())
    verify_signature(signing_input, key.sign(b"message"))
    with pytest.raises(InvalidSignature):
        verify_signature(signing_input, key.sign(b"massage"))


@pytest.mark.parametrize(
    ("scheme", "message"),
    [
        (SignatureScheme(), "requires a hash algorithm"),
        (SignatureScheme(hashes.SHA256(), is_prehashed=True), "must be 32 bytes, not 31"),
        (SignatureScheme(hashes.SHA224()), "signs only with SHA-256"),
        (SignatureScheme(hashes.SHA256(), pss_salt_bytes=31), "a salt as long as the hash"),
    ],
)
def test_scheme_that_a_kms_cannot_sign_with_is_rejected(scheme, message):
    with pytest.raises(BadRequest, match=message):
        build_signing_input(generate_key("rsa").public_key(), bytes(31), scheme).require_kms_digest_bits()


def test_public_key_that_cannot_verify_signatures_is_rejected():
    key = x25519.X25519PrivateKey.generate().public_key()
    with pytest.raises(BadRequest, match="unsupported type"):
        load_der_public_key(
            key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
        )


@pytest.mark.parametrize(
    ("config", "message"),
    [
        (AWS | {"region": "eu-west-1.example.test/"}, "not a valid AWS region"),
        (AWS | {"secret_key": ""}, "must be set together"),
        (AWS | {"access_key": "", "secret_key": "", "session_token": "a"}, "requires access_key"),
        (AWS | {"session_token": "a\r\nHeader: b"}, "printable ASCII"),
        (AWS | {"endpoint": "ftp://127.0.0.1:1"}, "endpoint"),
        (TRANSIT | {"token": "é"}, "printable ASCII"),
    ],
)
async def test_config_that_could_redirect_or_alter_a_call_is_not_stored(node, config, message):
    assert message in str(await node.expect_error("update", CONFIG, "root", config | {"verify": False}))


async def test_name_of_a_transit_key_cannot_address_another_path(node):
    await node.request("update", CONFIG, "root", TRANSIT)
    error = await node.expect_error("update", f"{CONFIG}/keys/k", name="../../sys/mounts", version=1)
    assert "not a valid transit key name" in str(error)


async def test_disabled_mount_cannot_use_its_key(node, hsm):
    reference = await hsm.register(node, "k", generate_key("cipher"), ["app"])
    keys = get_external_keys(node, "app")
    await node.request("delete", "sys/mounts/app")
    with pytest.raises(BadRequest, match="has been disabled"):
        await keys.encrypt(reference, b"plaintext")
