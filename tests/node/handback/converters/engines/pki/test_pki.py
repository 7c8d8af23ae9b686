"""PKI mounts in a handback."""

import base64
import json

import pytest
from cryptography import x509
from msgspec.structs import replace
from support.handback.result import hand_back_node
from support.handback.views import open_mount_view

from strongroom_node.engines.pki import records

RESTRICTIONS = {
    "allowed_ip_sans_cidr": ["10.0.0.0/8"],
    "not_after_bound": "forbid",
    "not_before": "2040-01-01T00:00:00Z",
    "serial_number_source": "json",
}


@pytest.fixture
async def root(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "pki/roles/web", allow_any_name=True, key_type="ec", ttl="1h")
    return (await node.request("update", "pki/root/generate/internal", common_name="root", key_type="ec")).data


async def revoke_new_certificate(node):
    serial = (await node.request("update", "pki/issue/web", common_name="a.example.com")).data["serial_number"]
    await node.request("update", "pki/revoke", serial_number=serial)
    return serial.replace(":", "")


@pytest.mark.parametrize(
    ("target", "lacking"),
    [("vault", ["allowed_ip_sans_cidr", "not_after_bound", "not_before"]), ("openbao", ["serial_number_source"])],
)
async def test_restriction_that_the_target_lacks_omits_its_item(node, root, tmp_path, target, lacking):
    for name, value in RESTRICTIONS.items():
        await node.request("update", f"pki/roles/{name}", **{name: value})
    await node.request("update", "pki/config/acme", challenge_excluded_ip_ranges=["10.0.0.0/8"])
    returned = await hand_back_node(node, tmp_path, target)
    stored = returned.list_records("pki/")
    omitted = {f"pki/roles/{name}": name for name in lacking}
    if target == "openbao":
        omitted["pki/config/acme"] = "challenge_excluded_ip_ranges"
    assert {path: reason.rpartition(" ")[2] for path, reason in returned.omitted.items()} == omitted
    assert [name for name in RESTRICTIONS if f"role/{name}" not in stored] == lacking
    assert json.loads(stored["role/web"])["not_before_bound"] == "duration"


async def test_issuer_whose_key_is_external_returns_without_its_key_and_crl(node, root, tmp_path):
    with open_mount_view(node, "pki/").transaction() as tx:
        key = records.decode_key(tx.get(f"key/{root['key_id']}"))
        tx.put(f"key/{root['key_id']}", records.encode(replace(key, private=b"", external_key_ref="hsm:ca")))
    await tx.commit()
    returned = await hand_back_node(node, tmp_path)
    stored = returned.list_records("pki/")
    assert returned.omitted.keys() == {f"pki/key/{root['key_id']}", f"pki/issuer/{root['issuer_id']}/crl"}
    assert json.loads(stored[f"config/issuer/{root['issuer_id']}"])["key_id"] == ""
    assert json.loads(stored["config/keys"])["default"] == ""


async def test_every_crl_entry_has_a_revocation_and_the_next_crl_number_is_higher(node, root, tmp_path):
    serials = [await revoke_new_certificate(node) for _ in range(3)]
    with open_mount_view(node, "pki/").transaction() as tx:
        tx.delete(f"cert/{serials[0]}")
        revocation = records.decode_revocation(tx.get(f"revoked/{serials[1]}"))
        tx.put(f"revoked/{serials[1]}", records.encode(replace(revocation, ca_id="other", issuer="", reason=1)))
    await tx.commit()
    returned = await hand_back_node(node, tmp_path)
    stored = returned.list_records("pki/")
    revocations = [json.loads(value) for key, value in stored.items() if key.startswith("revoked/")]
    listed = {
        x509.load_der_x509_certificate(base64.b64decode(revocation["certificate_bytes"])).serial_number
        for revocation in revocations
        if revocation["issuer_id"] == root["issuer_id"]
    }
    state = json.loads(stored["crls/config"])
    crl_id = state["issuer_id_crl_map"][root["issuer_id"]]
    crl = x509.load_der_x509_crl(stored[f"crls/{crl_id}"])
    assert listed == {entry.serial_number for entry in crl} == {int(serial, 16) for serial in serials}
    assert state["crl_number_map"][crl_id] > crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number
    assert "no reason" in returned.changed["pki/certs/revoked"]
    assert "auto_rebuild" in returned.changed["pki/config/crl"]
    assert returned.omitted == {}


async def test_revocation_that_waits_for_its_deleted_issuer_returns(node, root, tmp_path):
    serial = (await node.request("update", "pki/issue/web", common_name="a.example.com")).data["serial_number"]
    await node.request("delete", f"pki/issuer/{root['issuer_id']}")
    await node.request("update", "pki/revoke", serial_number=serial)
    stored = (await hand_back_node(node, tmp_path)).list_records("pki/")
    name = serial.replace(":", "-")
    assert base64.b64decode(json.loads(stored[f"revoked/{name}"])["certificate_bytes"]) == stored[f"certs/{name}"]


async def test_weaker_role_or_issuer_needs_consent(node, root, tmp_path):
    await node.request("update", "pki/roles/own", allowed_uri_sans_template=True)
    await node.request("patch", f"pki/issuer/{root['issuer_id']}", leaf_not_after_behavior="always_enforce_err")
    assert (await hand_back_node(node, tmp_path)).omitted.keys() == {"pki/roles/own/templates"}
    omitted = (await hand_back_node(node, tmp_path, "openbao")).omitted
    assert omitted.keys() == {f"pki/issuer/{root['issuer_id']}/leaf_not_after_behavior"}
