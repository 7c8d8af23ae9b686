"""A search reports the chains that no file has, and no period in which a node merely did not exist or was idle."""

import time
from uuid import UUID

import pytest
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.node import running_node
from support.harness.polling import wait_until
from support.harness.raft_node import running_raft_node

from strongroom_node.audit.anchors import Anchor, ReportedLink
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.files.coverage import RecordStamp, build_period, format_time
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.audit.search import LogOrigin, SearchQuery, SearchResult
from strongroom_node.audit.table import AuditDevice
from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.runtime.host import HostServices
from strongroom_node.system.audit.patterns import SearchPatterns
from strongroom_node.system.audit.uncovered import list_cluster_periods, list_node_periods

EMPTY = RecordStamp()
NEW = RecordStamp(500, "new", 1)


def list_ends(origin, anchors, start_time=0, departures=()):
    """Return the periods' nodes and ends, for `n1` beside a node whose log is complete since the time 100."""
    origins = {"n0": LogOrigin(RecordStamp(100, "first", 1), "first", 90), "n1": origin}
    results = {node_id: SearchResult(uncovered=(), origin=each) for node_id, each in origins.items()}
    anchors = {chain: Anchor("n1", device, 2, "", time) for chain, (device, time) in anchors.items()}
    periods = list_cluster_periods(
        SearchQuery("file/", ("*",), start_time, 0, 1), results, anchors, dict(departures), SearchPatterns(["*"], {})
    )
    return [(node_id, period.end) for node_id, period in periods]


@pytest.mark.parametrize(("ended_chain", "count"), [("other", 0), ("former", 1)])
def test_chain_in_a_shared_file_is_interrupted_only_if_no_node_still_uses_it(ended_chain, count):
    period = build_period(100, 101, "a new hash chain starts")
    results = {
        "n0": SearchResult(uncovered=(period,), origin=LogOrigin(NEW, "new"), interruptions=((ended_chain, period),)),
        "n1": SearchResult(uncovered=(), origin=LogOrigin(NEW, "other")),
    }
    assert list_node_periods(SearchQuery("file/", ("*",), 0, 0, 1), results) == [("n0", period)] * count


CASES = {
    "replaced and idle": (LogOrigin(EMPTY, "", 400), {"old": ("file/", 200)}, 400),
    "replaced": (LogOrigin(NEW, "new", 400), {"old": ("file/", 200), "new": ("file/", 505)}, 400),
    "replaced and restarted": (LogOrigin(NEW, "new", 900), {"old": ("file/", 200)}, 500),
    "replaced twice": (LogOrigin(NEW, "new", 400), {"old": ("file/", 200), "older": ("file/", 150)}, 400),
    "replaced with a slow clock": (LogOrigin(NEW, "new", 400), {"old": ("file/", 700)}, 710),
    "replaced, then re-enabled": (LogOrigin(NEW, "next", 400), {"old": ("file/", 700), "new": ("file/", 800)}, 710),
    "earlier device": (LogOrigin(NEW, "new", 90), {"old": ("earlier/", 200)}, 500),
    "restored, or restarted without a device": (LogOrigin(NEW, "new", 50), {"old": ("file/", 20)}, 100),
    "second device": (LogOrigin(NEW, "new", 90), {"other": ("socket/", 505)}, None),
    "later chains in the files": (LogOrigin(NEW, "last", 90), {"new": ("file/", 505), "next": ("file/", 600)}, None),
    "after retention": (LogOrigin(RecordStamp(500, "new", 9), "new", 400), {"old": ("file/", 200)}, None),
    "joined": (LogOrigin(NEW, "new", 400), {"new": ("file/", 505)}, None),
    "idle": (LogOrigin(EMPTY, "", 400), {}, None),
}


@pytest.mark.parametrize(("origin", "anchors", "end"), CASES.values(), ids=CASES)
def test_chain_that_precedes_the_files_of_its_node_is_uncovered(origin, anchors, end):
    expected = [("n1", format_time(end))] if end else []
    assert list_ends(origin, anchors) == expected
    assert list_ends(origin, anchors, start_time=1) == (expected or [("", format_time(100))])


DEPARTURES = {
    "removed": (NEW, "n2", 300, 310),
    "removed before every log": (NEW, "n2", 99, None),
    "replaced": (NEW, "n1", 300, 310),
    "replaced and idle": (EMPTY, "n1", 300, 310),
    "returned with its files": (NEW, "n1", 501, None),
    "after retention": (RecordStamp(500, "new", 9), "n1", 300, None),
}


@pytest.mark.parametrize(("first", "node_id", "departure_time", "end"), DEPARTURES.values(), ids=DEPARTURES)
def test_machine_without_an_anchor_is_uncovered_until_its_departure(first, node_id, departure_time, end):
    ends = list_ends(LogOrigin(first, first.chain, 400), {}, departures={node_id: departure_time})
    assert ends == ([(node_id, format_time(end))] if end else [])


@pytest.mark.parametrize(("is_anchored", "reason"), [(True, "its files lack"), (False, "no earlier records")])
@pytest.mark.parametrize("device", ["file", "renamed"])
async def test_search_without_a_start_reports_the_time_before_a_new_log(tmp_path, device, is_anchored, reason):
    async with run_audited_node(tmp_path) as node:
        if not is_anchored:
            node.core.audit_manager._collect_latest_links = list
        await node.request("update", "secret/data/db", data={"k": "v"})
        await node.core.audit_manager.prepare_for_seal()  # anchors the chain
        await node.request("delete", "sys/audit/file")
        node.time += 60
        options = {"file_path": str(tmp_path / "new" / "audit.log")}
        await node.request("update", f"sys/audit/{device}", type="file", options=options)
        await wait_for_entries(node, tmp_path / "new")
        [period] = (await node.request("update", "sys/audit-find", path="secret/db")).data["uncovered"]
        assert (period["from"], period["to"], reason in period["reason"]) == (None, format_time(node.time), True)


@pytest.fixture
async def unaudited_node(tmp_path):
    restrictions = DeviceRestrictions(directories=AllowedDirectories((tmp_path,)))
    async with running_node(host=HostServices(audit_restrictions=restrictions)) as node:
        yield node


async def enable_device(node, folder, *, is_declared=False):
    options = {"file_path": str(folder / "audit.log")}
    device = AuditDevice(
        uuid=str(UUID(int=1)), path="file/", type="file", options=options, salt=bytes(32), is_declared=is_declared
    )
    await node.core.audit_manager.enable(device)
    await wait_for_entries(node, folder)


async def find_ends(node, path, **fields):
    return [
        row["to"] for row in (await node.request("update", "sys/audit-find", path=path, **fields)).data["uncovered"]
    ]


@pytest.mark.parametrize("path", ["v1/db", "secret/*", "secret/db", "secret/moved"])
async def test_time_before_the_device_was_enabled_is_uncovered_for_older_secrets(unaudited_node, tmp_path, path):
    node = unaudited_node
    await node.request("update", "sys/mounts/v1", type="kv")
    for secret in ("v1/db", "secret/data/db"):
        await node.request("update", secret, data={"k": "v"})
    await node.request("update", "sys/move", **{"from": "secret/db", "to": "secret/moved"})
    node.time += 0.5
    await enable_device(node, tmp_path)
    assert format_time(node.time) in await find_ends(node, path)
    await node.request("update", "sys/mounts/new", type="kv")
    await node.request("update", "secret/data/new", data={"k": "v"})
    assert await find_ends(node, "new/db") == await find_ends(node, "secret/new") == []


async def test_former_member_is_uncovered_until_the_log_of_a_recovered_cluster_starts(unaudited_node, tmp_path):
    node = unaudited_node
    await node.core.audit_manager.anchors.store_links("lost", [ReportedLink("ab" * 8, "file/", 2, "ab" * 32)])
    node.time += 3600
    await enable_device(node, tmp_path)
    assert await find_ends(node, "secret/db") == [format_time(node.time + 10)]


async def test_unrecorded_departure_is_uncovered_until_a_node_becomes_active(unaudited_node, tmp_path):
    node = unaudited_node
    await enable_device(node, tmp_path)
    for number in (2, 4):  # the node returns, and is lost again
        await node.core.audit_manager.anchors.store_links("lost", [ReportedLink("ab" * 8, "file/", number, "ab" * 32)])
        node.time += 3600
        expected = [format_time(node.time + 10)]
        assert await find_ends(node, "secret/db") == expected
        node.core.active_duties.restart()
        await wait_until(lambda: not node.core.list_unrecorded_departures())
        node.time += 3600
        assert await find_ends(node, "secret/db") == expected


@pytest.mark.parametrize("loss", ["removal", "quorum recovery"])
@pytest.mark.parametrize("is_anchored", [True, False])
async def test_idle_member_is_uncovered_until_it_left(tmp_path, is_anchored, loss):
    now = int(time.time())
    async with running_raft_node(tmp_path / "data", now=lambda: now) as node:
        node.core.audit_manager.reload(DeviceRestrictions(directories=AllowedDirectories((tmp_path,))))
        await enable_device(node, tmp_path)
        await node.cluster.node_records.store_record("lost", NodeRecord(version="1"))
        await node.cluster.node_records.store_record("joining", NodeRecord())
        if is_anchored:
            await node.core.audit_manager.anchors.store_links("lost", [ReportedLink("ab" * 8, "file/", 2, "ab" * 32)])
        now += 3600
        expected = [format_time(now + 10)]
        if loss == "removal":
            await node.cluster.node_records.delete_record("lost")
            now += 3600
        assert await find_ends(node, "cubbyhole/db") == expected


@pytest.mark.parametrize("doubt", ["", "late device", "undeclared device", "earlier mount"])
async def test_time_before_the_cluster_existed_is_not_uncovered(unaudited_node, tmp_path, doubt):
    node = unaudited_node
    if doubt != "earlier mount":
        await node.request("delete", "sys/mounts/secret")
    node.time += 61 if doubt == "late device" else 1
    await enable_device(node, tmp_path, is_declared=doubt != "undeclared device")
    assert await find_ends(node, "*", **{"from": format_time(1)}) == ([format_time(node.time)] if doubt else [])
