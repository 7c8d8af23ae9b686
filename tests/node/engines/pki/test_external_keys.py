"""CAs whose keys are in an HSM. `tests/interop/test_pki_external_keys.py` uses real providers."""

import asyncio
import shutil
from base64 import b64encode

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from support.fakes.hsm import FakeHSM
from support.harness.node import running_node
from support.suites.ca_suite import Hierarchy, NodeAPI

from strongroom_node.engines.pki import run_periodic_work
from strongroom_node.engines.pki.engine import OCSP_SIGNATURES_MAX
from strongroom_node.engines.pki.paths import ocsp as responder
from strongroom_node.engines.pki.x509.keypair import encode_key_pem
from strongroom_node.sdk.errors import BadRequest, Unavailable

HSM_NAME = "external-keys/hsm"
ROLE = {"allow_any_name": True, "key_type": "ec", "ttl": "1h"}


def generate_key():
    return ec.generate_private_key(ec.SECP256R1())


class CA:
    """The mount `pki` of an in-process node."""

    def __init__(self, node):
        self.node = node

    @property
    def engine(self):
        components = self.node.core.components
        return components.router.get_route(components.mounts.get("pki/")).engine

    async def write(self, path, **fields):
        return await self.node.request("update", f"pki/{path}", **fields)

    async def issue(self, role="web"):
        return (await self.write(f"issue/{role}", common_name="a.test")).data

    async def revoke(self, issued):
        return await self.write("revoke", serial_number=issued["serial_number"])

    async def read_crl(self, path="crl"):
        return x509.load_der_x509_crl((await self.node.request("read", f"pki/{path}")).raw.body)

    async def query_ocsp(self, issued):
        leaf, issuer = (x509.load_pem_x509_certificate(issued[name].encode()) for name in ("certificate", "issuing_ca"))
        request = ocsp.OCSPRequestBuilder().add_certificate(leaf, issuer, SHA256()).build().public_bytes(Encoding.DER)
        raw = (await self.node.request("read", f"pki/ocsp/{b64encode(request).decode()}")).raw
        response = ocsp.load_der_ocsp_response(raw.body)
        return (response.certificate_status if raw.status == 200 else response.response_status).name

    async def add_software_ca(self):
        await self.write("root/generate/internal", common_name="Soft", key_type="ec", issuer_name="soft", ttl="700h")
        await self.write("roles/soft", **ROLE, issuer_ref="soft")


@pytest.fixture
def hsm(monkeypatch):
    return FakeHSM.install(monkeypatch)


@pytest.fixture
async def node(hsm):
    async with running_node() as node:
        yield node


@pytest.fixture
async def ca(node, hsm):
    await node.request("update", "sys/mounts/pki", type="pki")
    ca = CA(node)
    reference = await hsm.register(node, "ca", generate_key(), ["pki"])
    await ca.write("root/generate/kms", common_name="Root", ttl="700h", external_key_ref=reference, key_name="hard")
    await ca.write("roles/web", **ROLE)
    return ca


async def start_blocked(hsm, *requests, calls=1):
    """Start requests, and return their tasks once the HSM holds that many calls."""
    hsm.gate, expected = asyncio.Event(), hsm.calls + calls
    tasks = [asyncio.ensure_future(request) for request in requests]
    while hsm.calls < expected:
        assert not any(task.done() and task.exception() for task in tasks)
        await asyncio.sleep(0)
    return tasks


def list_serials(crl):
    return {entry.serial_number for entry in crl}


def parse_serial(issued):
    return int(issued["serial_number"].replace(":", ""), 16)


@pytest.mark.integration
@pytest.mark.skipif(shutil.which("openssl") is None, reason="NO OPENSSL: no other program verified the signatures")
@pytest.mark.parametrize("kind", ["ec", "rsa"])
async def test_openssl_verifies_a_hierarchy_with_external_keys(node, hsm, tmp_path, kind):
    hierarchy = Hierarchy(NodeAPI(node), tmp_path)
    await hierarchy.mount()
    keys = {
        "ec": lambda: (ec.generate_private_key(ec.SECP384R1()), ed25519.Ed25519PrivateKey.generate()),
        "rsa": lambda: (rsa.generate_private_key(65537, 2048),) * 2,
    }[kind]()
    root = {"external_key_ref": await hsm.register(node, "root", keys[0], ["root"]), "use_pss": kind == "rsa"}
    await hierarchy.create("kms", root, {"external_key_ref": await hsm.register(node, "next", keys[1], ["issuing"])})
    await hierarchy.check()


async def test_external_mldsa_key_signs_crls_including_through_sign_revocation_list(ca, hsm):
    key = mldsa.MLDSA44PrivateKey.generate()
    reference = await hsm.register(ca.node, "quantum", key, ["pki"])
    await ca.write("root/generate/kms", common_name="Q", external_key_ref=reference, issuer_name="q")
    for issuer, public in (("q", key.public_key()), ("default", hsm.keys["ca"].public_key())):
        entry = {"serial_number": "01", "revocation_time": 1_700_000_000}
        signed = await ca.write(f"issuer/{issuer}/sign-revocation-list", crl_number=3, revoked_certs=[entry])
        crl = x509.load_pem_x509_crl(signed.data["crl"].encode())
        assert (crl.is_signature_valid(public), list_serials(crl)) == (True, {1})
        assert (await ca.read_crl(f"issuer/{issuer}/crl/der")).is_signature_valid(public)


async def test_external_key_is_read_and_reused_without_returning_a_private_key(ca):
    key = (await ca.node.request("read", "pki/key/hard")).data
    assert (key["key_type"], key["external_key_ref"]) == ("external-key", "hsm:ca")
    again = await ca.write("keys/generate/kms", external_key_ref="hsm:ca", key_type="rsa")
    assert again.data == {"key_id": key["key_id"], "key_name": "hard", "key_type": "ec", "external_key_ref": "hsm:ca"}
    assert "key_type had no effect, because an external key was used" in again.warnings
    csr = (await ca.write("intermediate/cross-sign", common_name="Root", key_ref="hard")).data
    assert csr.keys() == {"csr", "key_id"}
    assert x509.load_pem_x509_csr(csr["csr"].encode()).is_signature_valid


async def test_external_key_can_move_to_a_new_reference_with_the_same_public_key(ca, hsm):
    moved = await hsm.register(ca.node, "moved", hsm.keys.pop("ca"), ["pki"], config="next")
    await ca.write("keys/generate/kms", external_key_ref=moved)
    await ca.issue()


async def test_key_cannot_be_both_external_and_stored_locally(ca, hsm):
    with pytest.raises(BadRequest, match="already has this key as an external key"):
        await ca.write("keys/import", pem_bundle=encode_key_pem(hsm.keys["ca"], ""))
    key = generate_key()
    await ca.write("keys/import", pem_bundle=encode_key_pem(key, ""))
    reference = await hsm.register(ca.node, "copy", key, ["pki"])
    with pytest.raises(BadRequest, match="already has this key as a private key"):
        await ca.write("root/generate/kms", common_name="Copy", external_key_ref=reference)


@pytest.mark.parametrize(
    ("path", "reference", "message"),
    [
        ("root/generate/internal", "hsm:ca", 'cannot specify "external_key_ref"'),
        ("keys/generate/exported", "hsm:ca", 'cannot specify "external_key_ref"'),
        ("intermediate/generate/kms", "", '"external_key_ref" is required'),
        ("keys/generate/kms", "hsm:symmetric", "is symmetric"),
        ("keys/generate/kms", "hsm:weak", "RSA keys < 2048 bits are unsafe"),
        ("root/generate/kms", "hsm:ungranted", 'missing grant for key "hsm:ungranted"'),
    ],
)
async def test_unusable_external_key_ref_is_rejected(ca, hsm, path, reference, message):
    await hsm.register(ca.node, "symmetric", AESGCM(bytes(32)), ["pki"])
    await hsm.register(ca.node, "weak", rsa.generate_private_key(65537, 1024), ["pki"])
    await hsm.register(ca.node, "ungranted", generate_key())
    with pytest.raises(BadRequest, match=message):
        await ca.write(path, common_name="X", external_key_ref=reference)


async def test_issuance_fails_if_the_external_key_is_replaced_or_its_grant_removed(ca, hsm):
    key, hsm.keys["ca"] = hsm.keys["ca"], generate_key()
    with pytest.raises(BadRequest, match="replaced by a different key with the same name"):
        await ca.issue()
    hsm.keys["ca"] = key
    await ca.issue()
    await ca.node.request("delete", "sys/external-keys/configs/hsm/keys/ca/grants/pki")
    with pytest.raises(BadRequest, match="missing grant"):
        await ca.issue()


async def test_hsm_outage_keeps_the_last_crl_and_loses_no_revocation(ca, hsm):
    await ca.add_software_ca()
    early, late, soft = await ca.issue(), await ca.issue(), await ca.issue("soft")
    await ca.revoke(early)
    hsm.is_down = True

    with pytest.raises(Unavailable, match=HSM_NAME):
        await ca.issue()
    response = await ca.revoke(late)
    assert response.data["state"] == "revoked"
    assert HSM_NAME in response.warnings[0]
    assert list_serials(await ca.read_crl()) == {parse_serial(early)}
    assert (await ca.read_crl("crl/delta")).is_signature_valid(hsm.keys["ca"].public_key())
    assert HSM_NAME in (await ca.write("config/crl", auto_rebuild=True, enable_delta=True)).warnings[0]
    await ca.revoke(soft)
    with pytest.raises(Unavailable, match=HSM_NAME):
        await ca.node.request("read", "pki/crl/rotate")
    assert list_serials(await ca.read_crl("issuer/soft/crl/der")) == {parse_serial(soft)}
    await ca.write("config/crl", auto_rebuild=False, enable_delta=False)
    assert await run_periodic_work(ca.engine) <= ca.node.time

    hsm.is_down = False
    ca.node.time += 60
    await run_periodic_work(ca.engine)
    assert list_serials(await ca.read_crl()) == {parse_serial(early), parse_serial(late)}
    await ca.issue()


async def test_issuer_imported_during_an_outage_gets_its_crl_later(ca, hsm):
    reference = await hsm.register(ca.node, "next", generate_key(), ["pki"])
    csr = (await ca.write("intermediate/generate/kms", common_name="Next", external_key_ref=reference)).data["csr"]
    signed = (await ca.write("root/sign-intermediate", csr=csr, ttl="9h")).data
    hsm.is_down = True
    response = await ca.write("intermediate/set-signed", certificate=signed["certificate"])
    assert HSM_NAME in response.warnings[0]
    hsm.is_down = False
    ca.node.time += 60
    await run_periodic_work(ca.engine)
    crl = await ca.read_crl(f"issuer/{response.data['imported_issuers'][0]}/crl/der")
    assert crl.is_signature_valid(hsm.keys["next"].public_key())


async def test_ocsp_serves_only_current_cached_responses_during_an_outage(ca, hsm):
    good, revoked, unqueried = await ca.issue(), await ca.issue(), await ca.issue()
    assert [await ca.query_ocsp(issued) for issued in (good, revoked)] == ["GOOD", "GOOD"]
    hsm.is_down = True
    await ca.revoke(revoked)
    ca.node.time += 12 * 3600 - 1
    assert [await ca.query_ocsp(issued) for issued in (good, revoked, unqueried)] == ["GOOD", "TRY_LATER", "TRY_LATER"]
    ca.node.time += 1
    assert await ca.query_ocsp(good) == "TRY_LATER"
    hsm.is_down = False
    ca.node.time += 60
    assert await ca.query_ocsp(revoked) == "REVOKED"


async def test_ocsp_requests_leave_capacity_of_the_hsm_for_issuance(ca, hsm, monkeypatch):
    monkeypatch.setattr(responder, "EXTERNAL_WAITERS_MAX", 2)
    issued = await ca.issue()
    calls = hsm.calls
    queries = await start_blocked(
        hsm, *(ca.query_ocsp(issued) for _ in range(OCSP_SIGNATURES_MAX)), calls=OCSP_SIGNATURES_MAX
    )
    queries += [asyncio.ensure_future(ca.query_ocsp(issued)) for _ in range(2)]
    while ca.engine.ocsp_waiter_count < 2:
        await asyncio.sleep(0)
    assert await ca.query_ocsp(issued) == "TRY_LATER"
    assert hsm.calls == calls + OCSP_SIGNATURES_MAX
    hsm.gate.set()
    assert set(await asyncio.gather(*queries)) == {"GOOD"}


async def test_slow_hsm_blocks_no_other_request(ca, hsm):
    await ca.add_software_ca()
    first, second = await ca.issue(), await ca.issue()
    tasks = await start_blocked(hsm, ca.revoke(first), ca.issue(), calls=2)
    tasks.append(asyncio.ensure_future(ca.revoke(second)))

    async with asyncio.timeout(5):  # only a failure waits this long
        await ca.revoke(soft := await ca.issue("soft"))
    assert list_serials(await ca.read_crl("issuer/soft/crl/der")) == {parse_serial(soft)}
    assert list_serials(await ca.read_crl()) == set()
    assert (await ca.node.request("read", f"pki/cert/{second['serial_number']}")).data["revocation_time"]
    assert not any(task.done() for task in tasks)

    hsm.gate.set()
    await asyncio.gather(*tasks)
    assert list_serials(await ca.read_crl()) == {parse_serial(first), parse_serial(second)}


@pytest.mark.parametrize("path", ["issue/web", "issue/unstored", "root/sign-intermediate", "root/sign-self-issued"])
async def test_issuer_revoked_while_the_hsm_signs_issues_nothing(ca, hsm, path):
    await ca.write("roles/unstored", **ROLE, no_store=True)
    csr = (await ca.write("intermediate/generate/internal", common_name="Next", key_type="ec")).data["csr"]
    root = (await ca.write("root/generate/internal", common_name="Other", key_type="ec")).data["certificate"]
    (task,) = await start_blocked(hsm, ca.write(path, common_name="a.test", csr=csr, certificate=root, ttl="1h"))
    await ca.write("issuer/default/revoke")
    hsm.gate.set()
    with pytest.raises(BadRequest, match="revoked during the request"):
        await task


async def test_crl_is_not_stored_if_crl_signing_usage_is_removed_while_the_hsm_signs(ca, hsm):
    before = await ca.read_crl()
    (task,) = await start_blocked(hsm, ca.node.request("read", "pki/crl/rotate"))
    await ca.write("issuer/default", usage="issuing-certificates")
    hsm.gate.set()
    with pytest.raises(BadRequest, match="refusing to rebuild CRL"):
        await task
    assert await ca.read_crl() == before


async def test_complete_crl_does_not_reuse_the_number_of_a_delta_signed_meanwhile(ca, hsm):
    await ca.write("config/crl", auto_rebuild=True, enable_delta=True)
    (task,) = await start_blocked(hsm, ca.node.request("read", "pki/crl/rotate"))
    gate, hsm.gate = hsm.gate, None
    await ca.node.request("read", "pki/crl/rotate-delta")
    delta = await ca.read_crl("crl/delta")
    gate.set()
    await task
    numbers = [
        crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number for crl in (delta, await ca.read_crl())
    ]
    assert numbers[0] < numbers[1]


async def test_ca_in_a_namespace_uses_only_the_keys_of_that_namespace(ca, hsm):
    await ca.node.request("update", "sys/namespaces/team")
    await ca.node.request("update", "team/sys/mounts/pki", type="pki")
    generate = "update", "team/pki/root/generate/kms"
    with pytest.raises(BadRequest, match="does not exist"):
        await ca.node.request(*generate, common_name="Team", external_key_ref="hsm:ca")
    reference = await hsm.register(ca.node, "team", generate_key(), ["pki"], prefix="team/")
    root = (await ca.node.request(*generate, common_name="Team", external_key_ref=reference)).data
    assert x509.load_pem_x509_certificate(root["certificate"].encode()).public_key() == hsm.keys["team"].public_key()


@pytest.mark.parametrize("path", ["root/generate/kms", "intermediate/generate/kms", "keys/generate/kms"])
async def test_key_that_signs_whole_messages_gets_a_warning_about_the_size_of_crls(node, hsm, path):
    await node.request("update", "sys/mounts/limited", type="pki")
    names = {} if path.startswith("keys") else {"common_name": "CA"}
    for name, key in [("ec", generate_key()), ("ed25519", ed25519.Ed25519PrivateKey.generate())]:
        reference = await hsm.register(node, name, key, ["limited"])
        response = await node.request("update", f"limited/{path}", external_key_ref=reference, **names)
        assert any("about 100 revoked certificates" in text for text in response.warnings) == (name == "ed25519")
