"""A search reports the chains that no file has, and no period in which a node merely did not exist or was idle."""

import pytest
from support.harness.audit import run_audited_node, wait_for_entries

from strongroom_node.audit.anchors import Anchor
from strongroom_node.audit.files.coverage import RecordStamp, format_time
from strongroom_node.audit.search import LogOrigin, SearchQuery, SearchResult
from strongroom_node.system.audit.uncovered import list_cluster_periods

EMPTY = RecordStamp()
NEW = RecordStamp(500, "new", 1)


def list_ends(origin, anchors, start_time=0):
    """Return the periods' nodes and ends, for `n1` beside a node whose log is complete since the time 100."""
    origins = {"n0": LogOrigin(RecordStamp(100, "first", 1), "first", 90), "n1": origin}
    results = {node_id: SearchResult(uncovered=(), origin=each) for node_id, each in origins.items()}
    anchors = {chain: Anchor("n1", device, 2, "", time) for chain, (device, time) in anchors.items()}
    periods = list_cluster_periods(SearchQuery("file/", ("*",), start_time, 0, 1), results, anchors, None)
    return [(node_id, period.end) for node_id, period in periods]


CASES = {
    "replaced and idle": (LogOrigin(EMPTY, "", 400), {"old": ("file/", 200)}, 400),
    "replaced": (LogOrigin(NEW, "new", 400), {"old": ("file/", 200), "new": ("file/", 505)}, 400),
    "replaced and restarted": (LogOrigin(NEW, "new", 900), {"old": ("file/", 200)}, 500),
    "replaced twice": (LogOrigin(NEW, "new", 400), {"old": ("file/", 200), "older": ("file/", 150)}, 400),
    "replaced with a slow clock": (LogOrigin(NEW, "new", 400), {"old": ("file/", 700)}, 710),
    "replaced, then re-enabled": (LogOrigin(NEW, "next", 400), {"old": ("file/", 700), "new": ("file/", 800)}, 710),
    "earlier device": (LogOrigin(NEW, "new", 90), {"old": ("earlier/", 200)}, 500),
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
    assert list_ends(origin, anchors, start_time=1) == [*expected, ("", format_time(100))]


def test_node_of_the_previous_release_is_uncovered():
    assert list_ends(None, {}) == [("n1", None)]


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
