"""The events that KV mounts, the tools that change them, and the database engine emit."""

import json
import math
from functools import partial

import msgspec
import pytest

from strongroom_node.engines.kv import ENGINE
from strongroom_node.engines.kv.events import estimate_event_bytes
from strongroom_node.engines.kv.expiry import EXPIRY
from strongroom_node.engines.kv.history import digest_metadata
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros


@pytest.fixture
async def record(node):
    """Return a function that sends a request, and returns the type, `path` and `data_path` of its events."""
    await node.request("update", "sys/events/recording")

    async def record(operation, path, /, **data):
        position = node.log.get_position()
        await node.request(operation, path, **data)
        events = [logged.event for logged in node.log.read_after(position, 100)]
        assert "hunter2" not in repr(events)
        return [" ".join(filter(None, (event.type, event.path, event.metadata.get("data_path")))) for event in events]

    return record


async def test_each_kv_v2_operation_emits_its_event(record):
    data, versions = {"data": {"key": "hunter2"}}, {"versions": [1]}
    for operation, path, fields, event in (
        ("update", "data/a", data, "data-write secret/data/a secret/data/a"),
        ("patch", "data/a", data, "data-patch secret/data/a secret/data/a"),
        ("delete", "data/a", {}, "data-delete secret/data/a"),
        ("update", "delete/a", versions, "delete secret/delete/a"),
        ("update", "undelete/a", versions, "undelete secret/undelete/a secret/data/a"),
        ("update", "destroy/a", versions, "destroy secret/destroy/a"),
        ("update", "metadata/a", {"max_versions": 3}, "metadata-write secret/metadata/a secret/metadata/a"),
        ("patch", "metadata/a", {"max_versions": 4}, "metadata-patch secret/metadata/a secret/metadata/a"),
        ("update", "config", {"max_versions": 3}, "config-write secret/config secret/config"),
    ):
        assert await record(operation, f"secret/{path}", **fields) == [f"kv-v2/{event}"]


async def test_metadata_deletion_also_emits_an_event_for_the_data_path(node, record):
    await node.put("a")
    assert await record("delete", "secret/metadata/a") == [
        "kv-v2/data-delete secret/data/a",
        "kv-v2/metadata-delete secret/metadata/a",
    ]


@pytest.fixture
async def record_versions(node):
    """Write three versions of `a`. Return a function that sends a request, and returns the versions of its events."""
    await node.log.start_recording()
    for _ in range(3):
        await node.put("a")
        node.time += 10

    async def record_versions(path, /, **data):
        position = node.log.get_position()
        await node.request("update", path, **data)
        events = [logged.event for logged in node.log.read_after(position, 200)]
        return [item for event in events for item in event.metadata.items() if item[0].endswith("_versions")]

    return record_versions


@pytest.mark.parametrize(
    ("operation", "field"),
    [("delete", "deleted_versions"), ("undelete", "undeleted_versions"), ("destroy", "destroyed_versions")],
)
async def test_event_names_the_requested_versions_even_if_they_are_unchanged(record_versions, operation, field):
    for _ in range(2):
        assert await record_versions(f"secret/{operation}/a", versions=[3, 0, 1, 4]) == [(field, "[1,3]")]


async def test_undo_names_the_version_that_it_undeletes_or_deletes(node, record_versions):
    await node.request("delete", "secret/data/a")
    deleted_at = node.time
    node.time += 10
    undo = partial(record_versions, "sys/undo", path="secret/a")
    assert await undo(to=format_micros(seconds_to_micros(deleted_at - 1))) == [("undeleted_versions", "[3]")]
    node.time += 10
    assert await undo(to=format_micros(seconds_to_micros(deleted_at + 1))) == [("deleted_versions", "[3]")]


async def test_import_names_the_versions_that_it_changes(node, record_versions):
    async def import_versions(*changes):
        secret = node.core.components.router.find("secret/").engine.get_secret("a")
        versions = [{"created": 1, "data": '{"key":"hunter2"}', **change} for change in changes]
        history = {"created": 1, "updated": 1, "current": len(versions), "versions": versions}
        return await record_versions("sys/import/secret/secret/a", history=history, cas=digest_metadata(secret))

    assert await import_versions({}, {}, {}) == []
    assert await import_versions({"deleted": 2}, {"data": "{}"}) == [
        ("destroyed_versions", "[2,3]"),
        ("deleted_versions", "[1]"),
    ]
    destroyed = {"data": None, "destroyed": True}
    assert await import_versions({}, destroyed) == [("destroyed_versions", "[2]"), ("undeleted_versions", "[1]")]
    assert await import_versions({}, destroyed) == []


async def test_versions_that_exceed_one_event_are_spread_over_several(node, record_versions):
    current = 1 << 53
    history = {"created": 1, "updated": 1, "current": current, "versions": [{"created": 1, "data": "{}"}]}
    name = "b" * 400
    await node.request("update", f"sys/import/secret/secret/{name}", history=history)
    numbers = list(range(current - 249, current + 1))
    fields = await record_versions(f"secret/undelete/{name}", versions=numbers)
    assert [number for _, text in fields for number in json.loads(text)] == numbers


async def test_write_that_trims_versions_names_them_in_a_trim_event(record, record_versions):
    assert await record_versions("secret/metadata/a", max_versions=2) == []
    assert await record_versions("secret/data/a", data={}) == [("destroyed_versions", "[1,2]")]
    assert (await record("patch", "secret/data/a", data={}))[1:] == ["kv-v2/trim secret/destroy/a"]


async def test_change_of_custom_metadata_refreshes_the_stored_versions(record, record_versions):
    await record("update", "secret/destroy/a", versions=[2])
    assert await record_versions("secret/metadata/a", custom_metadata={"a": "1"}) == [("undeleted_versions", "[1,3]")]
    assert await record_versions("secret/metadata/a", custom_metadata={"a": "1"}) == []
    events = await record("patch", "secret/metadata/a", custom_metadata={"a": "2"})
    assert events[1:] == ["kv-v2/refresh secret/undelete/a secret/data/a"]


async def run_expiry(node, seconds):
    """Advance the clock and run the periodic work. Return the path and versions of each `expire` event."""
    node.time += seconds
    position = node.log.get_position()
    await ENGINE.periodic(node.core.components.router.find("secret/").engine)
    events = [logged.event for logged in node.log.read_after(position, 100)]
    assert {event.type for event in events} <= {"kv-v2/expire"}
    return [(event.path, event.metadata["deleted_versions"]) for event in events]


async def test_each_expired_version_gets_one_event_even_if_it_was_written_before_recording(node):
    await node.request("update", "secret/config", delete_version_after=100)
    for _ in range(4):
        await node.put("a")
        node.time += 10
    await node.log.start_recording()
    assert await run_expiry(node, 59) == []
    assert await run_expiry(node, 1) == [("secret/delete/a", "[1]")]
    node.time += 10
    await node.put("a")  # while the expiry of version 2 is due
    assert await run_expiry(node, 10) == [("secret/delete/a", "[2,3]")]
    await node.request("update", "secret/delete/a", versions=[4])
    assert await run_expiry(node, 1000) == [("secret/delete/a", "[5]")]
    assert await ENGINE.periodic(node.core.components.router.find("secret/").engine) == math.inf


async def test_expiry_index_has_one_entry_for_a_secret_and_follows_a_move(node, record):
    await record("update", "secret/config", delete_version_after=100, max_versions=2)
    for _ in range(5):
        await node.put("a")
        node.time += 1
    await record("update", "sys/move", **{"from": "secret/a", "to": "secret/b"})
    assert len(node.core.components.router.find("secret/").engine.view.walk(EXPIRY)) == 1
    assert await run_expiry(node, 100) == [("secret/delete/b", "[4,5]")]


async def test_disabling_or_moving_a_mount_emits_an_event_for_each_secret_at_its_old_path(node, record):
    await node.put("a/b")
    moved = await record("update", "sys/remount", **{"from": "secret", "to": "moved"})
    assert moved == ["kv-v2/unmount secret/data/a/b"]
    await record("update", "sys/mounts/kv", type="kv")
    await record("update", "kv/a", key="hunter2")
    assert await record("delete", "sys/mounts/kv") == ["kv-v1/unmount kv/a"]


async def test_disabling_a_large_mount_emits_one_event_without_a_path(node, record, monkeypatch):
    monkeypatch.setattr("strongroom_node.engines.kv.events.UNMOUNT_EVENTS_MAX", 1)
    await node.put("a")
    await node.put("b")
    position = node.log.get_position()
    await record("delete", "sys/mounts/secret")
    assert [logged.event.metadata for logged in node.log.read_after(position, 100)] == [
        {"modified": "true", "operation": "unmount", "data_path": "secret/"}
    ]


async def test_kv_v1_emits_events_and_its_upgrade_does_not(record):
    await record("update", "sys/mounts/kv", type="kv")
    assert await record("update", "kv/a", key="hunter2") == ["kv-v1/write kv/a kv/a"]
    assert await record("delete", "kv/b") == ["kv-v1/delete kv/b"]
    assert await record("update", "sys/mounts/kv/tune", options={"version": "2"}) == []
    assert await record("read", "kv/data/a") == []


async def test_move_emits_a_deletion_and_a_write(node, record):
    await node.put("a")
    assert await record("update", "sys/move", **{"from": "secret/a", "to": "secret/b"}) == [
        "kv-v2/data-delete secret/data/a",
        "kv-v2/metadata-delete secret/metadata/a",
        "kv-v2/data-write secret/data/b secret/data/b",
    ]


@pytest.mark.usefixtures("record")
async def test_size_estimate_of_an_event_is_at_least_its_stored_size(node):
    name = "é" * 200
    await node.put(name)
    stored_bytes = sum(len("events/" + key) + node.log.view.size_of(key) for key in ("head", "ring/0001"))
    assert stored_bytes <= estimate_event_bytes(node.core.components.router.find("secret/").engine, name)


@pytest.mark.usefixtures("record")
async def test_size_estimate_of_a_removal_is_at_least_the_stored_size_of_its_events(node):
    name = "é" * 200
    await node.put(name)
    await node.request("delete", f"secret/metadata/{name}")
    keys = ("head", "ring/0002", "ring/0003")
    stored_bytes = sum(len("events/" + key) + node.log.view.size_of(key) for key in keys)
    engine = node.core.components.router.find("secret/").engine
    assert stored_bytes <= estimate_event_bytes(engine, name, is_removal=True)


async def test_database_configuration_emits_events(record):
    await record("update", "sys/mounts/db", type="database")
    plugin = "postgresql-database-plugin"
    config = {
        "plugin_name": plugin,
        "connection_url": "postgresql://u:hunter2@127.0.0.1:1/x",
        "verify_connection": False,
    }
    static_role = {"db_name": "a", "username": "app", "rotation_period": "1h", "skip_import_rotation": True}
    for operation, path, fields, event in (
        ("update", "config/a", {**config, "allowed_roles": "*"}, "config-write"),
        ("update", "reset/a", {}, "reset"),
        ("update", f"reload/{plugin}", {}, "reload"),
        ("update", "roles/r", {"db_name": "a"}, "role-create"),
        ("update", "roles/r", {"default_ttl": "1h"}, "role-update"),
        ("delete", "roles/r", {}, "role-delete"),
        ("update", "static-roles/s", static_role, "static-role-create"),
        ("update", "static-roles/s", {"rotation_period": "2h"}, "static-role-update"),
        ("delete", "static-roles/s", {}, "static-role-delete"),
        ("delete", "config/a", {}, "config-delete"),
    ):
        assert await record(operation, f"db/{path}", **fields) == [f"database/{event} db/{path}"]


async def test_failure_to_create_database_credentials_emits_an_event(node, record):
    await record("update", "sys/mounts/db", type="database")
    config = {"plugin_name": "postgresql-database-plugin", "connection_url": "postgresql://u:p@127.0.0.1:1/x"}
    await record("update", "db/config/a", **config, allowed_roles="*", verify_connection=False)
    await record("update", "db/roles/r", db_name="a")  # it has no creation statements
    position = node.log.get_position()
    await node.expect_error("read", "db/creds/r")
    ((event, _),) = node.log.read_after(position, 9)
    assert (event.type, event.path, event.metadata["modified"]) == ("database/creds-create-fail", "db/creds/r", "false")


@pytest.fixture
async def plugin_events(node):
    await node.log.start_recording()
    mount = node.core.components.router.find("secret/").mount
    return node.events.for_mount(msgspec.structs.replace(mount, path="plugin/", type="plugin"))


@pytest.mark.parametrize(
    "event_type",
    [
        "control-group/request",
        "Control-Group/request",
        " control-group/request",
        "c\N{CYRILLIC SMALL LETTER O}ntrol-group/request",
        "\tcontrol-group/request",
        "webhook/events-lost",
        "lease/revoked",
    ],
)
async def test_mount_cannot_send_an_event_type_of_the_core_or_a_lookalike(node, plugin_events, event_type):
    position = node.log.get_position()
    with pytest.raises(BadRequest, match="event type"):
        await plugin_events.send(event_type, {})
    assert node.log.get_position() == position


@pytest.mark.parametrize("field", ["path", "data_path"])
@pytest.mark.parametrize("path", ["../secret/data/a", "a/../../team/kv/a", "..", "%2e%2E/a", "..%2fa", ["../../a"]])
async def test_plugin_cannot_name_a_path_that_resolves_outside_its_mount(plugin_events, field, path):
    with pytest.raises(BadRequest, match=field):
        await plugin_events.send("plugin/write", {field: path})


async def test_plugin_path_is_relative_to_its_mount(node, plugin_events):
    position = node.log.get_position()
    await plugin_events.send("webhooks/write", {"path": "/a..b", "data_path": "..a/", "namespace": "other/"})
    ((event, _),) = node.log.read_after(position, 9)
    assert (event.path, event.metadata["data_path"], event.namespace) == ("plugin//a..b", "plugin/..a/", "")


async def test_kv_secret_whose_name_looks_like_an_encoded_parent_directory_has_an_event(record):
    assert await record("update", "secret/data/%2e%2e", data={}) != []
