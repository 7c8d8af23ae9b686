"""The API of `sys/sync`, and sync's part in mounts, namespaces and restores. They use one cloud."""

import asyncio
import math
from dataclasses import replace

import pytest
from support.harness.kv_tools import create_token
from support.harness.namespaces import create_namespaces

from strongroom_node.backup.continuity import CONTINUITY_MARKER_PREFIX, Consumer, Continuity
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, TooManyRequests

pytestmark = pytest.mark.integration
BASE = "sys/sync/destinations"
KEYS = {"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "wJalr/K7M", "region": "us-east-1"}


@pytest.fixture
def kind():
    return "azure-kv"


async def test_read_and_list_responses_match_the_format_of_vault_and_hide_credentials(synced, node, store):
    data = (await node.request("read", synced.path)).data
    assert data["connection_details"] == store.settings | {"client_secret": "*****"}
    assert data["options"] == {
        "custom_tags": {},
        "granularity_level": "secret-path",
        "secret_name_template": "{{ .SecretPath }}",
    }
    listed = (await node.request("list", BASE)).data
    assert listed == {"keys": ["azure-kv/"], "key_info": {"azure-kv/": ["main"]}, "total_destinations": 1}
    assert (await node.request("list", f"{BASE}/azure-kv")).data["keys"] == ["main"]
    secrets = (await node.request("list", "sys/sync/associations")).data
    assert (secrets["key_info"], secrets["total_associations"]) == (
        {"kv/app": [{"mount": "kv/", "secret_path": "app"}]},
        1,
    )
    by_path = (await node.request("read", "sys/sync/associations/kv/app")).data
    assert by_path["associated_destinations"]["azure-kv/main"]["sync_status"] == "SYNCED"
    assert (
        await node.request("read", "sys/sync/associations/destinations", mount="kv", secret_name="app")
    ).data == by_path
    assert (await node.request("update", "sys/activation-flags/secrets-sync/activate")).data["activated"] == [
        "enable-scim",
        "secrets-sync",
    ]
    metrics = node.core.components.metrics
    assert metrics.counter("secrets_sync.deliveries", destination_type="azure-kv", status="SYNCED").value == 1


async def test_default_secret_name_includes_the_mount_accessor_and_only_valid_characters(sync, node, store):
    await node.request("patch", sync.path, secret_name_template="")
    await sync.write("Shop/db_1", n=1)
    entry = await sync.associate("Shop/db_1")
    assert list(store.read_values()) == [entry["external_name"]] == [f"vault-kv-{entry['accessor'][3:]}-shop-db-1"]


async def test_a_caller_that_may_not_read_a_secret_cannot_sync_it(sync, node, store):
    await sync.write("app", n=1)
    await sync.write("payroll", n=1)
    await node.policy(
        "sync", 'path "sys/sync/*" { capabilities = ["update"] }\npath "kv/data/app" { capabilities = ["read"] }'
    )
    token, path = await node.token("sync"), f"{sync.path}/associations/set"
    for mount, name in (("kv", "payroll"), ("kv", "missing"), ("missing", "app")):
        assert isinstance(
            await node.expect_error("update", path, token, mount=mount, secret_name=name), PermissionDenied
        )
    await node.request("update", path, token, mount="kv", secret_name="app")
    assert list(store.read_values()) == ["app"]


@pytest.mark.parametrize(
    ("mount", "name", "message"),
    [
        ("kv", "missing", "does not exist"),
        ("cubbyhole", "app", "not a KV v2"),
        ("kv", "a//b", "segments"),
        ("kv", "A_b", "already synced"),
    ],
)
async def test_an_invalid_association_is_rejected(sync, node, mount, name, message):
    await sync.write("a/b", n=1)
    await sync.write("A_b", n=2)
    await sync.associate("a/b")
    with pytest.raises(BadRequest, match=message):
        await node.request("update", f"{sync.path}/associations/set", mount=mount, secret_name=name)
    assert len(await sync.read_entries()) == 1


@pytest.mark.guarantee(label="G55")
@pytest.mark.parametrize(
    ("destination", "fields", "message"),
    [
        ("aws-sm", {"region": "s3.example.test"}, "region must be"),
        ("aws-sm", {"secret_access_key": ""}, "must be set together"),
        ("aws-sm", {"granularity": "word"}, "granularity must be"),
        ("aws-sm", {"secret_name_template": "{{ .Nothing }}"}, "secret_name_template has no field"),
        ("aws-sm", {"secret_name_template": "{{ random 8 }}"}, "random values"),
        ("aws-sm", {"secret_name_template": "{{ .SecretPath }}", "granularity": "secret-key"}, "must use .SecretKey"),
        ("aws-sm", {"custom_tags": {"strongroom-owner": "x"}}, "custom_tags"),
        ("aws-sm", {"allowed_ipv4_addresses": "fd00::/8"}, "not an IPv4"),
        ("aws-sm", {"allowed_ports": [8443]}, "must include 443"),
        ("aws-sm", {"identity_token_audience": "x"}, "identity_token_audience"),
        ("azure-kv", {"key_vault_uri": "https://shop.example.test"}, "key_vault_uri must be"),
        ("gcp-sm", {"credentials": "{"}, "invalid credentials"),
        (
            "gcp-sm",
            {"project_id": "p", "global_kms_key": "k", "replication_locations": "us-east1"},
            "cannot be combined",
        ),
    ],
)
async def test_an_invalid_destination_is_rejected(node, destination, fields, message):
    with pytest.raises(BadRequest, match=message):
        await node.request("update", f"{BASE}/{destination}/x", **(KEYS if destination == "aws-sm" else {}) | fields)
    assert node.core.components.sync.list_destinations() == []


async def test_destination_with_secrets_cannot_change_its_location_and_is_deleted_only_with_purge(sync, node, store):
    names = [f"app{number}" for number in range(40)]
    for name in names:
        await sync.write(name, n=1)
    await asyncio.gather(*map(sync.associate, names))
    with pytest.raises(BadRequest, match="create a new destination"):
        await node.request("patch", sync.path, key_vault_uri="https://other.vault.azure.net")
    with pytest.raises(BadRequest, match="still managing secrets"):
        await node.request("delete", sync.path)
    assert len(store.read_values()) == 40
    await node.request("delete", sync.path, purge=True)
    assert (store.read_values(), node.core.components.sync.view.walk()) == ({}, [])


async def test_changes_stay_queued_while_sync_is_disabled(synced, node, store):
    await node.request("patch", "sys/sync/config", disabled="true", queue_capacity=1)
    await synced.write("app", n=2)
    await synced.write("db", n=1)
    assert (await synced.settle(100), store.read_values()) == (["PENDING"], {"app": '{"n":1}'})
    with pytest.raises(TooManyRequests, match="queue_capacity"):
        await synced.associate("db")
    await node.request("delete", "sys/sync/config")
    assert (await synced.settle(), store.read_values()) == (["SYNCED"], {"app": '{"n":2}'})


async def test_a_version_is_unsynced_at_its_deletion_time(synced, node, store):
    await node.request("update", "kv/metadata/app", delete_version_after="1h")
    await synced.write("app", n=2)
    assert await synced.settle(3599) == ["SYNCED"]
    assert (await synced.settle(1), store.read_values()) == (["UNSYNCED"], {})


async def test_remote_secrets_are_unsynced_and_resynced_when_their_mount_is_trashed_and_restored(synced, node, store):
    await node.request("delete", "sys/mounts/kv")
    assert (await synced.settle(60), store.read_values()) == (["UNSYNCED"], {})
    await node.request("update", "sys/trash/mounts/kv")
    assert (await synced.settle(), list(store.read_values())) == (["SYNCED"], ["app"])
    await node.request("delete", "sys/mounts/kv")
    await synced.settle(60)
    assert (await synced.settle(3600), store.read_values()) == ([], {})


async def test_a_moved_mount_keeps_its_remote_names_and_a_moved_secret_is_unsynced(synced, node, store):
    await node.request("update", "sys/remount", "root", {"from": "kv", "to": "apps"})
    await node.request("update", "apps/data/app", data={"n": 2})
    assert (await synced.settle(), store.read_values()) == (["SYNCED"], {"app": '{"n":2}'})
    await node.request("update", "sys/move", "root", {"from": "apps/app", "to": "apps/web"})
    assert (await synced.settle(), store.read_values()) == (["UNSYNCED"], {})


@pytest.mark.parametrize(("copy", "count"), [(False, 1), (True, 0)])
async def test_plan_of_a_move_counts_the_secrets_whose_copies_are_deleted(synced, node, copy, count):
    await synced.write("db", n=1)
    await node.request("update", "sys/mounts/new", type="kv", options={"version": "2"})
    plan = await node.request(
        "update", "sys/move", "root", {"from": "kv/", "to": "new/", "copy": copy, "dry_run": True}
    )
    assert (plan.data["secrets"], plan.data["unsynced"]) == (2, count)


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_all_secrets_are_synced_again_after_a_snapshot_restore(sync, node, store, prefix):
    await create_namespaces(node, "team")
    synced = await replace(sync, prefix=prefix).create() if prefix else sync
    await synced.write("app", n=1)
    await synced.associate("app")
    store.vault.secrets["app"].versions[-1]["value"] = "newer than the snapshot"
    node.core.on_state_replaced()
    async with asyncio.timeout(60):
        while store.read_values() != {"app": '{"n":1}'}:
            await asyncio.sleep(0.01)
            await synced.settle(1)


async def test_secrets_are_synced_again_by_a_node_that_did_not_witness_the_restore(synced, node, store):
    await synced.write("app", n=1)
    await synced.associate("app")
    store.vault.secrets["app"].versions[-1]["value"] = "newer than the snapshot"
    await node.core.active_duties.stop()
    with node.core.store.barrier.root_view.transaction() as tx:
        tx.delete_tree(CONTINUITY_MARKER_PREFIX)
    await tx.commit()
    await node.core.active_duties.start()
    continuity = Continuity(node.core.store.barrier, 0)
    async with asyncio.timeout(60):
        while store.read_values() != {"app": '{"n":1}'} or continuity.is_broken(Consumer.SYNC):
            await asyncio.sleep(0.01)
            await synced.settle(1)


async def test_namespace_syncs_with_its_own_credentials_and_leaves_no_background_work_scheduled(sync, node, store):
    (namespace_id,) = await create_namespaces(node, "team")
    tenant = await replace(sync, prefix="team/").create()
    await tenant.write("app", n=1)
    assert (await tenant.associate("app"))["sync_status"] == "SYNCED"
    await tenant.write("app", n=2)
    assert (await tenant.settle(), store.read_values()) == (["SYNCED"], {"app": '{"n":2}'})
    for _ in range(2):
        await tenant.settle(60)
    entry = node.core.namespaces.ledger.get(namespace_id)
    assert (entry.leases_due, entry.periodic_due) == (math.inf, math.inf)

    await sync.write("app", n=3)
    assert (await sync.associate("app"))["sync_status"] == "CLIENT_SIDE_ERROR", "another namespace is another owner"
    assert isinstance(await node.expect_error("patch", "team/sys/sync/config", disabled=True), BadRequest | NotFound)
    with pytest.raises(BadRequest, match="syncs secrets to a cloud"):
        await node.request("delete", "sys/namespaces/team")


@pytest.mark.parametrize(
    ("destination", "fields"),
    [
        ("aws-sm", {"region": "us-east-1", "role_arn": "arn:aws:iam::123456789012:role/sync"}),
        ("azure-kv", {"key_vault_uri": "https://shop.vault.azure.net"}),
        ("gcp-sm", {"project_id": "shop"}),
    ],
)
async def test_only_the_root_namespace_may_use_the_cloud_identity_of_the_node(node, destination, fields):
    await create_namespaces(node, "team")
    await node.request("update", f"{BASE}/{destination}/x", **fields)
    with pytest.raises(BadRequest, match="only the root namespace"):
        await node.request("update", f"team/{BASE}/{destination}/x", **fields)


@pytest.mark.parametrize("change", [{"access_key_id": "AKIAOTHERACCOUNT0000"}, {"role_arn": "arn:aws:iam::2:role/x"}])
async def test_change_of_the_aws_account_needs_read_on_every_synced_secret(sync, node, change):
    path = f"{BASE}/aws-sm/main"
    await node.request("update", "sys/sync/config", disabled=True)
    await node.request("update", path, **KEYS)
    for name in ("readable", "hidden"):
        await sync.write(name, n=1)
        await node.request("update", f"{path}/associations/set", mount="kv", secret_name=name)
    rule = 'path "%s" { capabilities = ["read", "update", "patch"] }\n'
    await node.policy("editor", rule % path + rule % "kv/data/readable")
    editor = await node.token("editor")
    await node.request("update", path, editor, **KEYS | {"secret_access_key": "new"}, custom_tags={"team": "shop"})
    for operation in ("update", "patch"):
        error = await node.expect_error(operation, path, editor, **change)
        assert isinstance(error, PermissionDenied)
        assert "hidden" not in str(error)
    await node.request("delete", "sys/mounts/kv")
    assert isinstance(await node.expect_error("patch", path, editor, **change), PermissionDenied)
    await node.policy("editor", rule % path + rule % "kv/data/*")
    await node.request("patch", path, editor, **change)


@pytest.mark.parametrize("kind", ["aws-sm"])
async def test_changing_the_aws_account_needs_read_access_to_a_secret_until_it_is_unsynced(sync, node, store):
    """The removal repeats an unconfirmed creation, with the value, to learn the ARN."""
    await sync.write("hidden", n=1)
    sync.cloud.inject(store.create_call, status=500)
    await sync.associate("hidden")
    await node.request("update", "sys/sync/config", disabled=True)
    await sync.associate("hidden", "remove")
    await node.policy("editor", f'path "{sync.path}" {{ capabilities = ["patch"] }}')
    editor, change = await node.token("editor"), {"access_key_id": "AKIAOTHERACCOUNT0000"}
    assert isinstance(await node.expect_error("patch", sync.path, editor, **change), PermissionDenied)
    await node.request("update", "sys/sync/config", disabled=False)
    assert await sync.settle(600) == []
    assert [request.json["SecretString"] for request in sync.cloud.find_requests("CreateSecret")] == ['{"n":1}'] * 2
    await node.request("patch", sync.path, editor, **change)


async def test_null_leaves_a_sync_setting_unchanged(node):
    settings = {"disabled": True, "queue_capacity": 5}
    await node.request("update", "sys/sync/config", **settings)
    assert (await node.request("update", "sys/sync/config", **dict.fromkeys(settings))).data == settings


async def test_secret_of_a_kv_v1_mount_cannot_be_associated(sync, node):
    await node.request("update", "sys/mounts/v1", type="kv")
    await node.request("update", "v1/app", n=1)
    with pytest.raises(BadRequest, match="v1/ is not a KV v2 mount"):
        await node.request("update", f"{sync.path}/associations/set", mount="v1", secret_name="app")


async def test_association_removed_while_its_mount_is_in_the_trash_is_not_synced_after_the_restore(synced, node, store):
    await node.request("delete", "sys/mounts/kv")
    await synced.associate("app", "remove")
    await node.request("update", "sys/trash/mounts/kv")
    assert (await synced.settle(60), store.read_values()) == ([], {})


async def test_changing_the_aws_account_needs_read_access_to_synced_secrets_at_their_remounted_path(sync, node):
    destination = f"{BASE}/aws-sm/x"
    await node.request("update", "sys/sync/config", disabled=True)
    await node.request("update", destination, **KEYS)
    await sync.write("app", n=1)
    await node.request("update", f"{destination}/associations/set", mount="kv", secret_name="app")
    await node.request("update", "sys/remount", to="moved", **{"from": "kv"})
    token = await create_token(node, {destination: "patch", "kv/data/*": "read"})
    with pytest.raises(PermissionDenied):
        await node.request("patch", destination, token, access_key_id="AKIAI44QH8DHBEXAMPLE")


async def test_deny_on_a_secret_hides_its_association_and_prevents_its_removal(synced, node):
    await synced.write("other", a="b")
    await synced.associate("other")
    rules = 'path "sys/sync/*" { capabilities = ["read", "update", "list"] }'
    await node.policy("p", rules + 'path "kv/metadata/app" { capabilities = ["deny"] }')
    token = await node.token("p")
    assert (await node.request("list", "sys/sync/associations", token)).data["keys"] == ["kv/other"]
    entries = (await node.request("read", f"{synced.path}/associations", token)).data["associated_secrets"]
    assert [entry["secret_name"] for entry in entries.values()] == ["other"]
    assert isinstance(await node.expect_error("read", "sys/sync/associations/kv/app", token), PermissionDenied)
    removal = await node.expect_error(
        "update", f"{synced.path}/associations/remove", token, mount="kv", secret_name="app"
    )
    assert isinstance(removal, PermissionDenied)
    assert await synced.settle() == ["SYNCED", "SYNCED"]
