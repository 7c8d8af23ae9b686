"""A copy in AWS keeps its ARN while Strongroom can undo its deletion, and its name is never blocked."""

import pytest

from strongroom_node.engines.kv.trash import purge_expired
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.system.sync import delivery
from strongroom_node.system.trash.secrets import SecretSource

pytestmark = pytest.mark.integration

DELETE_VERSION = ("delete", "kv/data/app", {})
DELETE_SECRET = ("delete", "kv/metadata/app", {})
DISABLE_MOUNT = ("delete", "sys/mounts/kv", {})
MOVE = ("update", "sys/move", {"from": "kv/app", "to": "kv/web"})
UNDELETE = ("update", "kv/undelete/app", {"versions": [1]})
DESTROY = ("update", "kv/destroy/app", {"versions": [1]})
UNSYNC = ("update", "sys/sync/destinations/aws-sm/main/associations/remove", {"mount": "kv", "secret_name": "app"})
VALUES = {"app": '{"n":1}'}


@pytest.fixture
def kind():
    return "aws-sm"


@pytest.fixture
def cloud(store):
    store.cloud.allowed.append("RestoreSecret")
    return store.cloud


async def apply(sync, *requests):
    """Send the requests, and then deliver their changes."""
    for operation, path, body in requests:
        await sync.node.request(operation, path, "root", body)
    return await sync.settle(5)


async def sync_by_key(sync, **values):
    await sync.node.request("patch", sync.path, granularity="secret-key", secret_name_template="{{ .SecretKey }}")
    await sync.write("app", **values)
    await sync.associate("app")


async def test_undo_restores_the_same_arn(synced, node, store, cloud):
    arns = dict(cloud.arns)
    await synced.settle(5)
    for deletion, undo in (
        (DELETE_SECRET, ("update", "sys/undo", {"path": "kv/app", "to": format_rfc3339(node.time)})),
        (DELETE_VERSION, UNDELETE),
        (DISABLE_MOUNT, ("update", "sys/trash/mounts/kv", {})),
        (MOVE, ("update", "sys/move", {"from": "kv/web", "to": "kv/app"})),
    ):
        await synced.settle(5)
        assert (await apply(synced, deletion), store.read_values()) == (["UNSYNCED"], {})
        assert "external_name" not in (await synced.read_entries())[0]
        assert (await apply(synced, undo), store.read_values(), cloud.arns) == (["SYNCED"], VALUES, arns)


@pytest.mark.parametrize(
    ("deletion", "erasure"),
    [
        (DELETE_VERSION, DESTROY),
        (DELETE_VERSION, UNSYNC),
        (DELETE_SECRET, ("delete", "sys/trash/secrets/kv/app", {})),
        (DISABLE_MOUNT, ("delete", "sys/trash/mounts/kv", {})),
    ],
)
async def test_erasure_ends_the_recovery_window(synced, cloud, deletion, erasure):
    await apply(synced, deletion)
    assert cloud.recoverable_names == {"app"}
    await apply(synced, erasure)
    assert cloud.arns == {}


@pytest.mark.parametrize("deletion", [DELETE_SECRET, DISABLE_MOUNT])
async def test_expiry_of_the_trash_ends_the_recovery_window(synced, cloud, deletion):
    await apply(synced, deletion)
    await synced.settle(3590)
    assert cloud.recoverable_names == {"app"}
    await synced.settle(10)
    assert cloud.arns == {}


async def test_making_room_does_not_end_the_recovery_window_of_the_latest_entry(synced, node, cloud):
    await apply(synced, DELETE_SECRET)
    await synced.write("app", n=2)
    await apply(synced, DELETE_SECRET)
    trash = SecretSource(node.core.components, node.core.components.mounts.get("kv/"))
    _, superseded = await trash.open_scan()
    await trash.erase(superseded)
    await synced.settle(5)
    assert cloud.recoverable_names == {"app"}


async def test_expiry_of_an_earlier_trash_entry_does_not_end_the_recovery_window(synced, node, cloud):
    await apply(synced, DELETE_SECRET)
    await synced.settle(1800)
    await synced.write("app", n=2)
    await apply(synced, DELETE_SECRET)
    node.time += 1800
    await purge_expired(node.core.components.router.find("kv/").engine)
    await synced.settle()
    assert cloud.recoverable_names == {"app"}


async def test_secret_that_is_destroyed_and_trashed_before_a_delivery_gets_no_recovery_window(synced, node, cloud):
    await node.request("patch", "sys/sync/config", disabled=True)
    await apply(synced, DESTROY, DELETE_SECRET, ("delete", "sys/sync/config", {}))
    assert cloud.arns == {}


async def test_removed_key_keeps_its_arn_until_the_previous_version_is_destroyed(sync, store, cloud):
    await sync_by_key(sync, user="a", password="b")
    arns = dict(cloud.arns)
    for values in ({"user": "a"}, {"user": "a", "password": "b"}, {"user": "a"}):
        await sync.write("app", **values)
        assert (await sync.settle(), store.read_values(), cloud.arns) == (["SYNCED"] * len(values), values, arns)
    await apply(sync, ("update", "kv/destroy/app", {"versions": [3]}))
    assert list(cloud.arns) == ["user"]


async def test_copies_of_removed_keys_are_erased_above_the_limit_of_names(sync, cloud, monkeypatch):
    monkeypatch.setattr(delivery, "REMOTE_NAMES_MAX", 2)
    await sync_by_key(sync, a="1")
    for key, names in (("b", ["a", "b"]), ("c", ["c"])):
        await sync.write("app", **{key: "1"})
        assert (await sync.settle(), list(cloud.arns)) == (["SYNCED"], names)


async def test_copy_that_a_new_template_replaces_gets_no_recovery_window(synced, node, cloud):
    await sync_by_key(synced, user="a")
    assert list(cloud.arns) == ["user"]
    for granularity, template, name in (("secret-key", "x{{ .SecretKey }}", "xuser"), ("secret-path", "all", "all")):
        await node.request("patch", synced.path, granularity=granularity, secret_name_template=template)
        await synced.associate("app")
        assert list(cloud.arns) == [name]


async def test_copy_is_created_anew_if_restoring_is_denied(synced, store):
    arn = store.cloud.arns["app"]
    await apply(synced, DELETE_VERSION)
    assert store.cloud.recoverable_names == {"app"}
    assert (await apply(synced, UNDELETE), store.read_values()) == (["SYNCED"], VALUES)
    assert store.cloud.arns["app"] != arn


async def test_copy_is_not_reported_as_synced_while_aws_is_still_erasing_its_predecessor(synced, store, monkeypatch):
    store.allow_reading_tags()
    await apply(synced, DELETE_VERSION)
    call = store.cloud.call

    def call_with_slow_erasure(action, **parameters):
        is_forced = parameters.get("ForceDeleteWithoutRecovery")
        return call("DescribeSecret", SecretId="app") if is_forced else call(action, **parameters)

    with monkeypatch.context() as patch:
        patch.setattr(store.cloud, "call", call_with_slow_erasure)
        assert (await apply(synced, UNDELETE), store.read_values()) == (["CLIENT_SIDE_ERROR"], {})
    store.erase("app")
    assert (await synced.settle(60), store.read_values()) == (["SYNCED"], VALUES)


async def test_error_names_the_permission_if_restoring_and_forcing_are_denied(synced, store):
    store.cloud.denied_deletions.add(True)
    await apply(synced, DELETE_VERSION)
    assert await apply(synced, UNDELETE) == ["CLIENT_SIDE_ERROR"]
    assert "RestoreSecret" in (await synced.read_entries())[0]["error"]
    store.cloud.allowed.append("RestoreSecret")
    assert (await synced.settle(60), store.read_values()) == (["SYNCED"], VALUES)


@pytest.mark.parametrize(("is_forced", "deletion"), [(True, DESTROY), (True, UNSYNC), (False, DELETE_VERSION)])
async def test_copy_is_unreadable_and_can_return_if_one_kind_of_deletion_is_denied(
    synced, store, cloud, is_forced, deletion
):
    cloud.denied_deletions.add(is_forced)
    assert (await apply(synced, deletion), store.read_values()) == ([] if deletion is UNSYNC else ["UNSYNCED"], {})
    if deletion is UNSYNC:  # the ARN was deleted with the association
        store.allow_reading_tags()
    await synced.write("app", n=2)
    assert ((await synced.associate("app"))["sync_status"], store.read_values()) == ("SYNCED", {"app": '{"n":2}'})


async def test_foreign_secret_in_its_recovery_window_is_not_restored(sync, store, cloud):
    store.allow_reading_tags()
    store.create_foreign("app", "theirs")
    cloud.call("DeleteSecret", SecretId="app")
    await sync.write("app", n=1)
    assert (await sync.associate("app"))["sync_status"] == "CLIENT_SIDE_ERROR"
    assert cloud.recoverable_names == {"app"}


@pytest.mark.parametrize("may_force", [True, False])
async def test_another_secret_takes_the_name_of_a_recoverable_copy(synced, node, store, cloud, may_force):
    cloud.denied_deletions = set() if may_force else {True}
    arn = cloud.arns["app"]
    await apply(synced, DISABLE_MOUNT)
    await node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
    await synced.write("app", n=2)
    assert (await synced.associate("app"))["sync_status"] == "SYNCED"
    assert (cloud.arns["app"] != arn) == may_force
    assert (await synced.settle(3600), store.read_values()) == (["SYNCED"], {"app": '{"n":2}'})


async def test_copy_is_created_anew_after_its_recovery_window(synced, store, cloud):
    await apply(synced, DELETE_VERSION)
    store.erase("app")
    assert (await apply(synced, UNDELETE), store.read_values()) == (["SYNCED"], VALUES)


async def test_arn_survives_lost_responses(synced, store, cloud):
    arns = dict(cloud.arns)
    for call, request, status in (("DeleteSecret", DELETE_VERSION, "UNSYNCED"), ("RestoreSecret", UNDELETE, "SYNCED")):
        cloud.inject(call, status=500, is_after=True)
        await apply(synced, request)
        assert await synced.settle(60) == [status]
    assert (store.read_values(), cloud.arns) == (VALUES, arns)


async def test_recoverable_copy_is_deleted_again_only_by_a_forced_delivery(synced, store, cloud):
    await apply(synced, DELETE_VERSION)
    cloud.call("RestoreSecret", SecretId="app")  # as if it had been undeleted after a snapshot that is now restored
    await apply(synced, ("update", "kv/metadata/app", {"max_versions": 5}))
    assert len(cloud.find_requests("DeleteSecret")) == 1
    await synced.associate("app")
    assert (store.read_values(), cloud.recoverable_names) == ({}, {"app"})
