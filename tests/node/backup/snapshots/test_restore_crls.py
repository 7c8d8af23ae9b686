"""CRL numbers keep increasing through a restore."""

import pytest
from cryptography import x509
from support.harness.raft_node import Body, running_raft_node

from strongroom_node.engines.pki import revocation
from strongroom_storage.errors import NotActive, StoreCorrupt

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path) as node:
        yield node


@pytest.fixture
async def archive(node):
    await node.request("update", "sys/namespaces/team")
    for prefix in ("", "team/"):
        await node.request("update", f"{prefix}sys/mounts/pki", type="pki")
        await node.request("update", f"{prefix}pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
        await node.request("update", f"{prefix}pki/config/crl", auto_rebuild=True, enable_delta=True)
    return b"".join([chunk async for chunk in (await node.request("read", SNAPSHOT)).stream.pieces])


async def read_number(node, path):
    crl = x509.load_pem_x509_crl((await node.request("read", path)).data["certificate"].encode())
    return crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number


@pytest.mark.parametrize(
    ("path", "mount", "rotation", "idle_mount"),
    [(SNAPSHOT, "pki", "rotate", "team/pki"), (SNAPSHOT + "-force", "team/pki", "rotate-delta", "pki")],
)
async def test_restore_supersedes_only_the_crls_that_it_rewinds(node, archive, path, mount, rotation, idle_mount):
    idle_number = await read_number(node, f"{idle_mount}/cert/crl")
    for _ in range(2):
        await node.request("read", f"{mount}/crl/{rotation}")
        published = await read_number(node, f"{mount}/cert/delta-crl")
        assert await node.request("update", path, upload=Body(archive)) is None
        assert await read_number(node, f"{mount}/cert/crl") > published
    assert await read_number(node, f"{idle_mount}/cert/crl") == idle_number


@pytest.mark.parametrize(("step", "error"), [("read_crl_numbers", StoreCorrupt), ("supersede_crl", NotActive)])
async def test_restore_succeeds_if_crl_numbers_cannot_be_kept(node, archive, monkeypatch, step, error):
    def fail(*_arguments):
        raise error("failed")

    saved_number = await read_number(node, "pki/cert/crl")
    await node.request("read", "pki/crl/rotate")
    monkeypatch.setattr(revocation, step, fail)
    response = await node.request("update", SNAPSHOT, upload=Body(archive))
    assert "CRL numbers may have decreased" in response.warnings[0]
    assert await read_number(node, "pki/cert/crl") == saved_number
