"""Transit keys survive a takeover: every old ciphertext, signature and HMAC still works."""

import os
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from support.servers.transit_server import running_transit_server
from support.takeover.estates import estate
from support.takeover.reads import assert_identical_reads, record_reads
from support.takeover.transit_clients import CONTEXT, MESSAGE, run_checks, use_key, wrap_key

pytestmark = pytest.mark.interop

CIPHERS = ("aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "rsa-2048")
SIGNERS = ("ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "ed25519", "rsa-2048")


def set_certificate(source, name):
    public = serialization.load_pem_public_key(source.get(f"transit/keys/{name}")["keys"]["2"]["public_key"].encode())
    subject, now = x509.Name.from_rfc4514_string("CN=signer"), datetime.now(UTC)
    builder = x509.CertificateBuilder(subject, subject, public, 1, now, now + timedelta(1))
    certificate = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    pem = certificate.public_bytes(serialization.Encoding.PEM).decode()
    source.post(f"transit/keys/{name}/set-certificate", certificate_chain=pem)


@estate
def keys(source):
    source.post("sys/mounts/transit", type="transit")
    settings = {name: {"type": name} for name in (*CIPHERS, *SIGNERS)} | {
        "hmac": {"type": "hmac", "key_size": 48},
        "derived": {"derived": True, "auto_rotate_period": "48h"},
        "derived-signer": {"type": "ed25519", "derived": True},
        "convergent": {"derived": True, "convergent_encryption": True},
        "Backed.Up": {"exportable": True, "allow_plaintext_backup": True},
    }
    if source.product == "openbao":
        settings["xchacha"] = {"type": "xchacha20-poly1305"}
        settings |= {name: {"type": name} for name in ("mldsa-44", "mldsa-65", "mldsa-87")}
    checks = []
    for name, fields in settings.items():
        source.post(f"transit/keys/{name}", **fields)
        checks += use_key(source, name)
        source.post(f"transit/keys/{name}/rotate")
        checks += use_key(source, name)
    set_certificate(source, "ecdsa-p256")
    source.post("transit/restore/restored", backup=source.get("transit/backup/Backed.Up")["backup"])
    private = ec.generate_private_key(ec.SECP256R1())
    pkcs8 = private.private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    imports = {
        "imported": (os.urandom(32), {"allow_rotation": True}),
        "imported-derived": (os.urandom(32), {"derived": True}),
        "imported-hmac": (os.urandom(40), {"type": "hmac"}),
        "imported-signer": (pkcs8, {"type": "ecdsa-p256"}),
    }
    for name, (secret, fields) in imports.items():
        source.post(f"transit/keys/{name}/import", ciphertext=wrap_key(source, secret), **fields)
        checks += use_key(source, name)
    public = private.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    source.post("transit/keys/public/import", type="ecdsa-p256", public_key=public.decode())
    checks += [("transit/verify/public", *checks[-1][1:]), *use_key(source, "restored")]
    by_version = {}
    source.post("transit/keys/archived")
    for number in range(1, 6):
        by_version[number] = use_key(source, "archived")
        source.post("transit/keys/archived/rotate")
    source.post(
        "transit/keys/archived/config", min_decryption_version=4, min_encryption_version=5, deletion_allowed=True
    )
    source.post("transit/keys/archived/trim", min_available_version=2)
    source.post("transit/config/keys", disable_upsert=True)
    source.post("transit/cache-config", size=50)
    paths = [f"keys/{name}" for name in source.list("transit/keys")["keys"] if name != "import/"]
    paths += ["config/keys", "cache-config", "wrapping_key", "export/encryption-key/Backed.Up"]
    reads = record_reads(source, "transit", paths)
    return {"checks": checks, "by_version": by_version, "reads": reads, "wrapped": wrap_key(source, os.urandom(32))}


def test_transit_reads_are_unchanged_by_the_takeover(server, keys):
    assert_identical_reads(server, {path: data for path, data in keys["reads"].items() if "archived" not in path})
    assert server.list_omitted("transit/") == {}


def test_old_ciphertexts_signatures_and_hmacs_work(server, keys):
    run_checks(server, keys["checks"])


def test_archived_key_version_works_only_after_min_decryption_version_is_lowered(server, keys):
    assert_identical_reads(server, {"transit/keys/archived": keys["reads"]["transit/keys/archived"]})
    path, body, _ = keys["by_version"][3][1]
    assert server.status("POST", path, **body) == 400
    assert server.status("POST", "transit/keys/archived/config", min_decryption_version=1) == 400
    server.post("transit/keys/archived/config", min_decryption_version=2)
    for number in range(2, 6):
        run_checks(server, keys["by_version"][number])


def test_key_that_was_wrapped_for_the_old_server_can_be_imported(server, keys):
    server.post("transit/keys/late/import", ciphertext=keys["wrapped"])
    run_checks(server, use_key(server, "late"))


def test_takeover_report_lists_convergent_keys(server, keys):
    assert server.is_reference or list(server.list_omitted("transit/", "changed")) == ["transit/keys/convergent"]


@estate(products=("openbao",))
def external_keys(source):
    remote = source.enter(running_transit_server("openbao"))
    remote.request("POST", "sys/mounts/transit", {"type": "transit"})
    source.post("sys/mounts/hsm", type="transit")
    config = "sys/external-keys/configs/remote"
    source.post(config, plugin="transit", address=remote.address, token=remote.token)
    for name, key_type in (("aes", "aes256-gcm96"), ("ec", "ecdsa-p256")):
        remote.request("POST", f"transit/keys/{name}", {"type": key_type})
        source.post(f"{config}/keys/{name}", name=name, version=1)
        source.post(f"{config}/keys/{name}/grants/hsm")
        source.post(f"hsm/keys/{name}", type="external-key", external_key_ref=f"remote:{name}")
    source.post(f"{config}/keys/ec/grants/later")
    ciphertext = source.post("hsm/encrypt/aes", plaintext=MESSAGE, associated_data=CONTEXT)["data"]["ciphertext"]
    checks = [("hsm/decrypt/aes", {"ciphertext": ciphertext, "associated_data": CONTEXT}, {"plaintext": MESSAGE})]
    for form in ("asn1", "jws"):
        body = {"input": MESSAGE, "marshaling_algorithm": form}
        signature = source.post("hsm/sign/ec", **body)["data"]["signature"]
        checks.append(("hsm/verify/ec", body | {"signature": signature}, {"valid": True}))
    reads = record_reads(source, "hsm", ["keys/aes", "keys/ec"])
    return {"checks": checks, "reads": reads | record_reads(source, config, ["keys/aes"])}


def test_external_keys_work_with_their_grants_after_the_takeover(server, external_keys):
    assert_identical_reads(server, external_keys["reads"])
    assert server.list_omitted("sys/external-keys/") == server.list_omitted("hsm/") == {}
    run_checks(server, external_keys["checks"])
    assert server.post("hsm/sign/ec", input=MESSAGE)
    server.post("sys/mounts/later", type="transit")
    status = server.status("POST", "later/keys/k", type="external-key", external_key_ref="remote:ec")
    assert status == (200 if server.is_reference else 400)
