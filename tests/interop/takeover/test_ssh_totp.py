"""SSH CAs, roles and OTPs, and TOTP keys, survive a takeover."""

import time
from base64 import b32encode

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.twofactor.totp import TOTP
from support.takeover.estates import estate
from support.takeover.reads import assert_identical_reads, record_reads

pytestmark = pytest.mark.interop

SEED = b"0123456789abcdefghijk"
SIGNING_ROLE = {
    "key_type": "ca",
    "allowed_critical_options": "force-command",
    "allowed_domains": "example.com",
    "allowed_extensions": "permit-pty",
    "allowed_user_key_lengths": {"rsa": [3072, 4096], "ed25519": 0},
    "allowed_users": "ann,bob",
    "default_critical_options": {"force-command": "true"},
    "default_extensions": {"permit-pty": ""},
    "default_user": "ann",
    "key_id_format": "id-{{role_name}}",
    "ttl": "30m",
    "max_ttl": "2h",
    "not_before_duration": "45s",
    **dict.fromkeys(("allow_bare_domains", "allow_subdomains", "allow_empty_principals", "allow_user_key_ids"), True),
    **dict.fromkeys(("allow_host_certificates", "allow_user_certificates", "allowed_domains_template"), True),
    **dict.fromkeys(("allowed_users_template", "default_extensions_template", "default_user_template"), True),
}


@estate
def ssh(source):
    source.post("sys/mounts/ssh", type="ssh")
    source.post("ssh/config/ca", key_type="ed25519")
    source.post("ssh/roles/full", **SIGNING_ROLE)
    source.post("ssh/roles/plain", key_type="ca", allow_user_certificates=True, algorithm_signer="rsa-sha2-512")
    hosts = {"cidr_list": "10.0.0.0/8", "exclude_cidr_list": "10.9.0.0/16"}
    source.post("ssh/roles/otp", key_type="otp", default_user="ann", allowed_users="bob", port=2222, **hosts)
    source.post("ssh/roles/any@where", key_type="otp", default_user="ann")
    source.post("ssh/config/zeroaddress", roles="any@where")
    otps = {name: source.post("ssh/creds/otp", ip="10.0.0.1", username="bob") for name in ("open", "used", "leased")}
    source.post("ssh/verify", otp=otps["used"]["data"]["key"])
    paths = ["config/ca", "config/zeroaddress", *(f"roles/{name}" for name in ("full", "plain", "otp", "any@where"))]
    if source.product == "openbao":
        source.post("ssh/issuers/import/second", key_type="ed25519")
        source.post("ssh/roles/bound", key_type="ca", allow_user_certificates=True, issuer_ref="second")
        paths += ["config/issuers", "issuer/default", "issuer/second", "roles/bound"]
    return {"reads": record_reads(source, "ssh", paths), "otps": otps}


def test_ssh_reads_are_unchanged_by_the_takeover(server, ssh):
    reads = dict(ssh["reads"])
    assert_identical_reads(server, {"ssh/config/ca": reads.pop("ssh/config/ca")}, ignored=("issuer_id",))
    assert_identical_reads(server, reads)
    assert server.list_omitted("ssh/") == {}


def test_ssh_ca_signs_only_within_the_limits_of_the_role_after_the_takeover(server, ssh):
    key = ed25519.Ed25519PrivateKey.generate().public_key()
    public = key.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()
    signed = server.post("ssh/sign/full", public_key=public, valid_principals="bob")["data"]["signed_key"]
    certificate = serialization.load_ssh_public_identity(signed.encode())
    certificate.verify_cert_signature()
    ca = serialization.load_ssh_public_key(ssh["reads"]["ssh/config/ca"]["public_key"].encode())
    assert (certificate.signature_key(), certificate.critical_options) == (ca, {b"force-command": b"true"})
    assert server.status("POST", "ssh/sign/full", public_key=public, valid_principals="root") == 400


def test_otp_works_once_and_not_after_its_lease_is_revoked(server, ssh):
    otps = ssh["otps"]
    verified = server.post("ssh/verify", otp=otps["open"]["data"]["key"])["data"]
    assert verified == {"username": "bob", "ip": "10.0.0.1", "role_name": "otp"}
    server.post("sys/leases/revoke", lease_id=otps["leased"]["lease_id"], sync=True)
    assert [server.status("POST", "ssh/verify", otp=otp["data"]["key"]) for otp in otps.values()] == [400] * 3


@estate
def totp(source):
    source.post("sys/mounts/totp", type="totp")
    source.post("totp/keys/ann@example.com", generate=True, issuer="Example", account_name="ann", qr_size=0)
    for algorithm in ("SHA1", "SHA256", "SHA512"):
        key = b32encode(SEED).decode().rstrip("=").lower()
        source.post(f"totp/keys/{algorithm}", key=key, algorithm=algorithm, digits=8, period=600)
    return record_reads(source, "totp", [f"keys/{name}" for name in source.list("totp/keys")["keys"]])


def test_totp_keys_accept_the_codes_of_their_seed(server, totp):
    assert_identical_reads(server, totp)
    for algorithm in ("SHA1", "SHA256", "SHA512"):
        code = TOTP(SEED, 8, getattr(hashes, algorithm)(), 600).generate(time.time()).decode()
        assert server.post(f"totp/code/{algorithm}", code=code)["data"]["valid"]
    assert server.list_omitted("totp/") == {}
