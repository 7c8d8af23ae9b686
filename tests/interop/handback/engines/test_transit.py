"""Transit keys return: every ciphertext, signature and HMAC still works."""

import os
from types import SimpleNamespace

import pytest
from support.handback.estates import estate
from support.takeover.reads import assert_identical_reads, record_reads
from support.takeover.transit_clients import MESSAGE, run_checks, use_key, wrap_key

pytestmark = [pytest.mark.interop, pytest.mark.slow]

TYPES = ("aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "rsa-2048", "ecdsa-p256", "ecdsa-p521", "ed25519")
IMPORTED = ("imported", "imported-derived")
KEYS = {
    **{name: {"type": name} for name in TYPES},
    "mac": {"type": "hmac", "key_size": 48},
    "derived": {"derived": True, "auto_rotate_period": "100h"},
    "derived-signer": {"type": "ed25519", "derived": True},
    "convergent": {"derived": True, "convergent_encryption": True, "exportable": True, "allow_plaintext_backup": True},
}


@estate
def transit(source):
    source.post("sys/mounts/transit", type="transit")
    for name, fields in KEYS.items():
        source.post(f"transit/keys/{name}", **fields)
    for name in IMPORTED:
        source.post(f"transit/keys/{name}/import", ciphertext=wrap_key(source, os.urandom(32)), derived="-" in name)
    estate = SimpleNamespace(checks=[check for name in (*KEYS, *IMPORTED) for check in use_key(source, name)])

    def change(source):
        for name in KEYS:
            source.post(f"transit/keys/{name}/rotate")
            estate.checks += use_key(source, name)
        source.post("transit/keys/trimmed")
        estate.ciphertexts = []
        for _ in range(4):
            estate.ciphertexts.append(source.post("transit/encrypt/trimmed", plaintext=MESSAGE)["data"]["ciphertext"])
            source.post("transit/keys/trimmed/rotate")
        source.post("transit/keys/trimmed/config", min_decryption_version=3, min_encryption_version=4)
        source.post("transit/keys/trimmed/trim", min_available_version=2)
        source.post("transit/config/keys", disable_upsert=True)
        paths = [f"keys/{name}" for name in (*KEYS, "imported", "trimmed")]
        paths += ["wrapping_key", "config/keys", "export/encryption-key/convergent"]
        estate.reads = record_reads(source, "transit", paths)
        for name in ("xchacha20-poly1305", "mldsa-65"):
            source.post(f"transit/keys/{name}", type=name)
        estate.openbao_checks = use_key(source, "xchacha20-poly1305") + use_key(source, "mldsa-65")

    source.before_handback.append(change)
    return estate


def test_old_and_new_ciphertexts_signatures_and_hmacs_work(server, transit):
    run_checks(server, transit.checks)
    assert_identical_reads(server, transit.reads)
    for name in KEYS:
        server.post(f"transit/keys/{name}/rotate")
        run_checks(server, use_key(server, name))
    run_checks(server, transit.checks)


def test_restrictions_of_keys_apply(server, transit):
    def decrypt():
        return [server.status("POST", "transit/decrypt/trimmed", ciphertext=text) for text in transit.ciphertexts]

    assert decrypt() == [400, 400, 200, 200]
    server.post("transit/keys/trimmed/config", min_decryption_version=2)
    assert decrypt() == [400, 200, 200, 200]
    server.post("transit/keys/trimmed/config", min_decryption_version=3)
    assert server.status("POST", "transit/encrypt/unknown", plaintext=MESSAGE) >= 400
    assert server.status("GET", "transit/export/encryption-key/derived") == 400
    assert server.status("POST", "transit/keys/imported/rotate") >= 400


def test_wrapping_key_unwraps_an_import(server, transit):
    server.post("transit/keys/later/import", ciphertext=wrap_key(server, os.urandom(32)))
    run_checks(server, use_key(server, "later"))


def test_key_types_that_only_openbao_has_return_there(server, transit):
    if server.product == "openbao":
        run_checks(server, transit.openbao_checks)
        assert server.list_omitted("transit/") == {}
    else:
        assert server.list_omitted("transit/").keys() == {"transit/keys/xchacha20-poly1305", "transit/keys/mldsa-65"}
