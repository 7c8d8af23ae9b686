"""Usage is exact, and limits apply to a whole subtree."""

import asyncio
from contextlib import nullcontext, suppress
from random import Random

import pytest
from support.harness.namespaces import create_namespaces, create_token, list_keys, run_due_work
from support.harness.node import running_node

from strongroom_node.namespaces import descendants, ledger
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import RequestError, TooManyRequests
from strongroom_node.sdk.path import Path

COUNTS = ("bytes", "leases", "mounts", "namespaces")


async def read_usage(node, prefix: str) -> dict[str, int]:
    data = (await node.request("read", f"{prefix}sys/usage/namespace")).data
    return {name: data[name] for name in COUNTS}


def recount(node, records) -> dict[str, int]:
    """Count the usage of a subtree's records from the store itself."""
    counts = dict.fromkeys(COUNTS, 0) | {"namespaces": len(records) - 1}
    for record in records:
        view = node.core.store.barrier.view(f"ns/{record['id']}/")
        for key in view.walk():
            counts["leases"] += key.startswith("lease/id/")
            counts["mounts"] += key.startswith(("core/mounts/", "core/auth/"))
            is_token = key.startswith("token/") and key.split("/")[1] in {"id", "accessor", "parent"}
            if not (is_token or key.startswith(("lease/", "changed/", "counters/"))):
                counts["bytes"] += len(key.encode()) + len(view.get(key))
        counts["mounts"] -= 4
    return counts


async def send_random_request(node, random: Random, tokens: list[str]) -> None:
    prefix, name = random.choice(("a/", "a/c/", "a/d/", "b/")), random.choice(("x", "y", "é"))
    token = random.choice(tokens)
    operation, path, data = random.choice(
        [
            *3 * [("update", f"{prefix}kv/{name}", {"v": "x" * random.randrange(3000)})],
            ("delete", f"{prefix}kv/{name}", {}),
            ("update", f"{prefix}cubbyhole/{name}", {"v": "x" * random.randrange(100)}),
            *2 * [("read", f"{prefix}accounts/creds", {})],
            *2 * [("update", f"{prefix}auth/token/create", {"ttl": random.choice(("1m", "1h"))})],
            ("update", "auth/token/revoke", {"token": random.choice(tokens[1:] or ["none"])}),
            ("update", f"{prefix}identity/entity/name/{name}", {"metadata": {"k": "x" * random.randrange(100)}}),
            ("update", f"{prefix}sys/mounts/{random.choice(('kv', 'accounts'))}", {"type": "kv"}),
            ("delete", f"{prefix}sys/mounts/kv", {}),
            ("update", f"{prefix}sys/policies/acl/default", {"policy": 'path "*" { policy = "sudo" }'}),
            (random.choice(("update", "update", "delete")), "a/sys/namespaces/d", {}),
            (random.choice(("update", "delete")), "a/sys/trash/namespaces/d", {}),
        ]
    )
    with suppress(RequestError):
        response = await node.request(operation, path, random.choice((token, "root")), **data)
        if response is not None and response.auth is not None:
            tokens[1:] = [*tokens[1:][-9:], response.auth.client_token]


@pytest.mark.integration
async def test_usage_equals_a_recount_after_random_requests_and_failovers(node, monkeypatch):
    monkeypatch.setattr(descendants, "DELETION_WAIT_SECONDS", 0)
    random, tokens = Random(node.core.namespaces.open_max), ["root"]
    await node.request("update", "sys/quotas/namespace/b", max_bytes=9000, max_leases=20)
    for number in range(200):
        await asyncio.gather(*(send_random_request(node, random, tokens) for _ in range(10)))
        if number % 20 == 0:
            node.time += 45
            await node.core._stop_duties()
            await node.core._start_duties()
    await run_due_work(node)
    for entry in (await node.request("read", "a/sys/trash/namespaces")).data["namespaces"]:
        await node.request("delete", "a/sys/trash/namespaces/d", id=entry["id"])
    records = (await node.request("scan", "sys/namespaces")).data["key_info"]
    for path in records:
        subtree = [record for other, record in records.items() if other.startswith(path)]
        assert await read_usage(node, path) == recount(node, subtree), path
    assert await read_usage(node, "") == recount(node, list(records.values())) | {"namespaces": len(records)}
    assert {key.split("/")[0] for key in list_keys(node, "ns")} == {record["id"] for record in records.values()}


async def test_deleting_a_value_restores_the_previous_byte_count(node):
    await node.request("update", "a/c/sys/mounts/v2", type="kv-v2")
    await node.request("update", "a/c/v2/data/first", data={})
    before = await read_usage(node, "a/")
    await node.request("update", "a/c/kv/large", v="x" * 100_000)
    assert 100_000 < (await read_usage(node, "a/"))["bytes"] - before["bytes"] < 102_000
    await node.request("delete", "a/c/kv/large")
    assert await read_usage(node, "a/") == before
    assert (await node.request("list", "sys/usage/namespace")).data["key_info"]["a/"]["bytes"] == before["bytes"]


async def test_exactly_as_many_concurrent_leases_succeed_as_the_limit_allows(node):
    await node.request("update", "sys/quotas/namespace/a", max_leases=10)
    requests = (node.request("read", f"{prefix}accounts/creds") for prefix in 15 * ("a/", "a/c/"))
    errors = [
        result for result in await asyncio.gather(*requests, return_exceptions=True) if isinstance(result, Exception)
    ]
    assert (len(errors), len(node.accounts.existing)) == (20, 10)
    assert {str(error) for error in errors} == {'namespace quota exceeded: max_leases of "a/" is 10'}
    await run_due_work(node, 601)
    await node.request("update", "a/auth/token/create")


async def test_mounts_and_namespaces_are_limited_in_the_whole_subtree(node):
    await node.request("update", "sys/quotas/namespace/a", max_mounts=4)
    await node.request("update", "sys/quotas/namespace/a", max_namespaces=2)
    await node.request("update", "a/sys/quotas/namespace/c", max_mounts=100)
    await create_namespaces(node, "a/c/d")
    assert "max_namespaces" in (await node.expect_error("update", "a/c/sys/namespaces/e")).messages[0]
    assert "max_mounts" in (await node.expect_error("update", "a/c/d/sys/auth/approle", type="approle")).messages[0]
    await node.request("update", "a/sys/mounts/kv/tune", description="still allowed")
    assert (await node.request("list", "sys/quotas/namespace")).data["keys"] == ["a"]
    await node.request("delete", "sys/quotas/namespace/a")
    await create_namespaces(node, "a/c/e")
    assert "negative" in (await node.expect_error("update", "sys/quotas/namespace/a", rate=-1)).messages[0]


async def test_tenant_at_its_byte_limit_can_delete_and_revoke_but_not_add_data(node):
    await node.request("update", "a/sys/mounts/v2", type="kv-v2")
    await node.request("update", "a/v2/data/x", data={"v": "1"})
    admin, counted = await create_token(node, "a/"), await create_token(node, "a/", num_uses=100)
    await node.request("update", "sys/quotas/namespace/a", max_bytes=1)
    for token in (admin, counted, "root"):
        error = await node.expect_error("update", "a/c/kv/y", token, v="1")
        assert isinstance(error, TooManyRequests)
        assert "max_bytes" in error.messages[0]
    await node.request("update", "a/c/kv/x", admin, o="")
    await node.request("update", "a/v2/delete/x", admin, versions=[1])
    await node.request("delete", "a/v2/metadata/x", admin)
    await node.request("update", "a/auth/token/create", admin)
    await node.request("read", "a/accounts/creds", admin)
    await node.request("update", "a/auth/token/revoke-self", admin)
    await node.request("update", "b/kv/y", v="1")


@pytest.mark.parametrize(
    ("pattern", "frees_storage", "is_exempt"),
    [
        ("revoke", None, True),
        ("revoke-all", None, True),
        ("delete/x", None, True),
        ("destroy/x", None, True),
        ("keys/revoke", None, True),
        ("deleted", None, False),
        ("keys/revoked", None, False),
        ("revoke", False, False),
        ("withdraw", True, True),
    ],
)
async def test_plugin_path_is_exempt_from_max_bytes_based_on_its_frees_storage_flag_or_else_its_pattern(
    pattern, frees_storage, is_exempt
):
    async def store_record(engine, _request):
        with engine.view.transaction() as tx:
            tx.put("record", b"x" * 100)
        await tx.commit()

    path = Path(pattern, update=store_record, frees_storage=frees_storage)
    plugin = EngineType(name="recorder", summary="Stores a record.", create=Engine, paths=(path,))
    async with running_node() as node:
        node.core.namespaces.register(lambda _runtime: plugin)
        await create_namespaces(node, "a")
        await node.request("update", "a/sys/mounts/plugin", type="recorder")
        await node.request("update", "sys/quotas/namespace/a", max_bytes=1)
        with nullcontext() if is_exempt else pytest.raises(TooManyRequests, match="max_bytes"):
            await node.request("update", f"a/plugin/{pattern}")


async def test_revoking_no_store_certificates_exceeds_the_storage_quota_only_by_a_fixed_margin(node, monkeypatch):
    monkeypatch.setattr(ledger, "REVOCATION_OVER_QUOTA_BYTES_MAX", 2000)
    await node.request("update", "a/c/sys/mounts/pki", type="pki")
    await node.request("update", "a/c/pki/root/generate/internal", common_name="CA", key_type="ec", ttl="10h")

    async def issue(*, no_store):
        await node.request("update", "a/c/pki/roles/web", allow_any_name=True, key_type="ec", no_store=no_store)
        return (await node.request("update", "a/c/pki/issue/web", common_name="web.test", ttl="1h")).data

    stored, unstored = [await issue(no_store=False) for _ in range(2)], [await issue(no_store=True) for _ in range(6)]
    limit = (await read_usage(node, "a/"))["bytes"]
    await node.request("update", "sys/quotas/namespace/a", max_bytes=limit)
    for issued in unstored[:-1]:
        with suppress(TooManyRequests):
            await node.request("update", "a/c/pki/revoke", certificate=issued["certificate"])
    assert limit < (await read_usage(node, "a/"))["bytes"] < limit + 2500  # the CRL follows the last revocation
    for path, names in (("revoke", ["certificate"]), ("revoke-with-key", ["certificate", "private_key"])):
        with pytest.raises(TooManyRequests, match="max_bytes"):
            await node.request("update", f"a/c/pki/{path}", **{name: unstored[-1][name] for name in names})
    for issued, name in zip(stored, ("certificate", "serial_number"), strict=True):
        assert (await node.request("update", "a/c/pki/revoke", **{name: issued[name]})).data["state"] == "revoked"
    await node.request("update", "a/c/pki/issuer/default/revoke")


async def test_rate_limit_covers_all_clients_of_a_namespace_subtree(node):
    await node.request("update", "sys/quotas/namespace/a", rate=2)
    await node.request("read", "a/kv/x", address="10.0.0.1")
    await node.request("read", "a/c/kv/x", address="10.0.0.2")
    error = await node.expect_error("read", "a/c/kv/x", address="10.0.0.3")
    assert (error.messages[0], error.headers["Retry-After"]) == (
        'namespace quota exceeded: rate of "a/" is 2 requests per second',
        "1",
    )
    await node.request("read", "b/kv/x")
    node.time += 1
    await node.request("read", "a/c/kv/x")


@pytest.mark.parametrize(
    ("path", "inheritable", "limited"),
    [
        ("a", False, ["a/"]),
        ("a/", True, ["a/", "a/c/"]),
        ("a/c/kv", False, ["a/c/"]),
        ("kv", True, [""]),
        ("", False, [""]),
        ("", True, ["", "a/", "a/c/", "b/"]),
    ],
)
async def test_root_namespace_rate_limit_applies_to_descendants_if_it_is_inheritable(node, path, inheritable, limited):
    await node.request("update", "sys/quotas/rate-limit/q", path=path, inheritable=inheritable, rate=1)
    rejected = []
    for prefix in ("", "a/", "a/c/", "b/"):
        node.time += 2
        await node.request("read", f"{prefix}kv/x")
        try:
            await node.request("read", f"{prefix}kv/x")
        except TooManyRequests:
            rejected.append(prefix)
    assert rejected == limited


async def test_tenant_at_its_byte_limit_can_delete_a_version_although_that_adds_bytes(node):
    await node.request("update", "a/sys/mounts/v2", type="kv-v2")
    await node.request("update", "a/v2/data/x", data={"v": "1"})
    await node.request("update", "sys/quotas/namespace/a", max_bytes=1)
    await node.request("delete", "a/v2/data/x")
    assert (await node.request("read", "a/v2/metadata/x")).data["versions"]["1"]["deletion_time"]
