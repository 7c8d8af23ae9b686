"""A move or an undo waits for its audit entries between its checks and its write. Anything can change meanwhile."""

import pytest
from msgspec.structs import replace
from support.harness.kv_tools import create_token, get, put
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros


@pytest.fixture
async def node():
    async with running_node(undo_window=3600.0) as running:
        await running.request("update", "sys/mounts/other", type="kv-v2")
        await put(running, "secret/db", "right")
        yield running


@pytest.fixture
def run_during_audit(node, monkeypatch):
    """Return a function that schedules a change for the time when the next access to a secret is audited."""
    audit = node.core.components.audit
    changes = []

    async def audit_request(request, *_arguments, **_options):
        if changes and request.path.startswith("secret/"):
            await changes.pop()()

    async def audit_response(*_arguments, **_options):
        pass

    monkeypatch.setattr(type(audit), "is_enabled", True)
    monkeypatch.setattr(audit, "audit_request", audit_request)
    monkeypatch.setattr(audit, "audit_response", audit_response)
    return changes.append


def mark(node):
    node.time += 2
    return format_micros(seconds_to_micros(node.time - 1))


@pytest.mark.parametrize("mount", ["secret", "other"])
async def test_move_changes_nothing_if_one_of_its_mounts_is_disabled_meanwhile(node, run_during_audit, mount):
    run_during_audit(lambda: node.request("delete", f"sys/mounts/{mount}"))
    with pytest.raises(NotFound, match="no handler for route"):
        await node.request("update", "sys/move", to="other/db", **{"from": "secret/db"})
    await node.request("update", f"sys/trash/mounts/{mount}")
    assert (await get(node, "secret/db"), await get(node, "other/db")) == ("right", None)


async def test_undo_changes_nothing_if_its_mount_is_disabled_meanwhile(node, run_during_audit):
    before = mark(node)
    await put(node, "secret/db", "wrong")
    run_during_audit(lambda: node.request("delete", "sys/mounts/secret"))
    with pytest.raises(NotFound, match="no handler for route"):
        await node.request("update", "sys/undo", path="secret/db", to=before)
    await node.request("update", "sys/trash/mounts/secret")
    assert await get(node, "secret/db") == "wrong"


async def test_undo_is_rejected_if_a_concurrent_change_makes_it_need_another_capability(node, run_during_audit):
    """The plan is still a rollback to version 1, but that now reveals a deleted version."""
    rules = {"sys/undo": "update", "secret/metadata/*": "list read", "secret/data/*": "read update"}
    token = await create_token(node, rules)
    before = mark(node)
    await put(node, "secret/db", "wrong")
    run_during_audit(lambda: node.request("update", "secret/delete/db", versions=[1]))
    with pytest.raises(BadRequest, match="secret/db changed during the request"):
        await node.request("update", "sys/undo", token, path="secret/db", to=before)
    assert await get(node, "secret/db") == "wrong"


async def test_folder_move_changes_nothing_if_a_secret_is_added_to_the_folder_meanwhile(node, run_during_audit):
    await put(node, "secret/team/a", "first")
    run_during_audit(lambda: put(node, "secret/team/b", "late"))
    with pytest.raises(BadRequest, match="added or removed during the request"):
        await node.request("update", "sys/move", to="other/team/", **{"from": "secret/team/"})
    assert (await get(node, "secret/team/a"), await get(node, "other/team/a")) == ("first", None)


async def test_kv_tools_reject_a_mount_that_is_being_disabled(node):
    mounts = node.core.components.mounts
    await mounts.replace(mounts.get("other/"), replace(mounts.get("other/"), tainted=True))
    with pytest.raises(BadRequest, match="not in a KV mount"):
        await node.request("update", "sys/move", to="other/db", **{"from": "secret/db"})
    with pytest.raises(BadRequest, match="not in a KV version 2 mount"):
        await node.request("update", "sys/import/secret/other/db")


async def test_import_changes_nothing_if_its_mount_is_disabled_meanwhile(node, run_during_audit):
    history = {"created": 1, "updated": 1, "current": 1, "versions": [{"created": 1, "data": "{}"}]}
    run_during_audit(lambda: node.request("delete", "sys/mounts/secret"))
    with pytest.raises(NotFound, match="no handler for route"):
        await node.request("update", "sys/import/secret/secret/new", history=history)
    await node.request("update", "sys/trash/mounts/secret")
    assert await get(node, "secret/new") is None
