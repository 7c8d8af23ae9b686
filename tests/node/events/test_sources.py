"""The events that KV mounts, the tools that change them, and the database engine emit."""

import pytest

from strongroom_node.engines.kv.events import estimate_event_bytes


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
        ("delete", "metadata/a", {}, "metadata-delete secret/metadata/a"),
        ("update", "config", {"max_versions": 3}, "config-write secret/config secret/config"),
    ):
        assert await record(operation, f"secret/{path}", **fields) == [f"kv-v2/{event}"]


async def test_kv_v1_emits_events_and_its_upgrade_does_not(record):
    await record("update", "sys/mounts/kv", type="kv")
    assert await record("update", "kv/a", key="hunter2") == ["kv-v1/write kv/a kv/a"]
    assert await record("delete", "kv/b") == ["kv-v1/delete kv/b"]
    assert await record("update", "sys/mounts/kv/tune", options={"version": "2"}) == []
    assert await record("read", "kv/data/a") == []


async def test_move_emits_a_deletion_and_a_write(node, record):
    await node.put("a")
    assert await record("update", "sys/move", **{"from": "secret/a", "to": "secret/b"}) == [
        "kv-v2/metadata-delete secret/metadata/a",
        "kv-v2/data-write secret/data/b secret/data/b",
    ]


@pytest.mark.usefixtures("record")
async def test_size_estimate_of_an_event_is_at_least_its_stored_size(node):
    name = "é" * 200
    await node.put(name)
    stored_bytes = sum(len("events/" + key) + node.log.view.size_of(key) for key in ("head", "ring/0001"))
    assert stored_bytes <= estimate_event_bytes(node.core.components.router.find("secret/").engine, name)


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
