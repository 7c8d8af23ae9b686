"""An ACME account reaches only its own resources, and only while they and the account are valid."""

import json
from types import SimpleNamespace

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from joserfc.jwk import ECKey
from support.fakes.acme import Client, b64, jws, make_csr
from support.fakes.hsm import FakeHSM
from support.harness.node import running_node

from strongroom_node.engines.pki.acme import orders
from strongroom_node.engines.pki.acme.records import AUTHORIZATIONS

BASE = "https://pki.example/v1/pki"


@pytest.fixture
async def client(ca_mount):
    await ca_mount.request("update", "config/cluster", {"path": BASE})
    await ca_mount.request("update", "config/acme", {"enabled": True})
    return await register(ca_mount)


async def register(mount):
    client = Client(mount, BASE)
    assert (await client.register())[0] == 201
    return client


async def create_ready_order(client):
    """Create an order for `a.test` whose authorization is valid, without running a challenge."""
    _, order, _ = await client.order("a.test")
    name = order["authorizations"][0].rpartition("/")[2]
    with client.mounted.engine.view.transaction() as tx:
        pending = AUTHORIZATIONS.get(tx, name)
        AUTHORIZATIONS.put(
            tx, name, pending, msgspec.structs.replace(pending, status="valid", attempted_challenge="http-01")
        )
    await tx.commit()
    return order


async def expect_problem(client, url, payload=None):
    status, problem, _ = await client.post(url, payload)
    assert status >= 400
    return problem["type"].rpartition(":")[2]


async def test_account_url_of_another_account_is_rejected(ca_mount, client):
    assert await expect_problem(await register(ca_mount), client.kid, {"status": "deactivated"}) == "unauthorized"


async def test_authorization_and_order_of_another_account_are_not_found(ca_mount, client):
    order = await create_ready_order(client)
    other = await register(ca_mount)
    assert (await other.post(order["authorizations"][0], {"status": "deactivated"}))[0] == 404
    assert (await other.post(order["finalize"], {"csr": make_csr(["a.test"])}))[0] == 404


async def test_account_does_not_exist_in_another_acme_directory(ca_mount, client):
    await ca_mount.request("update", "roles/web", {"allow_any_name": True})
    client.directory = "roles/web/acme"
    client.kid = client.kid.replace("/acme/", "/roles/web/acme/")
    assert await expect_problem(client, "orders") == "accountDoesNotExist"


async def test_deactivated_account_cannot_register_again(client):
    await client.post(client.kid, {"status": "deactivated"})
    assert (await client.register())[0] == 403


async def test_wildcard_cannot_be_validated_with_the_http_01_challenge(client):
    _, order, _ = await client.order("*.a.test")
    _, authorization, _ = await client.post(order["authorizations"][0])
    url = authorization["challenges"][0]["url"].replace("dns-01", "http-01")
    assert (await client.post(url))[0] == 404


async def test_expired_order_is_not_finalized(ca_mount, client):
    order = await create_ready_order(client)
    ca_mount.clock.advance(orders.ORDER_TTL_SECONDS)
    client.nonce = ""
    assert await expect_problem(client, order["finalize"], {"csr": make_csr(["a.test"])}) == "orderNotReady"


async def test_order_with_a_deactivated_authorization_is_not_finalized(client):
    order = await create_ready_order(client)
    await client.post(order["authorizations"][0], {"status": "deactivated"})
    assert await expect_problem(client, order["finalize"], {"csr": make_csr(["a.test"])}) == "orderNotReady"


async def test_account_revoked_during_the_signing_gets_no_certificate(ca_mount, client, monkeypatch):
    order = await create_ready_order(client)
    run_steps = ca_mount.engine.run_steps

    async def revoke_account(*arguments):
        key_id = client.kid.rpartition("/")[2]
        await ca_mount.request("update", f"acme/mgmt/account/keyid/{key_id}", {"status": "revoked"})
        return await run_steps(*arguments)

    monkeypatch.setattr(ca_mount.engine, "run_steps", revoke_account)
    assert await expect_problem(client, order["finalize"], {"csr": make_csr(["a.test"])}) == "unauthorized"


async def test_authorization_deactivated_during_the_signing_gets_no_certificate(ca_mount, client, monkeypatch):
    order = await create_ready_order(client)
    run_steps = ca_mount.engine.run_steps

    async def deactivate(*arguments):
        client.nonce = ""
        await client.post(order["authorizations"][0], {"status": "deactivated"})
        return await run_steps(*arguments)

    monkeypatch.setattr(ca_mount.engine, "run_steps", deactivate)
    assert await expect_problem(client, order["finalize"], {"csr": make_csr(["a.test"])}) == "orderNotReady"


async def test_order_stays_ready_while_the_external_key_cannot_sign(monkeypatch):
    hsm = FakeHSM.install(monkeypatch)
    async with running_node() as node:
        headers = ["Link", "Location", "Replay-Nonce"]
        await node.request("update", "sys/mounts/pki", type="pki", config={"allowed_response_headers": headers})
        reference = await hsm.register(node, "ca", ec.generate_private_key(ec.SECP256R1()), ["pki"])
        mount = SimpleNamespace(
            engine=node.core.components.router.get_route(node.core.components.mounts.get("pki/")).engine,
            request=lambda operation, path, fields=(): node.request(operation, f"pki/{path}", "root", fields),
        )
        await mount.request("update", "root/generate/kms", {"common_name": "Root", "external_key_ref": reference})
        await mount.request("update", "config/cluster", {"path": BASE})
        await mount.request("update", "config/acme", {"enabled": True})
        client = await register(mount)
        order = await create_ready_order(client)

        hsm.is_down = True
        status, problem, _ = await client.post(order["finalize"], {"csr": make_csr(["a.test"])})
        assert (status, problem["detail"]) == (500, "the external key hsm:ca failed to sign the certificate")

        hsm.is_down = False
        node.time += 60
        assert (await client.post(order["finalize"], {"csr": make_csr(["a.test"])}))[1]["status"] == "valid"


@pytest.mark.parametrize("fault", ["account", "url", "old key", "signature", "key in use"])
async def test_invalid_key_change_keeps_the_old_key(ca_mount, client, fault):
    other = await register(ca_mount)
    key = other.key if fault == "key in use" else ECKey.generate_key("P-256")
    header = {
        "alg": "ES256",
        "jwk": key.as_dict(private=False),
        "url": f"{BASE}/acme/{'orders' if fault == 'url' else 'key-change'}",
    }
    payload = {
        "account": (other if fault == "account" else client).kid,
        "oldKey": (other if fault == "old key" else client).key.as_dict(private=False),
    }
    inner = jws(header, json.dumps(payload).encode(), client.key if fault == "signature" else key)
    assert await expect_problem(client, "key-change", inner) == "malformed"
    assert (await client.post("orders"))[0] == 200


async def test_external_account_binding_for_another_account_key_is_rejected(ca_mount, client):
    binding = client.bind(await ca_mount.body("update", "acme/new-eab"))
    assert (await Client(ca_mount, BASE).register(externalAccountBinding=binding))[0] == 403


async def test_revocation_by_certificate_key_rejects_a_forged_certificate_with_the_same_serial_number(ca_mount, client):
    owner, other = Client(ca_mount, BASE), Client(ca_mount, BASE)
    order = await create_ready_order(client)
    _, order, _ = await client.post(order["finalize"], {"csr": make_csr(["a.test"], owner.key.get_op_key("sign"))})
    issued = x509.load_pem_x509_certificate((await client.post(order["certificate"]))[1])
    key = other.key.get_op_key("sign")
    validity = (issued.not_valid_before_utc, issued.not_valid_after_utc)
    copy = x509.CertificateBuilder(issued.issuer, issued.subject, key.public_key(), issued.serial_number, *validity)
    for sender, certificate, status in ((other, copy.sign(key, SHA256()), 400), (owner, issued, 200)):
        payload = {"certificate": b64(certificate.public_bytes(Encoding.DER))}
        assert (await sender.post("revoke-cert", payload))[0] == status
