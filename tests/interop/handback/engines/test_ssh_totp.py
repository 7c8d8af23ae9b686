"""SSH CAs and roles, and TOTP keys, return."""

from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support.handback.estates import estate
from support.takeover.reads import assert_identical_reads, record_reads

pytestmark = [pytest.mark.interop, pytest.mark.slow]

OPENSSH = serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH
PUBLIC_KEY = Ed25519PrivateKey.generate().public_key().public_bytes(*OPENSSH).decode()
CA_TYPES = {"ssh": "ed25519", "ssh-ec": "ec", "ssh-rsa": "rsa"}
ROLE = {
    "key_type": "ca",
    "allow_user_certificates": True,
    "allowed_users": "ann,bob",
    "default_user": "ann",
    "allowed_extensions": "permit-pty",
    "default_extensions": {"permit-pty": ""},
    "default_critical_options": {"force-command": "true"},
    "allowed_user_key_lengths": {"ed25519": 0, "rsa": [3072, 4096]},
    "key_id_format": "id-{{role_name}}",
    "not_before_duration": "45s",
    "ttl": "1h",
    "max_ttl": "2h",
}


def find_signer(api, path):
    signed = api.post(path, public_key=PUBLIC_KEY)["data"]["signed_key"]
    certificate = serialization.load_ssh_public_identity(signed.strip().encode())
    certificate.verify_cert_signature()
    assert (certificate.valid_principals, certificate.valid_before - certificate.valid_after) == ([b"ann"], 3645)
    return certificate.signature_key().public_bytes(*OPENSSH)


@estate
def ssh(source):
    estate = SimpleNamespace(reads={}, signers={})
    for path, key_type in CA_TYPES.items():
        source.post(f"sys/mounts/{path}", type="ssh")
        source.post(f"{path}/config/ca", key_type=key_type, key_bits=2048 if key_type == "rsa" else 0)
        source.post(f"{path}/roles/user", **ROLE)
        estate.signers[path] = find_signer(source, f"{path}/sign/user")
        estate.reads |= record_reads(source, path, ["config/ca", "roles/user"])
    source.post("ssh/roles/otp", key_type="otp", default_user="ann", cidr_list="10.0.0.0/8", port=2222)
    source.post("ssh/config/zeroaddress", roles="otp")
    estate.reads |= record_reads(source, "ssh", ["roles/otp", "config/zeroaddress"])

    def change(source):
        source.post("ssh/issuers/import/second", generate_signing_key=True, key_type="ed25519")
        source.post("ssh/roles/second", issuer_ref="second", **ROLE)
        estate.second = find_signer(source, "ssh/sign/second")
        estate.otp = source.post("ssh/creds/otp", ip="10.0.0.1")

    source.before_handback.append(change)
    return estate


def test_ssh_cas_sign_with_the_same_keys_and_restrictions(server, ssh):
    assert_identical_reads(server, ssh.reads, ignored={"issuer_id", "issuer_ref"} if server.product == "vault" else ())
    assert {path: find_signer(server, f"{path}/sign/user") for path in CA_TYPES} == ssh.signers
    assert server.status("POST", "ssh/sign/user", public_key=PUBLIC_KEY, valid_principals="root") == 400


def test_second_ssh_issuer_returns_to_openbao_only(server, ssh):
    if server.product == "openbao":
        assert find_signer(server, "ssh/sign/second") == ssh.second
        assert server.list_omitted("ssh") == {}
    else:
        assert server.get("ssh/roles/second") is None
        assert len(server.list_omitted("ssh")) == 2


def test_old_otp_is_rejected_and_its_lease_is_revoked(server, ssh):
    assert server.status("POST", "ssh/verify", otp=ssh.otp["data"]["key"]) == 400
    assert server.status("POST", "sys/leases/lookup", lease_id=ssh.otp["lease_id"]) == 200
    server.post("sys/leases/revoke", lease_id=ssh.otp["lease_id"], sync=True)
    assert server.status("POST", "sys/leases/lookup", lease_id=ssh.otp["lease_id"]) == 400
    password = server.post("ssh/creds/otp", ip="192.0.2.1")["data"]["key"]
    assert server.post("ssh/verify", otp=password)["data"]["username"] == "ann"


@estate
def totp(source):
    source.post("sys/mounts/totp", type="totp")
    keys = {"plain": {}, "long": {"algorithm": "SHA512", "digits": 8, "key_size": 33}, "mid": {"algorithm": "SHA256"}}
    for name, fields in keys.items():  # the period lasts for decades, so the code does not change during the test
        source.post(f"totp/keys/{name}", generate=True, issuer="ü", account_name="a", period=1 << 30, **fields)
    reads = record_reads(source, "totp", [f"keys/{name}" for name in keys])
    return reads, {name: source.get(f"totp/code/{name}")["code"] for name in keys}


def test_totp_keys_generate_and_accept_the_same_codes(server, totp):
    reads, codes = totp
    assert_identical_reads(server, reads)
    for name, code in codes.items():
        assert server.get(f"totp/code/{name}")["code"] == code
        assert server.post(f"totp/code/{name}", code=code)["data"]["valid"]
    assert server.list_omitted("totp/") == {}
