"""Public keys that GnuPG 2.2 exported: each one works, or is rejected with its cause."""

import json
from pathlib import Path

import pytest

from strongroom_node.core.ceremonies.pgp import parse_recipient
from strongroom_storage.seal.errors import ShareConfigInvalid

KEYS = json.loads((Path(__file__).parents[3] / "vectors" / "pgp_keys.json").read_text())


@pytest.mark.parametrize("name", ["dsa", "p384", "mixed", "rotated", "expired"])
def test_key_with_a_supported_subkey_is_accepted(name):
    assert parse_recipient(KEYS[name]).encrypt(b"share")


@pytest.mark.parametrize(
    ("name", "cause"),
    [
        ("elgamal", "a subkey uses ElGamal, .*--quick-add-key"),
        ("dsa1024", "its primary key uses DSA with fewer than 2048 bits, .*--quick-generate-key"),
        ("rsa1024", "a subkey uses RSA with fewer than 2048 bits"),
        ("brainpool", "Brainpool"),
        ("k256", "secp256k1"),
        ("sha1", "SHA-1"),
        ("future", "created in the future"),
        ("signonly", "no valid subkey for encryption"),
        ("revoked", "is revoked"),
    ],
)
def test_unusable_key_is_rejected_with_its_fingerprint_and_cause(name, cause):
    with pytest.raises(ShareConfigInvalid, match=f"[0-9A-F]{{40}}.*{cause}"):
        parse_recipient(KEYS[name])
