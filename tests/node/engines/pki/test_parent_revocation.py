"""An intermediate CA that its parent revokes stops issuing, in whichever mount of the namespace it is."""

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from support.harness.node import running_node

from strongroom_node.core.mounts import trash
from strongroom_node.engines.pki import issuance, revocation
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX
from strongroom_node.sdk.errors import BadRequest


class Hierarchy:
    """The mounts `root` and `int` of one namespace."""

    def __init__(self, node, prefix=""):
        self.node = node
        self.prefix = prefix

    async def write(self, path, **fields):
        response = await self.node.request("update", self.prefix + path, **fields)
        return response and response.data

    async def create(self, root_key=""):
        for mount in ("root", "int", "other"):
            await self.write(f"sys/mounts/{mount}", type="pki")
        if root_key:
            key_id = (await self.write("root/keys/import", pem_bundle=root_key))["key_id"]
            self.root = await self.write("root/root/generate/existing", common_name="Root", key_ref=key_id, ttl="99h")
        else:
            self.root = await self.write("root/root/generate/internal", common_name="Root", key_type="ec", ttl="99h")
        self.csr = (await self.write("int/intermediate/generate/internal", common_name="Int", key_type="ec"))["csr"]
        await self.write("int/roles/a", allow_any_name=True, key_type="ec", ttl="1h")
        self.signed = await self.sign()
        await self.install(self.signed)
        return self

    async def sign(self):
        return await self.write("root/root/sign-intermediate", csr=self.csr, common_name="Int", ttl="50h")

    async def install(self, signed):
        path = self.prefix + "int/intermediate/set-signed"
        response = await self.node.request("update", path, certificate=signed["certificate"])
        await self.write("int/config/issuers", default=next(iter(response.data["mapping"])))
        return response

    async def revoke(self):
        return await self.write("root/revoke", serial_number=self.signed["serial_number"])

    async def read_issuer(self):
        return (await self.node.request("read", self.prefix + "int/issuer/default")).data

    async def assert_revoked(self):
        assert (await self.read_issuer())["revoked"]
        for path, fields in (("issue/a", {}), ("sign-verbatim", {"csr": self.csr})):
            error = await self.node.expect_error("update", f"{self.prefix}int/{path}", common_name="a.test", **fields)
            assert "it is revoked" in str(error)

    async def assert_issuing(self):
        assert not (await self.read_issuer())["revoked"]
        assert (await self.write("int/issue/a", common_name="a.test"))["certificate"]


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


@pytest.fixture
async def cas(node):
    return await Hierarchy(node).create()


@pytest.mark.parametrize("route", ["serial_number", "certificate", "issuer"])
async def test_intermediate_that_its_parent_revokes_is_shown_as_revoked_and_cannot_issue(cas, route):
    await cas.assert_issuing()
    if route == "issuer":
        imported = await cas.write("root/issuers/import/cert", pem_bundle=cas.signed["certificate"])
        await cas.write(f"root/issuer/{imported['imported_issuers'][0]}/revoke")
    else:
        await cas.write("root/revoke", **{route: cas.signed[route]})
    await cas.node.request("delete", "sys/mounts/root")
    await cas.assert_revoked()
    assert (await cas.read_issuer())["revocation_time"] == cas.node.time
    assert (await cas.node.request("read", "int/crl/rotate")).data["success"]


async def test_certificate_that_is_imported_after_its_revocation_cannot_issue(cas):
    await cas.revoke()
    await cas.node.request("delete", "int/issuer/default")
    assert any("was revoked by its CA" in warning for warning in (await cas.install(cas.signed)).warnings)
    await cas.assert_revoked()


async def test_certificate_that_is_reissued_for_the_same_key_issues(cas):
    await cas.install(await cas.sign())
    await cas.revoke()
    await cas.assert_issuing()


async def test_issuer_that_is_already_revoked_keeps_its_revocation_time(cas):
    revoked_at = (await cas.write("int/issuer/default/revoke"))["revocation_time"]
    cas.node.time += 60
    await cas.revoke()
    await cas.install(cas.signed)
    assert (await cas.read_issuer())["revocation_time"] == revoked_at


async def test_repeated_request_applies_a_revocation_of_an_earlier_release(cas, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(revocation, "propagate_revocation", lambda *_: None)
        await cas.revoke()
    await cas.assert_issuing()
    await cas.revoke()
    await cas.assert_revoked()


async def test_replayed_revocation_revokes_the_issuer(cas, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(revocation, "propagate_revocation", lambda *_: None)
        await cas.revoke()
    engine = cas.node.core.components.router.find("root/").engine
    [serial] = engine.view.list_page(REVOKED_PREFIX)
    await revocation.repeat_revocations(engine, [(serial, *revocation.export_revocation(engine.view.get, serial))])
    await cas.assert_revoked()


async def test_mount_without_the_key_of_the_parent_cannot_revoke_the_issuer(cas):
    await cas.write("other/root/generate/internal", common_name="Root", key_type="ec", ttl="99h")
    await cas.write("other/issuers/import/cert", pem_bundle=cas.root["certificate"])
    assert (await cas.write("other/revoke", certificate=cas.signed["certificate"]))["state"] == "revoked"
    await cas.install(cas.signed)
    await cas.assert_issuing()


async def test_revocation_of_the_same_serial_number_by_another_ca_does_not_revoke_the_issuer(cas, monkeypatch):
    await cas.write("other/root/generate/internal", common_name="Root", key_type="ec", ttl="99h")
    await cas.write("other/roles/a", allow_any_name=True, key_type="ec", ttl="1h")
    serial = cas.signed["serial_number"]
    monkeypatch.setattr(issuance, "generate_serial", lambda _now: int(serial.replace(":", ""), 16))
    await cas.write("other/issue/a", common_name="a.test")
    assert (await cas.write("other/revoke", serial_number=serial))["state"] == "revoked"
    await cas.install(cas.signed)
    await cas.assert_issuing()


async def test_parent_with_a_large_rsa_exponent_cannot_revoke_the_issuer(node):
    numbers = rsa.generate_private_key(65537, 2048).private_numbers()
    p, q, e = numbers.p, numbers.q, 2**61 - 1
    d = pow(e, -1, (p - 1) * (q - 1))
    public_numbers = rsa.RSAPublicNumbers(e, p * q)
    key = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), numbers.iqmp, public_numbers).private_key()
    cas = await Hierarchy(node).create(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode())
    await cas.revoke()
    await cas.assert_issuing()


async def test_revocation_reaches_only_the_pki_mounts_of_its_own_namespace(node):
    await node.request("update", "sys/namespaces/team")
    cas = await Hierarchy(node, "team/").create()
    await cas.write("sys/mounts/kv", type="kv")
    await cas.write("kv/config/issuers", names="not a directory")
    await node.request("update", "sys/mounts/int", type="pki")
    await node.request("update", "int/issuers/import/cert", pem_bundle=cas.signed["certificate"])
    await cas.revoke()
    await cas.assert_revoked()
    assert not (await Hierarchy(node).read_issuer())["revoked"]


@pytest.mark.parametrize("state", ["in the trash", "tainted"])
async def test_intermediate_that_is_not_served_during_its_revocation_cannot_issue_afterward(cas, state):
    components = cas.node.core.components
    if state == "tainted":
        await cas.node.core.mount_manager._taint_mount(components.mounts.get("int/"))
        await cas.revoke()
    await cas.node.request("delete", "sys/mounts/int")
    if state == "in the trash":
        await cas.revoke()
    await cas.write("sys/trash/mounts/int")
    await cas.assert_revoked()


async def test_revocation_writes_nothing_to_a_mount_that_is_being_erased(cas, monkeypatch):
    async def interrupt(_view):
        raise BadRequest("interrupted")

    view = cas.node.core.components.router.find("int/").engine.view
    await cas.node.request("delete", "sys/mounts/int")
    monkeypatch.setattr(trash, "erase_mount_data", interrupt)
    await cas.node.expect_error("delete", "sys/trash/mounts/int")
    before = [view.get_modify_index(key) for key in view.walk()]
    await cas.revoke()
    assert [view.get_modify_index(key) for key in view.walk()] == before
