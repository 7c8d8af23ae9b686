"""`sys/takeover`: the stored report and the activation."""

import pytest
from structlog.testing import capture_logs
from support.harness.polling import wait_until
from support.samples.rules import allow, deny
from support.takeover.storage import SourceStorage, taken_over

from strongroom_cluster.store import open_store
from strongroom_node.cli.commands.status import build_status_rows, merge_status
from strongroom_node.runtime.gauges import collect_readings_without_scan
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, RootNamespaceOnly
from strongroom_storage.entry import VALUE_BYTES_MAX
from strongroom_storage.errors import StoreCorrupt


async def test_cluster_without_a_takeover_has_no_report_and_nothing_to_activate(node):
    assert isinstance(await node.expect_error("read", "sys/takeover"), NotFound)
    assert isinstance(await node.expect_error("update", "sys/takeover/activate"), BadRequest)
    assert not node.core.components.takeover_hold.is_on_hold()


@pytest.mark.integration
async def test_converted_cluster_is_on_hold_and_serves_the_takeover_report(tmp_path):
    storage = SourceStorage()
    storage.mount("scheduler/", "alicloud")
    async with taken_over(storage, tmp_path, hold=True) as node:
        state = {"state": "held", "converted_at": "2023-11-14T22:13:20Z", "activated_at": None}
        state |= {"activated_mounts": [], "trial_mounts": []}
        assert (await node.request("read", "sys/takeover")).data == state | node.report
        assert [entry["path"] for entry in node.report["omitted"]] == ["scheduler/"]


async def test_takeover_report_may_exceed_the_maximum_record_size(node):
    report = {"omitted": [f"{number:0500}" for number in range(VALUE_BYTES_MAX // 400)]}
    await node.core.components.takeover_hold.start(report, node.time)
    assert (await node.request("read", "sys/takeover")).data["omitted"] == report["omitted"]


async def test_takeover_report_omits_the_paths_that_the_callers_policies_deny(node):
    entries = [{"path": f"secret/{name}", "reason": "r"} for name in ("board/x", "metadata/board/y", "boardroom/x")]
    await node.core.components.takeover_hold.start({"omitted": entries, "changed": entries}, node.time)
    await node.policy("reader", 'path "*" { capabilities = ["read"] }')
    await node.policy("no-board", 'path "secret/data/board/*" { capabilities = ["deny"] }')
    response = await node.request("read", "sys/takeover", await node.token("reader"))
    assert (response.data["omitted"], response.data["changed"], list(response.warnings)) == (entries, entries, [])
    response = await node.request("read", "sys/takeover", await node.token("reader", "no-board"))
    assert response.data["omitted"] == response.data["changed"] == entries[2:]
    assert response.warnings == ["2 path(s) are not shown, because the token's policies deny them"]


async def test_activation_needs_sudo_in_the_root_namespace_and_can_be_repeated(node):
    hold = node.core.components.takeover_hold
    await hold.start({}, node.time)
    await node.policy("writer", 'path "sys/takeover/activate" { capabilities = ["update"] }')
    error = await node.expect_error("update", "sys/takeover/activate", await node.token("writer"))
    assert isinstance(error, PermissionDenied)
    await node.request("update", "sys/namespaces/team")
    assert isinstance(await node.expect_error("update", "team/sys/takeover/activate"), RootNamespaceOnly)
    assert hold.is_on_hold()
    for _ in range(2):
        node.time += 1
        await node.request("update", "sys/takeover/activate")
        data = (await node.request("read", "sys/takeover")).data
        assert (data["state"], data["activated_at"]) == ("active", "2023-11-14T22:13:21Z")


async def test_status_metric_and_log_report_on_hold_until_the_takeover_is_activated(node):
    def read_indicators():
        seal_status = node.core.seal_manager.get_seal_status()
        rows = dict(build_status_rows(merge_status(seal_status, {})))
        (gauge,) = (
            reading.value for reading in collect_readings_without_scan(node.core) if reading.name == "core.on_hold"
        )
        return seal_status.get("on_hold"), node.core.build_health_status().get("on_hold"), "On Hold" in rows, gauge

    await node.core.components.takeover_hold.start({}, node.time)
    assert read_indicators() == (True, True, True, 1)
    with capture_logs() as logs:
        node.core.active_duties.restart()
        await wait_until(lambda: any("on hold" in entry["event"] for entry in logs))
    await node.request("update", "sys/takeover/activate")
    assert read_indicators() == (None, None, False, 0)
    await node.core.components.takeover_hold.warn_until_activated()


async def test_releases_without_the_takeover_hold_reject_converted_file_storage(tmp_path, monkeypatch):
    async with taken_over(SourceStorage(), tmp_path, hold=True):
        pass
    (path,) = tmp_path.glob("*/data")
    await open_store(tmp_path / "ordinary").close()
    monkeypatch.setattr("strongroom_cluster.recovery.LATEST_FORMAT", 1)  # the latest that those releases know
    with pytest.raises(StoreCorrupt, match="use a newer version"):
        open_store(path)
    await open_store(tmp_path / "ordinary").close()


@pytest.mark.parametrize(
    ("denied", "routes"), [("activate", "activate try"), ("activate/kv", "activate try"), ("try/kv", "try")]
)
async def test_denied_activation_is_not_possible_through_another_path(node, denied, routes):
    await node.request("update", "sys/mounts/kv", type="kv")
    await node.core.components.takeover_hold.start({}, node.time)
    await node.policy("operator", allow("sys/*", "update", "sudo") + deny(f"sys/takeover/{denied}"))
    token = await node.token("operator")
    for path in (f"sys/takeover/{route}/kv{slash}" for route in routes.split() for slash in ("", "/")):
        assert isinstance(await node.expect_error("update", path, token), PermissionDenied), path
    await node.policy("operator", allow("sys/takeover/activate/kv", "update", "sudo"))
    await node.request("update", "sys/takeover/activate/kv", token)
    assert (await node.request("read", "sys/takeover")).data["activated_mounts"] == ["kv/"]
