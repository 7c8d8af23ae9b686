"""`sys/takeover`: the stored report and the activation."""

import pytest
from support.takeover.storage import SourceStorage, taken_over

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, RootNamespaceOnly
from strongroom_storage.entry import VALUE_BYTES_MAX


async def test_cluster_without_a_takeover_has_no_report_and_nothing_to_activate(node):
    assert isinstance(await node.expect_error("read", "sys/takeover"), NotFound)
    assert isinstance(await node.expect_error("update", "sys/takeover/activate"), BadRequest)
    assert not node.core.components.hold.is_held()


@pytest.mark.integration
async def test_converted_cluster_is_held_and_returns_the_report_of_the_command(tmp_path):
    storage = SourceStorage()
    storage.mount("scheduler/", "nomad")
    async with taken_over(storage, tmp_path, hold=True) as node:
        state = {"state": "held", "converted_at": "2023-11-14T22:13:20Z", "activated_at": None}
        assert (await node.request("read", "sys/takeover")).data == state | node.report
        assert [entry["path"] for entry in node.report["omitted"]] == ["scheduler/"]


async def test_report_may_exceed_the_size_of_a_record(node):
    report = {"omitted": [f"{number:0500}" for number in range(VALUE_BYTES_MAX // 400)]}
    await node.core.components.hold.start(report, node.time)
    assert (await node.request("read", "sys/takeover")).data["omitted"] == report["omitted"]


async def test_activation_needs_sudo_in_the_root_namespace_and_can_be_repeated(node):
    hold = node.core.components.hold
    await hold.start({}, node.time)
    await node.policy("writer", 'path "sys/takeover/activate" { capabilities = ["update"] }')
    error = await node.expect_error("update", "sys/takeover/activate", await node.token("writer"))
    assert isinstance(error, PermissionDenied)
    await node.request("update", "sys/namespaces/team")
    assert isinstance(await node.expect_error("update", "team/sys/takeover/activate"), RootNamespaceOnly)
    assert hold.is_held()
    for _ in range(2):
        node.time += 1
        await node.request("update", "sys/takeover/activate")
        data = (await node.request("read", "sys/takeover")).data
        assert (data["state"], data["activated_at"]) == ("active", "2023-11-14T22:13:21Z")
