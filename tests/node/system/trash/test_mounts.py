"""Within `undo_window`, disabled mounts and removed secrets can come back. Afterwards, nothing of them remains."""

import asyncio

import pytest
from support.harness.kv_tools import create_token, dump_folder, get, list_records, put

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, SystemUnreachable
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros

WINDOW_SECONDS = 72 * 3600.0
TRASH = "sys/trash/mounts"


def find_records(node, mount):
    return [key for key in node.core.components.barrier.view("").walk() if mount.uuid in key or mount.accessor in key]


async def disable(node, path="secret"):
    mount = node.core.components.mounts.get(path + "/")
    await node.request("delete", f"sys/mounts/{path}")
    node.time += 1
    return mount


async def test_a_disabled_mount_is_restored_with_its_secrets_and_settings(node):
    await node.request("update", "sys/mounts/secret/tune", description="team", max_lease_ttl="1h")
    before = await dump_folder(node, "secret/"), (await node.request("read", "sys/mounts/secret")).data
    mount = await disable(node)
    assert isinstance(await node.expect_error("read", "secret/data/api"), NotFound)
    assert (await node.request("update", "sys/search", text="api")).data["results"] == []
    (entry,) = (await node.request("read", TRASH)).data["mounts"]
    assert (entry["path"], entry["accessor"]) == ("secret/", mount.accessor)
    await node.request("update", f"{TRASH}/secret", dry_run=True)
    assert "secret/" not in (await node.request("read", "sys/mounts")).data
    node.time += WINDOW_SECONDS - 2
    await node.core.periodic.run_hooks()
    await node.request("update", f"{TRASH}/secret")
    node.time += WINDOW_SECONDS
    await node.core.periodic.run_hooks()
    assert (await dump_folder(node, "secret/"), (await node.request("read", "sys/mounts/secret")).data) == before
    assert (await node.request("read", TRASH)).data["mounts"] == []


async def test_after_the_trash_retention_period_no_record_of_a_mount_remains(node):
    mount = await disable(node)
    node.time += WINDOW_SECONDS
    assert isinstance(await node.expect_error("update", f"{TRASH}/secret"), NotFound)
    assert find_records(node, mount)
    await node.core.periodic.run_hooks()
    assert find_records(node, mount) == []


async def test_trashed_mount_can_be_erased_before_its_retention_period_expires(node):
    mount = await disable(node)
    await node.request("delete", f"{TRASH}/secret")
    assert find_records(node, mount) == []


@pytest.mark.parametrize("order", [("update", "delete"), ("delete", "update"), ("update", "update")], ids="-".join)
async def test_only_one_of_two_concurrent_requests_to_restore_or_erase_a_trashed_mount_succeeds(node, order):
    before = await dump_folder(node, "secret/")
    await disable(node)
    requests = (node.request(operation, f"{TRASH}/secret", to=f"new{at}") for at, operation in enumerate(order))
    results = await asyncio.gather(*requests, return_exceptions=True)
    (error,) = (result for result in results if isinstance(result, Exception))
    assert isinstance(error, BadRequest | NotFound)
    expected = [before if result and result is not error else {} for result in results]
    assert [await dump_folder(node, path) for path in ("new0/", "new1/")] == expected


@pytest.mark.parametrize(("table", "mount_type"), [("mounts", "kv"), ("auth", "userpass")])
async def test_restore_of_a_replaced_mount_names_the_flag_for_another_path(node, table, mount_type):
    await node.request("update", f"sys/{table}/app", type=mount_type)
    await node.request("delete", f"sys/{table}/app")
    await node.request("update", f"sys/{table}/app", type=mount_type)
    (message,) = (await node.expect_error("update", f"sys/trash/{table}/app")).messages
    assert ("path is already in use at app/" in message, "with -to" in message) == (True, True)


async def test_restore_needs_a_new_target_if_the_path_is_reused_and_an_accessor_if_it_is_ambiguous(node):
    first = await disable(node)
    await node.request("update", "sys/mounts/secret", type="kv-v2")
    assert await get(node, "secret/api") is None
    assert "already in use" in (await node.expect_error("update", f"{TRASH}/secret")).messages[0]
    await disable(node)
    assert first.accessor in (await node.expect_error("update", f"{TRASH}/secret")).messages[0]
    for target in ("sys/x", "auth/x", "a/../b"):
        assert isinstance(
            await node.expect_error("update", f"{TRASH}/secret", accessor=first.accessor, to=target), BadRequest
        )
    await node.request("update", f"{TRASH}/secret", accessor=first.accessor, to="old")
    assert await get(node, "old/api") == "key"


async def test_dry_run_is_rejected_if_the_path_is_in_use(node):
    await disable(node)
    await node.request("update", "sys/mounts/secret", type="kv")
    assert "already in use" in (await node.expect_error("update", f"{TRASH}/secret", dry_run=True)).messages[0]


async def test_a_restore_needs_sudo_and_permission_to_mount_at_the_target(node):
    await disable(node)
    rules = {f"{TRASH}/secret": "update sudo", "sys/mounts/secret": "update"}
    without_sudo = await create_token(node, rules | {f"{TRASH}/secret": "update"})
    assert isinstance(await node.expect_error("update", f"{TRASH}/secret", without_sudo), PermissionDenied)
    token = await create_token(node, rules)
    assert "sys/mounts/mine" in (await node.expect_error("update", f"{TRASH}/secret", token, to="mine")).messages[0]
    await node.request("update", f"{TRASH}/secret", token)
    assert await get(node, "secret/api") == "key"


async def test_trashed_mount_has_its_leases_revoked_immediately_and_its_tasks_deferred_until_a_restore(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "pki/root/generate/internal", common_name="ca", key_type="ec", ttl="100h")
    await node.request("update", "pki/roles/web", allow_any_name=True, generate_lease=True, key_type="ec", ttl="1h")
    issued = await node.request("update", "pki/issue/web", common_name="web")
    mount = await disable(node, "pki")
    assert isinstance(
        await node.expect_error("update", "sys/leases/lookup", lease_id=issued.secret.lease_id), BadRequest
    )
    with pytest.raises(SystemUnreachable):
        await node.core.components.secrets.run_task(mount.accessor, "rotate", "role")
    await node.request("update", f"{TRASH}/pki")
    assert (await node.request("read", f"pki/cert/{issued.data['serial_number']}")).data["revocation_time"] > 0
    await disable(node, "pki")
    await node.request("delete", f"{TRASH}/pki")
    assert await node.core.components.secrets.run_task(mount.accessor, "rotate", "role") is None


async def test_removed_secret_is_immediately_inaccessible_and_erased_after_the_retention_period(node):
    before = format_micros(seconds_to_micros(node.time))
    node.time += 1
    await node.request("delete", "secret/metadata/team/db")
    assert list(await dump_folder(node, "secret/")) == ["api"]
    await put(node, "secret/team/db", "new")
    assert (await get(node, "secret/team/db", version=1), await get(node, "secret/team/db", version=2)) == ("new", None)
    node.time += 10
    for name in ("team/db", "api"):
        await node.request("delete", f"secret/metadata/{name}")
    node.time += WINDOW_SECONDS - 10
    assert isinstance(await node.expect_error("update", "sys/undo", path="secret/team/db", to=before), NotFound)
    await node.core.periodic.run_hooks()
    assert len(list_records(node, "secret/")) == 4  # the two later removals, with one version each
    node.time += 10
    await node.core.periodic.run_hooks()
    assert list_records(node, "secret/") == []


async def test_a_restore_at_another_path_needs_permission_to_remount(node):
    """Otherwise the caller would choose which policies apply to the data."""
    await disable(node)
    rules = {f"{TRASH}/secret": "update sudo", "sys/mounts/mine": "update"}
    elsewhere = (
        'path "sys/remount" { capabilities = ["update", "sudo"] allowed_parameters = { from = [] to = ["x*"] } }'
    )
    without_sudo = await create_token(node, rules | {"sys/remount": "update"})
    for token in (await create_token(node, rules), await create_token(node, rules, elsewhere), without_sudo):
        assert "sys/remount" in (await node.expect_error("update", f"{TRASH}/secret", token, to="mine")).messages[0]
    token = await create_token(node, rules | {"sys/remount": "update sudo"})
    await node.request("update", f"{TRASH}/secret", token, to="mine")
    assert await get(node, "mine/api") == "key"


@pytest.mark.parametrize("operation", ["update", "delete"])
async def test_disabled_mount_is_neither_restored_nor_erased_through_another_path(node, operation):
    mount = await disable(node)
    with pytest.raises(NotFound, match="the trash has no such mount from secre/"):
        await node.request(operation, f"{TRASH}/secre", accessor=mount.accessor)
    await node.request("update", f"{TRASH}/secret")
    assert await get(node, "secret/api") == "key"
