"""The conversion of SSH and TOTP mounts, from records."""

import hashlib

import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over
from support.takeover.tokens import put_lease, put_token

from strongroom_node.engines.ssh.keypair import encode_private_key, encode_public_key
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

SIGNING = {"key_type": "ca", "allow_user_certificates": True}
OTP = {"key_type": "otp", "default_user": "ann"}


async def test_legacy_ssh_ca_and_role_records_are_converted(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("ssh/", "ssh")
    private = rsa.generate_private_key(65537, 2048)
    mount.put("config/ca_bundle", encode_private_key(private).encode())
    mount.put("public_key", encode_public_key(private.public_key()).encode())
    mount.put("roles/old", SIGNING | {"allowed_user_key_lengths": {"rsa": 4096}, "ttl": "60"})
    mount.put("roles/dynamic", {"key_type": "dynamic"})
    mount.put("roles/restricted", OTP | {"unknown": 1})
    mount.put("roles/otp", OTP)
    mount.put("config/zeroaddress", {"roles": ["dynamic", "otp", "restricted"]})
    async with taken_over(storage, tmp_path) as node:
        role = (await node.request("read", "ssh/roles/old")).data
        assert (await node.request("read", "ssh/config/ca")).data["public_key"].startswith("ssh-rsa ")
        assert (await node.request("read", "ssh/config/zeroaddress")).data["roles"] == ("otp",)
    expected = {"allowed_user_key_lengths": {"rsa": (4096,)}, "algorithm_signer": "ssh-rsa", "not_before_duration": 30}
    assert (expected | {"ttl": 60}).items() <= role.items()
    assert list(list_reasons(node.report)) == ["ssh/roles/dynamic", "ssh/roles/restricted"]


async def test_otp_is_converted_only_with_an_unexpired_lease(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("ssh/", "ssh")
    mount.put("salt", b"salt")
    token = put_token(storage, "auth/token/create")
    for otp in ("valid", "expired", "unleased"):
        digest = hashlib.sha256(f"salt{otp}".encode()).hexdigest()
        mount.put(f"otp/{digest}", {"username": "ann", "ip": "10.0.0.1", "role_name": "a"})
    for otp, ttl in (("valid", 60), ("expired", -1), ("used", 60)):
        put_lease(storage, "ssh/creds/a", {"secret_type": "secret_otp_type", "otp": otp}, token, expires_in=ttl)
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("update", "ssh/verify", otp="valid")).data["username"] == "ann"
        for otp in ("valid", "expired", "unleased", "used"):
            with pytest.raises(BadRequest, match="OTP not found"):
                await node.request("update", "ssh/verify", otp=otp)
    assert list_reasons(node.report) == {}


async def test_issuers_keep_their_references_and_only_valid_totp_keys_are_converted(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("ssh/", "ssh")
    mount.put("config/issuers", {"default": "id-main"})
    for name in ("main", "other"):
        private = ed25519.Ed25519PrivateKey.generate()
        keys = {"private_key": encode_private_key(private), "public_key": encode_public_key(private.public_key())}
        mount.put(f"config/issuer/id-{name}", {"name": name, **keys})
    mount.put("config/issuer/id-dsa", {"name": "dsa", "private_key": "x", "public_key": "ssh-dss x"})
    references = ("default", "main", "id-main", "other", "id-other")
    for reference in (*references, "dsa"):
        mount.put(f"roles/{reference}", SIGNING | {"issuer_ref": reference, "allow_empty_principals": True})
    totp = storage.mount("totp/", "totp")
    for name, fields in {"valid": {}, "md5": {"algorithm": 3}, "skewed": {"skew": 2}}.items():
        totp.put(f"key/{name}", {"key": "ME======", "period": 30, "digits": 6, **fields})
    async with taken_over(storage, tmp_path) as node:
        issued = [(await node.request("update", f"ssh/issue/{name}", key_type="ed25519")).data for name in references]
        with pytest.raises(BadRequest, match="unable to find issuer"):
            await node.request("update", "ssh/issue/dsa", key_type="ed25519")
    assert [data["issuer_id"] for data in issued] == ["id-main"] * 3 + ["id-other"] * 2
    assert sorted(list_reasons(node.report)) == ["ssh/issuer/dsa", "totp/keys/md5", "totp/keys/skewed"]
    assert list(list_reasons(node.report, "changed")) == ["ssh/roles/dsa", "totp/code"]


def test_invalid_ssh_roles_dynamic_key_leases_and_a_mount_with_an_unknown_default_issuer_are_omitted(tmp_path):
    storage = SourceStorage()
    storage.mount("unknown/", "ssh").put("config/issuers", {"default": 1})
    mount = storage.mount("ssh/", "ssh")
    mount.put("salt", b"salt")
    mount.put("roles/signer", SIGNING | {"algorithm_signer": "ssh-dss"})
    mount.put("roles/excluded", OTP | {"exclude_cidr_list": "10.0.0.0/33"})
    put_lease(storage, "ssh/creds/a", {"secret_type": "secret_dynamic_key_type"})
    omitted = {"unknown/", "ssh/roles/signer", "ssh/roles/excluded", "sys/leases/lookup/ssh/"}
    assert list_reasons(plan(storage, tmp_path)).keys() == omitted
