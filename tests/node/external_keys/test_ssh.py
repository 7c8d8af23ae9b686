"""An SSH CA with an external key."""

import shutil
import subprocess

import pytest
from cryptography.hazmat.primitives import serialization
from support.suites.external_key_suite import generate_key

from strongroom_node.engines.ssh.keypair import encode_private_key, encode_public_key
from strongroom_node.sdk.external_keys import ExternalKeyReplaced

USER = {"public_key": encode_public_key(generate_key("ed25519").public_key()), "valid_principals": "alice"}


@pytest.fixture(autouse=True)
async def _mounted(node):
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.request("update", "ssh/roles/r", key_type="ca", allow_user_certificates=True, allowed_users="*")


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["rsa", "p256", "p384", "p521", "ed25519"])
async def test_certificate_is_signed_by_the_external_key(node, hsm, kind):
    key = generate_key(kind)
    await node.request("update", "ssh/config/ca", external_key_ref=await hsm.register(node, "ca", key, ["ssh"]))
    signed = (await node.request("update", "ssh/sign/r", **USER)).data["signed_key"].encode()
    certificate = serialization.load_ssh_public_identity(signed)
    certificate.verify_cert_signature()
    assert certificate.signature_key() == key.public_key()
    if ssh_keygen := shutil.which("ssh-keygen"):  # it verifies the signature too
        subprocess.run([ssh_keygen, "-L", "-f", "-"], input=signed, check=True, capture_output=True)


async def test_issuer_stops_signing_when_its_key_is_replaced_or_its_grant_removed(node, hsm):
    reference = await hsm.register(node, "ca", generate_key("p256"), ["ssh"])
    issuer = await node.request("update", "ssh/issuers/import/next", external_key_ref=reference)
    assert issuer.data["external_key_ref"] == reference
    hsm.keys["ca"] = generate_key("p256")
    assert isinstance(await node.expect_error("update", "ssh/sign/r", **USER), ExternalKeyReplaced)
    await node.request("delete", "sys/external-keys/configs/hsm/keys/ca/grants/ssh")
    assert "missing grant" in str(await node.expect_error("update", "ssh/sign/r", **USER))


@pytest.mark.parametrize("path", ["config/ca", "issuers/import"])
@pytest.mark.parametrize("is_faulty", [False, True])
async def test_key_that_fails_a_test_signature_is_imported_with_a_warning(node, hsm, path, is_faulty):
    reference = await hsm.register(node, "ca", generate_key("p256"), ["ssh"])
    hsm.corrupts_signatures = is_faulty
    response = await node.request("update", f"ssh/{path}", external_key_ref=reference)
    assert ["failed a test signature" in warning for warning in response.warnings] == [True] * is_faulty


async def test_unsuitable_key_and_conflicting_fields_are_rejected(node, hsm):
    reference = await hsm.register(node, "ca", generate_key("cipher"), ["ssh"])
    assert "needs an RSA" in str(await node.expect_error("update", "ssh/config/ca", external_key_ref=reference))
    for fields in ({"generate_signing_key": True}, {"key_type": "ec"}, {"public_key": USER["public_key"]}):
        assert "cannot be combined with" in str(
            await node.expect_error("update", "ssh/config/ca", external_key_ref=reference, **fields)
        )


async def test_importing_an_external_key_that_matches_a_local_issuer_is_rejected(node, hsm):
    key = generate_key("ed25519")
    pair = {"private_key": encode_private_key(key), "public_key": encode_public_key(key.public_key())}
    await node.request("update", "ssh/config/ca", **pair)
    reference = await hsm.register(node, "ca", key, ["ssh"])
    assert "delete that issuer first" in str(
        await node.expect_error("update", "ssh/issuers/import", external_key_ref=reference)
    )
