"""A write at `max_bytes` erases superseded entries of the trash, only if it then fits, and nothing else."""

import asyncio
from contextvars import Context

import pytest
from support.harness.audit import read_audit_entries, run_audited_node, wait_for_entries
from support.harness.namespaces import create_namespaces, run_due_work

from strongroom_node.namespaces import descendants
from strongroom_node.sdk.errors import TooManyRequests
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.system.trash import reclaim
from strongroom_node.system.trash.mounts import MountSource

VALUE = "x" * 20_000


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    monkeypatch.setattr(descendants, "DELETION_WAIT_SECONDS", 0)


async def create_tenant(node, *children):
    for path in ("t", *children):
        await create_namespaces(node, path)
        await node.request("update", f"{path}/sys/mounts/kv", type="kv-v2")


async def limit(node, path="t", spare_bytes=0):
    used_bytes = (await node.request("read", f"{path}/sys/usage/namespace")).data["bytes"]
    parent, slash, name = path.rpartition("/")
    await node.request("update", f"{parent}{slash}sys/quotas/namespace/{name}", max_bytes=used_bytes + spare_bytes)


async def write(node, prefix="t/", name="new", value=VALUE):
    await node.request("update", f"{prefix}kv/data/{name}", data={"k": value})


async def run_job(node, kind, prefix="t/", name="ci", prepare=None):
    """Create something with 20 KB, and delete it."""
    node.time += 60
    if kind == "secret":
        await write(node, prefix, name)
        await node.request("delete", f"{prefix}kv/metadata/{name}")
    elif kind == "mount":
        await node.request("update", f"{prefix}sys/mounts/{name}", type="kv")
        await node.request("update", f"{prefix}{name}/a", k=VALUE)
        await node.request("delete", f"{prefix}sys/mounts/{name}")
    else:
        await node.request("update", f"{prefix}sys/namespaces/{name}")
        await node.request("update", f"{prefix}{name}/sys/mounts/kv", type="kv-v2")
        await write(node, f"{prefix}{name}/")
        if prepare:
            await prepare(node, f"{prefix}{name}/")
        await node.request("delete", f"{prefix}sys/namespaces/{name}")
        await run_due_work(node)


async def list_ids(node, prefix="t/"):
    return [entry["id"] for entry in (await node.request("read", f"{prefix}sys/trash/entries")).data["entries"]]


async def expect_rejection(node, prefix="t/", value=VALUE, trash_prefix="t/"):
    before = await list_ids(node, trash_prefix)
    error = await node.expect_error("update", f"{prefix}kv/data/new", data={"k": value})
    assert (type(error), await list_ids(node, trash_prefix)) == (TooManyRequests, before)
    return error.messages[0]


@pytest.mark.parametrize("kind", ["secret", "mount", "namespace"])
async def test_job_that_recreates_a_path_never_fills_its_namespace_and_spares_the_oldest_entries(node, kind):
    await create_tenant(node)
    await run_job(node, "mount", name="prod")
    await run_job(node, kind)
    oldest_ids = await list_ids(node)
    await limit(node, spare_bytes=90_000)
    for _ in range(8):
        latest_id = (await list_ids(node))[0]
        await run_job(node, kind)
        assert (await list_ids(node))[1] == latest_id
    ids = await list_ids(node)
    assert (ids[-2:], len(ids) < 8) == (oldest_ids, True)
    usage = (await node.request("read", "t/sys/usage/namespace")).data["bytes"]
    assert usage <= (await node.request("read", "sys/quotas/namespace/t")).data["max_bytes"]


async def test_latest_entry_of_each_path_and_kind_stays_and_the_error_names_a_command(node):
    await create_tenant(node)
    for kind, name in (("mount", "a"), ("mount", "b"), ("secret", "a"), ("namespace", "a")):
        await run_job(node, kind, name=name)
    await limit(node)
    assert '"strongroom trash erase -namespace=t -older-than=1h"' in await expect_rejection(node, value="v")


async def test_nothing_is_erased_for_a_write_that_would_still_not_fit(node):
    await create_tenant(node)
    for _ in range(3):
        await run_job(node, "mount")
    await limit(node)
    await expect_rejection(node, value=VALUE * 3)
    await write(node, value=VALUE[:10_000])
    assert len(await list_ids(node)) == 2


@pytest.mark.parametrize("outer_limit", ["max_bytes", "max_mounts"])
async def test_nothing_is_erased_for_a_write_that_would_still_exceed_an_ancestors_limit(node, outer_limit):
    await create_tenant(node, "t/a")
    for _ in range(2):
        await run_job(node, "mount", "t/a/")
    await limit(node, "t/a")
    await node.request("update", "sys/quotas/namespace/t", **{outer_limit: 1})
    error = await node.expect_error("update", "t/a/sys/mounts/new", type="kv")
    assert (f'{outer_limit} of "t/"' in str(error), len(await list_ids(node, "t/a/"))) == (True, 2)


async def test_entry_that_is_erased_for_one_limit_is_not_counted_again_for_another(node):
    await create_tenant(node, "t/a")
    for _ in range(2):
        await run_job(node, "mount", "t/a/")
    await limit(node, "t/a")
    await limit(node, spare_bytes=-15_000)
    await expect_rejection(node, "t/a/", VALUE[:10_000], "t/a/")
    await limit(node)
    await write(node, "t/a/", value=VALUE[:10_000])


async def test_trash_of_a_sibling_below_the_limit_makes_room_unless_it_is_locked(node):
    await create_tenant(node, "t/ci", "t/prod")
    await create_namespaces(node, "other")
    for prefix in ("t/ci/", "other/") * 2:
        await run_job(node, "mount", prefix)
    await node.request("update", "t/sys/namespaces/api-lock/lock/ci")
    await limit(node)
    assert "-namespace=t " in await expect_rejection(node, "t/prod/", "v")
    await node.request("update", "t/sys/namespaces/api-lock/unlock/ci")
    node.time += reclaim.SURVEY_SECONDS
    assert "-namespace=t " in await expect_rejection(node, "t/prod/", VALUE * 2, "t/ci/")
    node.time += reclaim.SURVEY_SECONDS
    assert "-namespace=t/ci " in await expect_rejection(node, "t/ci/", VALUE * 2, "t/ci/")
    await write(node, "t/prod/", value="v")
    assert [len(await list_ids(node, prefix)) for prefix in ("t/ci/", "other/")] == [1, 2]


async def create_key(node, prefix):
    await node.request("update", f"{prefix}sys/mounts/transit", type="transit")
    await node.request("update", f"{prefix}transit/keys/k")
    await node.request("update", f"{prefix}transit/keys/k/config", deletion_allowed=True)


async def create_key_in_deleted_mount(node, prefix):
    await create_key(node, prefix)
    await node.request("delete", f"{prefix}transit/keys/k")
    await node.request("delete", f"{prefix}sys/mounts/transit")


async def lock(node, prefix):
    await node.request("update", f"sys/namespaces/api-lock/lock/{prefix[:-1]}")


async def create_locked_child(node, prefix):
    await run_job(node, "namespace", prefix, prepare=lock)


@pytest.mark.parametrize("prepare", [create_key, create_key_in_deleted_mount, lock, create_locked_child])
async def test_superseded_namespace_with_a_key_or_a_lock_stays(node, prepare):
    await create_tenant(node)
    await run_job(node, "namespace", prepare=prepare)
    await run_job(node, "namespace")
    await limit(node)
    await expect_rejection(node, value="v")


@pytest.mark.parametrize("path", ["t/transit/keys/k", "t/sys/mounts/transit"])
async def test_superseded_key_or_mount_with_keys_stays(node, path):
    await create_tenant(node)
    await create_key(node, "t/")
    for _ in range(5):
        node.time += 1
        await node.request("delete", path)
        if "sys/" in path:
            await node.request("update", path, type="transit")
        await node.request("update", "t/transit/keys/k")
        await node.request("update", "t/transit/keys/k/config", deletion_allowed=True)
    await limit(node)
    await expect_rejection(node, value="v")


KEY_WRITES = {
    "pki": ("root/generate/internal", {"common_name": "ca", "key_type": "ec"}),
    "ssh": ("config/ca", {"key_type": "ed25519"}),
    "totp": ("keys/k", {"key": "JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP"}),
}


@pytest.mark.parametrize("kind", ["mount", "namespace"])
@pytest.mark.parametrize("mount_type", KEY_WRITES)
async def test_superseded_entry_with_a_ca_or_a_totp_key_stays(node, mount_type, kind):
    async def create_mount(node, prefix):
        path, fields = KEY_WRITES[mount_type]
        await node.request("update", f"{prefix}sys/mounts/keys", type=mount_type)
        await node.request("update", f"{prefix}keys/{path}", **fields)

    await create_tenant(node)
    for _ in range(5 if kind == "mount" else 2):
        if kind == "namespace":
            await run_job(node, kind, prepare=create_mount)
        else:
            node.time += 1
            await create_mount(node, "t/")
            await node.request("delete", "t/sys/mounts/keys")
    await limit(node)
    await expect_rejection(node, value="v")


@pytest.mark.parametrize(
    ("mount_type", "record"), [("transit", ""), ("pki", ""), ("ssh", ""), ("totp", ""), ("kv", "version/a")]
)
async def test_superseded_mount_without_a_key_makes_room(node, mount_type, record):
    await create_tenant(node)
    for _ in range(9):
        node.time += 1
        await node.request("update", "t/sys/mounts/ci", type=mount_type)
        if record:
            await node.request("update", f"t/ci/{record}", k="v")
        await node.request("delete", "t/sys/mounts/ci")
    await limit(node)
    await write(node, value="v")


async def test_namespace_that_is_locked_after_the_search_keeps_its_trash(node, monkeypatch):
    await create_tenant(node, "t/ci")
    for _ in range(2):
        await run_job(node, "mount", "t/ci/")
    await limit(node)
    measure = MountSource.measure_disposable

    async def lock_first(*arguments):
        await asyncio.create_task(lock(node, "t/ci/"), context=Context())
        return await measure(*arguments)

    monkeypatch.setattr(MountSource, "measure_disposable", lock_first)
    assert isinstance(await node.expect_error("update", "t/kv/data/new", data={"k": "v"}), TooManyRequests)
    await node.request("update", "sys/namespaces/api-lock/unlock/t/ci")
    assert len(await list_ids(node, "t/ci/")) == 2


@pytest.mark.parametrize("step", ["login", "wrap", "cubbyhole"])
async def test_writes_outside_an_engine_get_room_too(node, step):
    await create_tenant(node)
    await node.request("update", "t/sys/auth/people", type="userpass")
    await node.request("update", "t/auth/people/users/ann", password="pw")
    for _ in range(2):
        await run_job(node, "mount")
    await limit(node)
    if step == "login":
        assert (await node.request("update", "t/auth/people/login/ann", "", password="pw")).auth.entity_id
    elif step == "wrap":
        assert (await node.request("read", "t/sys/mounts", wrap=60)).wrap_info.token
    else:
        await node.request("update", "t/cubbyhole/a", k="v")
    assert len(await list_ids(node)) == 1


@pytest.mark.parametrize("kind", ["secret", "mount"])
async def test_superseded_entry_is_restored_in_a_full_namespace(node, kind):
    await create_tenant(node)
    for _ in range(2):
        await run_job(node, kind)
    await limit(node)
    latest, superseded = (await node.request("read", "t/sys/trash/entries")).data["entries"]
    target = ("kv/" if kind == "secret" else "") + "x" * 190
    selector = {"id" if kind == "secret" else "accessor": superseded["id"]}
    await node.request("update", f"t/{superseded['api_path']}", to=target, **selector)
    assert await list_ids(node) == [latest["id"]]


async def test_undo_that_does_not_fit_erases_no_entry_that_it_needs(node):
    await create_tenant(node)
    await write(node, name="live")
    await write(node, name="ci")
    before = format_rfc3339(node.time + 1)
    for _ in range(2):
        await run_job(node, "secret")
    await write(node, name="live", value="v")
    await limit(node)
    assert type(await node.expect_error("update", "t/sys/undo", path="kv/", to=before)) is TooManyRequests
    assert len(await list_ids(node)) == 2


async def test_concurrent_writes_each_get_their_room_and_erase_no_more(node):
    await create_tenant(node)
    for _ in range(12):
        await run_job(node, "mount")
    await limit(node, spare_bytes=5000)
    await asyncio.gather(*(write(node, name=f"new{number}") for number in range(8)))
    assert len(await list_ids(node)) == 4


async def test_rejected_writes_do_not_scan_the_trash_again_while_nothing_changes(node, monkeypatch):
    await create_tenant(node)
    await run_job(node, "mount")
    await limit(node, spare_bytes=25_000)
    scans = []
    list_sources = reclaim.list_sources
    monkeypatch.setattr(reclaim, "list_sources", lambda owner: scans.append(owner) or list_sources(owner))
    for _ in range(3):
        await expect_rejection(node, value=VALUE * 2)
    assert len(scans) == 1
    node.time -= 60  # the job takes no time
    await run_job(node, "mount")
    await write(node)


async def test_erasure_has_an_audit_record_in_the_namespace_of_the_entry(tmp_path):
    async with run_audited_node(tmp_path) as node:
        await create_tenant(node, "t/prod")
        for _ in range(2):
            await run_job(node, "mount")
        erased_id = (await list_ids(node))[1]
        await limit(node)
        await write(node, "t/prod/", value="v")
        await wait_for_entries(node, tmp_path)
    entries = [
        each for each in read_audit_entries(tmp_path / "audit.log") if "max_bytes" in each["request"].get("id", "")
    ]
    assert [entry["type"] for entry in entries] == ["request", "response"]
    request = entries[0]["request"]
    assert (request["operation"], request["path"], request["namespace"]["path"]) == (
        "delete",
        "sys/trash/mounts/ci",
        "t/",
    )
    assert request["id"] == f"r.max_bytes.{erased_id}"
