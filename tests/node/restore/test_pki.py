"""A PKI mount through a restore: what it has issued and revoked stays, and a deleted CA returns."""

from base64 import b64encode

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from support.fakes.hsm import FakeHSM
from support.samples import keys
from support.samples.certificates import SampleCA

from strongroom_node.engines.pki import ENGINE, restore, run_periodic_work
from strongroom_node.sdk.crypto.certificates import encode_pem

pytestmark = pytest.mark.integration

DAY_SECONDS = 24 * 3600


async def generate_root(node, name: str) -> dict:
    fields = {"common_name": name, "issuer_name": name, "key_name": name, "key_type": "ec", "ttl": "700h"}
    return (await node.write("pki/root/generate/exported", **fields)).data


async def create_ca(node) -> dict:
    await node.write("sys/mounts/pki", type="pki")
    await node.write("pki/roles/r", allow_any_name=True, key_type="ec", ttl="200h")
    return await generate_root(node, "ca")


async def create_intermediate(node, mount="pki") -> dict:
    csr = (await node.write(f"{mount}/intermediate/generate/internal", common_name="sub", key_type="ec")).data["csr"]
    signed = (await node.write("pki/root/sign-intermediate", csr=csr, ttl="300h")).data
    response = await node.write(f"{mount}/intermediate/set-signed", certificate=signed["certificate"])
    await node.write(f"{mount}/issuer/{response.data['imported_issuers'][0]}", issuer_name="sub")
    return signed


async def issue(node, issuer="default") -> dict:
    return (await node.write(f"pki/issuer/{issuer}/issue/r", common_name="a.test")).data


async def revoke(node, issued: dict) -> None:
    await node.write("pki/revoke", serial_number=issued["serial_number"])


async def read_crl(node, name="crl") -> x509.CertificateRevocationList:
    return x509.load_der_x509_crl((await node.request("read", f"{node.prefix}pki/{name}")).raw.body)


async def read_crl_number(node, name="crl") -> int:
    return (await read_crl(node, name)).extensions.get_extension_for_class(x509.CRLNumber).value.crl_number


async def list_revoked_serials(node, name="crl") -> list[int]:
    return sorted(entry.serial_number for entry in await read_crl(node, name))


def parse_serials(*issued: dict) -> list[int]:
    return sorted(int(each["serial_number"].replace(":", ""), 16) for each in issued)


async def query_ocsp(node, issued: dict) -> str:
    leaf, issuer = (x509.load_pem_x509_certificate(issued[name].encode()) for name in ("certificate", "issuing_ca"))
    request = ocsp.OCSPRequestBuilder().add_certificate(leaf, issuer, SHA256()).build().public_bytes(Encoding.DER)
    response = await node.request("read", f"{node.prefix}pki/ocsp/{b64encode(request).decode()}")
    return ocsp.load_der_ocsp_response(response.raw.body).certificate_status.name


async def list_ids(node, kind: str) -> list[str]:
    return (await node.request("list", f"{node.prefix}pki/{kind}")).data["keys"]


async def run_periodic(node) -> None:
    components = node.core.components
    await run_periodic_work(components.router.get_route(components.mounts.get("pki/")).engine)


def list_storage_keys(node) -> list[str]:
    return node.store.barrier.view(node.core.components.mounts.get("pki/").storage_prefix).walk()


@pytest.mark.parametrize("is_disabled", [False, True])
async def test_revoked_certificates_and_issuers_stay_revoked_even_if_their_mount_is_in_the_trash(node, is_disabled):
    await create_ca(node)
    await generate_root(node, "other")
    earlier, valid = await issue(node), await issue(node)
    archive = await node.save()
    later = await issue(node)
    for issued in (earlier, later):
        await revoke(node, issued)
    await node.write("pki/issuer/other/revoke")
    if is_disabled:
        await node.delete("sys/mounts/pki")
    await node.restore(archive)
    assert await node.read_report() == {"changed": ["pki/issuer/other"]}
    assert await list_revoked_serials(node) == parse_serials(earlier, later)
    assert [await query_ocsp(node, issued) for issued in (earlier, valid)] == ["REVOKED", "GOOD"]
    assert not await node.succeeds("update", "pki/issuer/other/issue/r", common_name="a")


async def test_settings_return_and_acme_records_stay_and_every_record_is_declared(root_node):
    node = root_node
    await create_ca(node)
    binding = (await node.write("pki/acme/new-eab")).data["id"]
    archive = await node.save()
    await node.delete(f"pki/eab/{binding}")
    later_binding = (await node.write("pki/acme/new-eab")).data["id"]
    await node.write("pki/config/urls", ocsp_servers=["http://a.test"])
    await node.write("pki/config/cluster", path="https://a.test/v1/pki")
    await node.write("pki/config/acme", enabled=True)
    await node.write("pki/config/crl", auto_rebuild=True, enable_delta=True)
    await node.write("pki/config/auto-tidy", enabled=True, tidy_cert_store=True)
    await node.write("pki/config/issuers", default="ca", default_follows_latest_issuer=True)
    await node.write("pki/tidy", tidy_cert_store=True)
    await revoke(node, await issue(node))
    await node.delete("pki/roles/r")
    await node.write("pki/roles/later")
    assert [key for key in list_storage_keys(node) if not ENGINE.restore.is_declared(key)] == []
    await node.restore(archive)
    assert await node.read_report() == {"kept": ["pki/roles/later"]}
    assert [key for key in list_storage_keys(node) if key.startswith("config/")] == ["config/issuers", "config/keys"]
    assert not (await node.read("pki/config/issuers"))["default_follows_latest_issuer"]
    assert (await list_ids(node, "roles"), await list_ids(node, "eab")) == (["later", "r"], [later_binding])


async def test_deleted_ca_returns_once_as_the_default_with_a_fresh_crl(node):
    await create_ca(node)
    archive = await node.save()
    revoked = await issue(node)
    await revoke(node, revoked)
    await node.delete("pki/root")
    node.clock.advance(4 * DAY_SECONDS)
    for report in ({"returned_with_credentials": ["pki/issuer/ca", "pki/key/ca"]}, {}):
        await node.restore(archive)
        assert await node.read_report() == report
        assert (await read_crl(node)).next_update_utc.timestamp() > node.clock()
        assert await list_revoked_serials(node) == parse_serials(revoked)
        assert [await query_ocsp(node, issued) for issued in (revoked, await issue(node))] == ["REVOKED", "GOOD"]


async def test_replaced_ca_returns_without_its_name_and_is_not_the_default(root_node):
    node = root_node
    old = await create_ca(node)
    archive = await node.save()
    await node.delete("pki/root")
    new = await generate_root(node, "ca")
    await node.restore(archive)
    issuer_path, key_path = f"pki/issuer/{old['issuer_id']}", f"pki/key/{old['key_id']}"
    report = await node.read_report()
    assert [each.partition(" -> ")[2] for each in report.pop("renamed")] == [issuer_path, key_path]
    assert report == {
        "returned_with_credentials": [issuer_path, key_path],
        "kept": ["pki/issuer/ca", "pki/key/ca"],
        "changed": ["pki/config/issuers", "pki/config/keys"],
    }
    for reference, ca in (("default", new), ("ca", new), (old["issuer_id"], old)):
        assert (await issue(node, reference))["issuing_ca"] == ca["certificate"]


@pytest.mark.parametrize("parts", [["certificate", "private_key"], ["certificate"], ["private_key"]])
async def test_ca_that_was_imported_again_does_not_return_twice(root_node, parts):
    node = root_node
    ca = await create_ca(node)
    archive = await node.save()
    await node.delete("pki/root")
    await node.write("pki/issuers/import/bundle", pem_bundle="\n".join(ca[part] for part in parts))
    await node.restore(archive)
    assert [len(await list_ids(node, kind)) for kind in ("issuers", "keys")] == [1, 1]
    assert "kept" not in await node.read_report()
    assert (await issue(node))["issuing_ca"] == ca["certificate"]


async def test_returned_key_is_not_given_to_an_issuer_that_is_restricted_to_rsa_pss(root_node):
    node = root_node
    ca = SampleCA(key=keys.rsa_key())
    await node.write("sys/mounts/pki", type="pki")
    await node.write("pki/keys/import", pem_bundle=ca.key_pem)
    archive = await node.save()
    await node.delete("pki/root")
    certificate = encode_pem("CERTIFICATE", keys.replace_key(ca.certificate, keys.pss_public(ca.key)))
    await node.write("pki/issuers/import/cert", pem_bundle=certificate)
    await node.restore(archive)
    assert (len(await list_ids(node, "keys")), (await node.read("pki/issuer/default"))["key_id"]) == (1, "")


async def test_ca_stays_deleted_if_the_mount_is_full(root_node, monkeypatch):
    node = root_node
    old = await create_ca(node)
    archive = await node.save()
    await node.delete("pki/root")
    new = await generate_root(node, "new")
    monkeypatch.setattr(restore, "ISSUERS_MAX", 1)
    await node.restore(archive)
    assert (await node.read_report())["still_deleted"] == [f"pki/issuer/{old['issuer_id']}", f"pki/key/{old['key_id']}"]
    assert await list_ids(node, "issuers") == [new["issuer_id"]]


@pytest.mark.parametrize("manual_chain", [[], ["self", "ca"]])
@pytest.mark.parametrize("deleted", ["ca", "sub"])
async def test_chain_is_complete_again_when_one_of_its_issuers_returns(root_node, deleted, manual_chain):
    node = root_node
    await create_ca(node)
    await create_intermediate(node)
    await node.write("pki/issuer/sub", issuer_name="sub", manual_chain=manual_chain)
    saved = await node.read("pki/issuer/sub")
    archive = await node.save()
    await node.delete(f"pki/issuer/{deleted}")
    await node.restore(archive)
    assert await node.read_report() == {"returned_with_credentials": [f"pki/issuer/{deleted}"]}
    assert await node.read("pki/issuer/sub") == saved
    assert len(saved["ca_chain"]) == 2


async def test_manual_chain_that_was_changed_stays_when_an_issuer_returns(root_node):
    node = root_node
    await create_ca(node)
    await create_intermediate(node)
    await generate_root(node, "other")
    archive = await node.save()
    await node.write("pki/issuer/sub", issuer_name="sub", manual_chain=["self"])
    await node.delete("pki/issuer/other")
    await node.restore(archive)
    assert len((await node.read("pki/issuer/sub"))["ca_chain"]) == 1


async def test_intermediate_that_its_parent_has_revoked_returns_revoked(root_node):
    node = root_node
    await create_ca(node)
    await node.write("sys/mounts/sub", type="pki")
    signed = await create_intermediate(node, "sub")
    archive = await node.save()
    await node.delete("sub/root")
    await revoke(node, signed)
    await node.restore(archive)
    assert (await node.read("sub/issuer/sub"))["revoked"]


async def test_revocation_that_waited_for_a_deleted_issuer_completes_when_the_issuer_returns(root_node):
    node = root_node
    await create_ca(node)
    issued = await issue(node)
    archive = await node.save()
    await node.delete("pki/issuer/ca")
    await revoke(node, issued)
    assert all(map(ENGINE.restore.is_declared, list_storage_keys(node)))
    await node.restore(archive)
    assert await list_revoked_serials(node) == parse_serials(issued)


async def test_restore_calls_no_hsm_and_the_periodic_work_then_publishes_the_crl(monkeypatch, root_node):
    node = root_node
    hsm = FakeHSM.install(monkeypatch)
    await node.write("sys/mounts/pki", type="pki")
    await node.write("pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")
    reference = await hsm.register(node, "ca", ec.generate_private_key(ec.SECP256R1()), ["pki"])
    await node.write("pki/root/generate/kms", common_name="ca", ttl="700h", external_key_ref=reference)
    issued = await issue(node)
    archive = await node.save()
    await node.delete("pki/root")
    await revoke(node, issued)
    calls = hsm.calls
    await node.preview(archive)  # after a restore, the periodic work would start at once
    assert hsm.calls == calls
    await node.restore(archive)
    await run_periodic(node)
    assert await list_revoked_serials(node) == parse_serials(issued)


@pytest.mark.parametrize("rotations", [0, 5])
async def test_erased_mount_gets_the_revocations_of_a_later_snapshot_after_an_earlier_one(root_node, rotations):
    node = root_node
    await create_ca(node)
    await generate_root(node, "retired")
    await node.write("pki/config/crl", auto_rebuild=True)
    early_archive = await node.save()
    await generate_root(node, "later")
    revoked = {issuer: await issue(node, issuer) for issuer in ("ca", "later")}
    for issued in revoked.values():
        await revoke(node, issued)
    await node.write("pki/issuer/retired/revoke")
    for _ in range(3):
        await node.read("pki/crl/rotate")
    late_archive, number = await node.save(), await read_crl_number(node)
    await node.delete("sys/mounts/pki")
    await node.delete("sys/trash/mounts/pki")
    await node.restore(early_archive)
    assert await node.read_report() == {"returned_with_credentials": ["pki/"]}
    for _ in range(rotations):
        await node.read("pki/crl/rotate")
    await node.restore(late_archive)
    for issuer, issued in revoked.items():
        assert await list_revoked_serials(node, f"issuer/{issuer}/crl/der") == parse_serials(issued)
        assert (await node.read(f"pki/cert/{issued['serial_number']}"))["revocation_time"]
    for issuer in ("ca", "later", "retired"):
        assert await read_crl_number(node, f"issuer/{issuer}/crl/der") > number
    assert (await node.read("pki/issuer/retired"))["revoked"]


async def test_tidied_revocation_does_not_return(root_node):
    node = root_node
    await create_ca(node)
    issued = await issue(node)
    await revoke(node, issued)
    archive = await node.save()
    node.clock.advance(20 * DAY_SECONDS)
    await node.write("pki/tidy", tidy_revoked_certs=True)
    await run_periodic(node)
    await node.restore(archive)
    assert [key for key in list_storage_keys(node) if key.startswith("revoked/")] == []


async def test_crl_that_was_disabled_lists_the_revocations_again(root_node):
    node = root_node
    await create_ca(node)
    issued = await issue(node)
    await revoke(node, issued)
    archive = await node.save()
    await node.write("pki/config/crl", disable=True)
    await node.restore(archive)
    assert await list_revoked_serials(node) == parse_serials(issued)


@pytest.mark.parametrize("rotation", ["rotate", "rotate-delta"])
@pytest.mark.parametrize("exact", [False, True])
async def test_crl_number_increases_only_where_the_restore_would_lower_it(root_node, rotation, exact):
    node = root_node
    await create_ca(node)
    await node.write("pki/config/crl", auto_rebuild=True, enable_delta=True)
    archive, saved_number = await node.save(), await read_crl_number(node)
    await node.restore(archive, exact=exact)
    assert await read_crl_number(node) == saved_number
    for _ in range(2):
        await node.read(f"pki/crl/{rotation}")
        published = await read_crl_number(node, "crl/delta")
        await node.restore(archive, exact=exact)
        assert await read_crl_number(node, "crl/delta") == published + exact


async def test_exact_restore_of_a_later_crl_keeps_its_number(root_node):
    node = root_node
    await create_ca(node)
    early_archive = await node.save()
    await node.write("pki/config/crl", auto_rebuild=True, enable_delta=True)
    for _ in range(3):
        await node.read("pki/crl/rotate")
    late_archive, number = await node.save(), await read_crl_number(node)
    await node.restore(early_archive, exact=True)
    await node.restore(late_archive, exact=True)
    assert await read_crl_number(node) == number + 2


async def test_erased_mount_gets_the_deferred_revocation_of_a_later_snapshot_after_an_earlier_one(root_node):
    await create_ca(root_node)
    issued = await issue(root_node)
    earlier = await root_node.save()
    await root_node.delete("pki/issuer/ca")
    await revoke(root_node, issued)
    later = await root_node.save()
    await root_node.delete("sys/mounts/pki")
    await root_node.succeeds("delete", "sys/trash/mounts/pki")
    await root_node.restore(earlier)
    assert len(await read_crl(root_node)) == 0
    await root_node.restore(later)
    assert len(await read_crl(root_node)) == 1
