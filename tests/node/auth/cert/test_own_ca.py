"""A certificate that a PKI mount of the namespace has revoked cannot log in, without any CRL or OCSP."""

import ssl

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "sys/auth/cert", type="cert")
        yield running


async def write(node, path, **fields):
    return (await node.request("update", path, **fields)).data


async def create_certificates(node):
    """Trust a root, and return its intermediate and two certificates from that intermediate."""
    for path in ("root", "pki"):
        await node.request("update", f"sys/mounts/{path}", type="pki")
    root = await write(node, "root/root/generate/internal", common_name="Root", key_type="ec", ttl="9h")
    csr = (await write(node, "pki/intermediate/generate/internal", common_name="CA", key_type="ec"))["csr"]
    intermediate = await write(node, "root/root/sign-intermediate", csr=csr, common_name="CA", ttl="8h")
    await node.request("update", "pki/intermediate/set-signed", certificate=intermediate["certificate"])
    await node.request("update", "pki/roles/web", allow_any_name=True, key_type="ec", ttl="1h")
    await node.request("update", "auth/cert/certs/web", certificate=root["certificate"])
    return intermediate, *[await write(node, "pki/issue/web", common_name=name) for name in ("a.test", "b.test")]


async def send(node, issued, path="auth/cert/login", token=""):
    leaf, issuer = (ssl.PEM_cert_to_DER_cert(issued[name]) for name in ("certificate", "issuing_ca"))
    request = Request(
        Operation.UPDATE, path, {}, "r", token, "127.0.0.1", client_certificate=leaf, client_chain=(issuer,)
    )
    return (await node.core.dispatcher.handle(request)).auth.client_token


async def test_revoked_certificate_can_neither_log_in_nor_renew(node):
    _, leaked, other = await create_certificates(node)
    token = await send(node, leaked)
    await send(node, leaked, "auth/token/renew-self", token)
    await node.request("update", "pki/revoke", serial_number=leaked["serial_number"])
    with pytest.raises(BadRequest, match="no chain matching"):
        await send(node, leaked)
    with pytest.raises(BadRequest, match="no chain matching"):
        await send(node, leaked, "auth/token/renew-self", token)
    await send(node, other)


async def test_certificate_of_a_revoked_intermediate_cannot_log_in(node):
    intermediate, issued, _ = await create_certificates(node)
    await node.request("update", "root/revoke", serial_number=intermediate["serial_number"])
    with pytest.raises(BadRequest, match="no chain matching"):
        await send(node, issued)
