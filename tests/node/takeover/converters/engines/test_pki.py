"""The conversion of PKI mounts, from records."""

import json
from base64 import b64encode

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from joserfc.jwk import ECKey
from support.fakes.hsm import FakeHSM
from support.takeover.pki import CA, REVOKED_AT, mount_pki
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over

from strongroom_node.engines.pki import crl_publisher
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.takeover.converters.engines.pki import crls, issuers

pytestmark = pytest.mark.integration


def generate_jwk():
    return b64encode(json.dumps(ECKey.generate_key("P-256").as_dict(private=False)).encode()).decode()


async def read_crl(node, path="pki/crl"):
    """Return a CRL's number and its sorted serial numbers."""
    crl = x509.load_der_x509_crl((await node.request("read", path)).raw.body)
    number = crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number
    return number, sorted(entry.serial_number for entry in crl)


async def test_mount_from_before_issuers_existed_keeps_its_ca_roles_and_crl(tmp_path):
    storage, root = SourceStorage(), CA("root")
    ca = CA("issuing", root, 50)
    mount = storage.mount("pki/", "pki")
    mount.put("config/ca_bundle", {"certificate": ca.pem, "private_key": ca.key_pem, "ca_chain": [root.pem]})
    mount.put("config/crl", {"expiry": "24h"})
    mount.put("crl", old_crl := ca.sign_crl([2]))
    mount.put("certs/03", ca.sign(3).public_bytes(Encoding.DER))
    ca.revoke(mount, 2)
    legacy = {
        "lease": "1h",
        "max_ttl": "2h",
        "allowed_domains": "a.ch,b.ch",
        "allowed_base_domain": "c.ch",
        "ou": "x,y",
    }
    mount.put("role/old", legacy | {"allow_base_domain": True, "key_usage": "KeyAgreement", "key_type": "ec"})
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "pki/crl")).raw.body == old_crl
        role = (await node.request("read", "pki/roles/old")).data
        issued = (await node.request("update", "pki/issue/old", common_name="c.ch")).data
        assert issued["ca_chain"] == [ca.pem.strip(), root.pem.strip()]
        await node.request("update", "pki/revoke", serial_number="03")
        assert await read_crl(node) == (1, [2, 3])
        assert (await node.request("read", "pki/cert/02")).data["revocation_time"] == REVOKED_AT
    expected = {"ttl": 3600, "max_ttl": 7200, "allowed_domains": ("a.ch", "b.ch", "c.ch"), "ou": ("x", "y")}
    expected |= {"key_usage": ("KeyAgreement",), "generate_lease": True, "allow_wildcard_certificates": True}
    assert (expected | {"allow_ip_sans": False, "allow_backdating": False}).items() <= role.items()
    assert list_reasons(node.report) == {}


async def test_crl_never_loses_an_entry_or_reuses_a_number(tmp_path, monkeypatch):
    monkeypatch.setattr(crl_publisher, "PENDING_ENTRIES_MAX", 4)
    monkeypatch.setattr(crls, "DER_BYTES_MAX", 600)
    storage, root = SourceStorage(), CA("root")
    for path, count, number in (("served/", 10, 7), ("large/", 30, 7), ("stale/", 10, 5), ("missing/", 10, 0)):
        mount = mount_pki(storage, root, path)
        mount.put("config/crl", {"auto_rebuild": True, "enable_delta": True})
        mount.put("crls/config", {"issuer_id_crl_map": {"root": "c", "deleted": "d"}, "crl_number_map": {"c": 8}})
        mount.put("crls/c", root.sign_crl(range(2, count), number) if number else b"")
        for serial in range(2, count + 1):
            root.revoke(mount, serial, issuer_id="root")
    async with taken_over(storage, tmp_path) as node:
        assert await read_crl(node, "served/crl") == (7, [*range(2, 10)])
        await node.request("read", "served/crl/rotate-delta")
        assert await read_crl(node, "served/crl/delta") == (8, [10])
        await node.request("read", "served/crl/rotate")
        assert await read_crl(node, "served/crl") == (9, [*range(2, 11)])  # one rebuild, so none was incomplete
        assert await read_crl(node, "large/crl") == (8, [*range(2, 31)])
        assert await read_crl(node, "stale/crl") == (8, [*range(2, 11)])
        assert await read_crl(node, "missing/crl") == (10, [*range(2, 11)])


async def test_certificate_stays_revoked_even_if_its_revocation_record_or_issuer_is_missing(tmp_path):
    storage, root, deleted = SourceStorage(), CA("root"), CA("deleted", serial=60)
    mount = mount_pki(storage, root)
    mount.put("config/ca_bundle", {"certificate": deleted.pem, "private_key": deleted.key_pem})
    CA("retired", root, 50).put(mount, "retired", revoked=True, revocation_time=REVOKED_AT)
    deleted.revoke(mount, 2, issuer_id="deleted")
    async with taken_over(storage, tmp_path) as node:
        assert (await read_crl(node))[1] == [2, 50]
        assert "issuing" not in (await node.request("read", "pki/issuer/retired")).data["usage"]
        response = await node.request("update", "pki/issuers/import/bundle", pem_bundle=deleted.pem + deleted.key_pem)
        (issuer_id,) = response.data["imported_issuers"]
        assert (await read_crl(node, f"pki/issuer/{issuer_id}/crl/der"))[1] == [2]
        assert (await node.request("read", "pki/cert/02")).data["revocation_time"] == REVOKED_AT
    assert list(list_reasons(node.report, "changed")) == ["pki/certs/revoked", "pki/issuers"]


async def test_revoked_issuer_stays_on_the_crl_if_it_is_omitted_or_shares_its_serial_number(tmp_path):
    storage, root, other = SourceStorage(), CA("root"), CA("other")
    mount = mount_pki(storage, root)
    other.put(mount, "other", revoked=True)
    other.revoke(mount, 51, issuer_id="other")
    CA("omitted", root, 50).put(mount, "omitted", revoked=True, disable_name_checks=True)
    CA("shared", root, 51).put(mount, "shared", revoked=True)
    CA("recorded", root, 52).put(mount, "recorded", revoked=True)
    root.revoke(mount, 52, issuer_id="root")
    async with taken_over(storage, tmp_path) as node:
        await node.request("read", "pki/crl/rotate")
        assert (await read_crl(node))[1] == [50, 51, 52]
        assert (await read_crl(node, "pki/issuer/other/crl/der"))[1] == [51]
    assert list(list_reasons(node.report)) == ["pki/issuer/omitted"]


async def test_issuer_keeps_its_usage_and_is_not_linked_to_a_mismatched_key(tmp_path):
    storage, root = SourceStorage(), CA("root")
    mount = mount_pki(storage, root)
    root.put(mount, "root", usage=4)
    CA("mismatched").put(mount, "mismatched", key_id="key-root")
    async with taken_over(storage, tmp_path) as node:
        described = [(await node.request("read", f"pki/issuer/{name}")).data for name in ("root", "mismatched")]
    assert (described[0]["usage"], described[1]["key_id"]) == ("crl-signing,read-only", "")


def test_issuer_with_an_invalid_name_is_carried_without_it(tmp_path):
    storage, root = SourceStorage(), CA("root")
    mount_pki(storage, root).put("config/issuer/root", {"certificate": root.pem, "name": "a b"})
    report = plan(storage, tmp_path)
    assert (list_reasons(report), list(list_reasons(report, "changed"))) == ({}, ["pki/issuer/root"])


def test_invalid_names_incomplete_acme_records_and_issuers_over_the_limit_are_omitted(tmp_path, monkeypatch):
    monkeypatch.setattr(issuers, "ISSUERS_MAX", 1)
    storage = SourceStorage()
    mount = mount_pki(storage, CA("root"))
    mount.put("config/issuer/before-the-default", {"certificate": CA("surplus").pem})
    mount.put("role/a b", {"key_type": "ec"})
    mount.put("acme/eab/no-key", {})
    mount.put("acme/eab/a_b", {"private-bytes": "AAAA"})
    mount.put("acme/accounts/no-status", {"jwk": generate_jwk()})
    omitted = ("acme/mgmt/account/keyid/no-status", "eab/a_b", "eab/no-key", "issuer/before-the-default", "roles/a b")
    assert list_reasons(plan(storage, tmp_path)).keys() == {f"pki/{path}" for path in omitted}


async def test_unsupported_pki_items_are_reported_as_omitted_and_are_not_replaced(tmp_path):
    storage, root = SourceStorage(), CA("root")
    mount = mount_pki(storage, root)
    root.put(mount, "root", disable_name_checks=True)
    CA("child", root, 50).put(mount, "child", manual_chain=["child", "root"], ca_chain=[root.pem])
    CA("managed", root, 51).put(mount, "managed")
    mount.put("config/key/key-managed", {"private_key_type": "ManagedPrivateKey", "private_key": "s3cret"})
    mount.put("role/weak", {"key_type": "rsa", "key_bits": 1024})
    mount.put("role/restricted", {"key_type": "ec", "MaxPathLength": 1})
    mount.put("role/any", {"key_type": "ec", "allow_any_name": True})
    mount.put("cel/role/a", {})
    mount.put("certs/09", b"s3cret")
    mount.put("config/acme", {"enabled": True, "eab_policy_name": "sometimes"})
    jwk = generate_jwk()
    mount.put("acme/accounts/a-1", {"jwk": jwk, "status": "revoked", "acme-directory": "acme/", "eab": {"a": 1}})
    mount.put("acme/accounts/a-2", {"jwk": jwk, "status": "suspended"})
    async with taken_over(storage, tmp_path) as node:
        for prefix, message in (("", "no default issuer"), ("issuer/managed/", "unable to fetch corresponding key")):
            with pytest.raises(BadRequest, match=message):
                await node.request("update", f"pki/{prefix}issue/any", common_name="a.ch")
        assert (await node.request("read", "pki/issuer/child")).data["manual_chain"] == ("child",)
        account = (await node.request("read", "pki/acme/mgmt/account/keyid/a-1")).data
        assert (account["status"], account["eab"]["eab_id"]) == ("revoked", "unknown")
    omitted = "acme/mgmt/account/keyid/a-2 cel/roles/a cert/09 config/acme issuer/root key/key-managed roles/restricted roles/weak"
    assert sorted(list_reasons(node.report)) == [f"pki/{path}" for path in omitted.split()]
    assert sorted(list_reasons(node.report, "changed")) == ["pki/issuer/child", "pki/issuer/managed", "pki/roles/any"]
    assert "s3cret" not in str(node.report)


def test_mount_is_omitted_if_it_would_lose_a_revocation_or_its_urls_default_issuer_or_crl_number(tmp_path):
    storage, root = SourceStorage(), CA("root")
    mount_pki(storage, root, "revocation/").put("revoked/02", {"certificate_bytes": "AAAA"})
    mount_pki(storage, root, "urls/").put("urls", {"ocsp_servers": 1})
    mount_pki(storage, root, "issuer/").put("config/issuer/retired", {"revoked": True, "certificate": "?"})
    mount_pki(storage, root, "default/").put("config/issuers", {"default": 1})
    mount_pki(storage, root, "number/").put("crls/config", b"{")
    assert list_reasons(plan(storage, tmp_path)).keys() == {"revocation/", "urls/", "issuer/", "default/", "number/"}


async def test_external_key_is_converted_and_its_missing_crl_is_signed_after_startup(tmp_path, monkeypatch):
    storage, root = SourceStorage(), CA("root")
    mount = mount_pki(storage, root)
    public = root.key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    external = {"private_key_type": "external-key", "external_key_type": "ec", "external_key_ref": "hsm:ca"}
    mount.put("config/key/key-root", external | {"public_key": public})
    root.revoke(mount, 2)
    hsm = FakeHSM.install(monkeypatch)
    async with taken_over(storage, tmp_path) as node:
        assert list_reasons(node.report) == {}
        assert "until its external key has signed one" in list_reasons(node.report, "changed")["pki/crl"]
        await hsm.register(node, "ca", root.key, ["pki"])
        await node.core.periodic.run_hooks()
        assert await read_crl(node) == (1, [2])
