"""`transit import`, with a fake server whose wrapping key the test can use to decrypt."""

import base64

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.keywrap import aes_key_unwrap_with_padding
from support.fakes.vault import FakeVault

KEY = bytes(range(32))


@pytest.mark.integration
@pytest.mark.parametrize(("command", "action"), [("import", "import"), ("import-version", "import_version")])
def test_imported_key_is_wrapped_with_the_servers_wrapping_key(
    strongroom, vault: FakeVault, tmp_path, command, action
) -> None:
    private_key = rsa.generate_private_key(65537, 2048)
    pem = private_key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    vault.add_response("GET", "team/transit/wrapping_key", {"data": {"public_key": pem.decode()}})
    vault.add_response("PUT", f"team/transit/keys/orders/{action}", status=204)
    file = tmp_path / "orders.key"
    file.write_text(base64.encodebytes(KEY).decode())
    for key_argument, stdin in ((f"@{file}", b""), ("-", file.read_bytes()), (base64.b64encode(KEY).decode(), b"")):
        outcome = strongroom(
            "transit", command, "team/transit/keys/orders", key_argument, "type=aes256-gcm96", stdin=stdin
        )
        assert (outcome.code, outcome.err) == (0, "")
        body = vault.requests[-1].json
        assert (body["type"], body["hash_function"]) == ("aes256-gcm96", "SHA256")
        wrapped = base64.b64decode(body["ciphertext"])
        oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
        assert aes_key_unwrap_with_padding(private_key.decrypt(wrapped[:256], oaep), wrapped[256:]) == KEY


@pytest.mark.parametrize(
    ("path", "key", "reason"),
    [
        ("orders", "AA==", "orders is not a transit key path"),
        ("transit/keys/a/b", "AA==", "is not a transit key path"),
        ("transit/keys/a", "s3cret!", "The key is not valid base64"),
        ("transit/keys/a", "@nowhere", "open nowhere: no such file"),
    ],
)
def test_invalid_path_or_key_sends_no_request(strongroom, vault: FakeVault, path, key, reason) -> None:
    outcome = strongroom("transit", "import", path, key)
    assert outcome.code == 1
    assert reason in outcome.err
    assert "s3cret" not in outcome.err
    assert vault.requests == []
