"""Audit entries, responses, host restrictions and chroot listeners in a namespace."""

import json

import pytest
from support.harness.edge import edge
from support.harness.namespaces import create_namespaces, create_token

from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.write_future import WriteFuture


class RecordingWriter:
    def __init__(self):
        self.entries = []

    def record(self, records, *, is_urgent=False):
        self.entries += [json.loads(body) for _, body in records]
        written = WriteFuture()
        written.resolve(0)
        return written


async def test_audit_entries_name_the_namespaces_of_the_request_and_of_its_policies(node):
    token = await create_token(node, "a/")
    writer = node.core.components.audit.writer = RecordingWriter()
    await node.request("update", "sys/audit/file", type="file", options={"file_path": "discard"})
    await node.request("read", "a/c/kv/x", token)
    entry = writer.entries[-1]
    assert entry["request"]["namespace"] == {"id": node.ids["a/c"], "path": "a/c/"}
    assert (entry["request"]["path"], entry["request"]["mount_point"]) == ("kv/x", "a/c/kv/")
    assert entry["auth"]["policy_results"]["granting_policies"] == [
        {"name": "admin", "namespace_id": node.ids["a"], "namespace_path": "a/", "type": "acl"}
    ]
    await node.request("update", "sys/namespaces/api-lock/lock/a/c")
    for prefix in ("a", "b", "a/c"):
        await node.expect_error("read", f"{prefix}/nowhere/x")
        assert writer.entries[-1]["request"]["namespace"]["path"] == f"{prefix}/"
    assert "locked" in writer.entries[-1]["error"]


async def test_oidc_issuer_url_includes_the_namespace(node):
    document = json.loads((await node.request("read", "a/c/identity/oidc/.well-known/openid-configuration")).raw.body)
    assert document["issuer"].endswith("/v1/a/c/identity/oidc")


async def test_irrevocable_leases_of_descendants_are_counted_only_with_include_child_namespaces(node):
    lease_id = (await node.request("read", "a/c/accounts/creds")).secret.lease_id
    for _ in range(6):
        await node.core.namespaces.open(node.ids["a/c"]).components.leases.revoker.record_failures(
            {lease_id: "rejected"}
        )
    for prefix, includes, count in (("", False, 0), ("", True, 1), ("b/", True, 0), ("a/c/", False, 1)):
        for path in ("sys/leases", "sys/leases/count"):
            response = await node.request("read", prefix + path, type="irrevocable", include_child_namespaces=includes)
            assert response.data["lease_count"] == count


@pytest.mark.guarantee(label="G12")
@pytest.mark.integration
async def test_tenant_cannot_use_the_ambient_credentials_of_the_node(node, monkeypatch, tmp_path):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKIANODE")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "of-the-node")
    monkeypatch.setenv("PGSSLCERT", str(tmp_path / "node.crt"))
    for kind in ("aws", "database"):
        await node.request("update", f"a/sys/mounts/{kind}", type=kind)
    await node.request(
        "update", "a/aws/config/root", iam_endpoint="http://127.0.0.1:1", sts_endpoint="http://127.0.0.1:1"
    )
    await node.request(
        "update", "a/aws/roles/r", credential_type="assumed_role", role_arns=["arn:aws:iam::123456789012:role/r"]
    )
    error = await node.expect_error("read", "a/aws/creds/r")
    assert isinstance(error, BadRequest)
    assert "set access_key" in error.messages[0]
    for plugin, url, field in (
        ("postgresql", f"host={tmp_path} user=a sslmode=disable", "TCP host"),
        ("postgresql", "postgresql://a@127.0.0.1:1/db", "sslmode"),
        ("mysql", f"a:b@unix({tmp_path}/mysql.sock)/db", "TCP host"),
    ):
        config = {"plugin_name": f"{plugin}-database-plugin", "connection_url": url, "verify_connection": False}
        assert field in (await node.expect_error("update", "a/database/config/db", **config)).messages[0]


@pytest.mark.guarantee(label="G12")
@pytest.mark.integration
async def test_a_chroot_listener_confines_its_clients(node):
    outsider = await create_token(node, "b/")
    async with edge(node.core, chroot_namespace="a") as listener:
        client = await listener.connect()

        async def get(path, *headers):
            return await client.get(f"/v1/{path}", "X-Vault-Token: root", *headers)

        assert (await get("kv/x")).data == {"owner": "a/"}
        assert (await get("kv/x", "X-Vault-Namespace: root")).data == {"owner": "a/"}
        reply = await get("kv/x", "X-Vault-Namespace: /c/")
        assert (reply.data, reply["X-Vault-Namespace"]) == ({"owner": "a/c/"}, "/c/")
        assert (await get("kv/x", "X-Vault-Namespace: b")).status == 404
        assert (await get("kv/x", "X-Vault-Namespace: //c//")).data == {"owner": "a/c/"}
        assert (await get(f"auth/token/lookup?token={outsider}", "X-Strongroom-Chroot-Namespace: b")).status == 403
        for token, status in ((outsider, 403), ("root", 200), (await create_token(node, "a/c/"), 200)):
            assert (await client.get("/v1/auth/token/lookup-self", f"X-Vault-Token: {token}")).status == status
        for path in ("sys/audit", "sys/init", "sys/generate-root/attempt"):
            assert (await get(path)).errors == ["operation only available in root namespace"]
        assert (await get("sys/health")).status == 200


async def test_chroot_listener_rejects_tokens_of_a_sibling_namespace_with_the_same_name_prefix(node):
    await create_namespaces(node, "ab")
    inside, outside = await create_token(node, "a/c/"), await create_token(node, "ab/")
    async with edge(node.core, chroot_namespace="a") as listener:
        client = await listener.connect()
        for token, status in ((inside, 200), (outside, 403)):
            assert (await client.get("/v1/auth/token/lookup-self", f"X-Vault-Token: {token}")).status == status
            assert (await client.get(f"/v1/auth/token/lookup?token={token}", "X-Vault-Token: root")).status == status
