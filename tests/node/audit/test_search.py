"""The backward search of an audit file returns each matching response once, whatever the block boundaries."""

import json

import msgspec
import pytest

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.files import scan
from strongroom_node.audit.search import SearchQuery, search_device
from strongroom_node.audit.table import AuditDevice
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros

START = 1_700_000_000


def format_records(number, path, padding=0):
    request = {"id": str(number), "operation": "read", "path": path, "data": {"path": "kv/a", "x": "s3cret" * padding}}
    auth = {"display_name": "ann", "client_token": "s3cret", "policy_results": {"allowed": True}}
    record = {"time": format_micros(seconds_to_micros(START + 60 * number)), "auth": auth, "request": request}
    lines = (json.dumps({**record, "type": kind}, separators=(",", ":")) for kind in ("request", "response"))
    return "".join(f"@{line}\n" for line in lines)


@pytest.fixture
def log(tmp_path):
    path = tmp_path / "audit.log"
    records = (format_records(n, ("kv/a", "kv/ab", "kv/b")[n % 3], 500 if n == 30 else 1) for n in range(60))
    path.write_text("not json\n" + "".join(records) + format_records(60, "kv/a")[:-9])
    return path


def search_pages(log, *paths, start_time=0.0, end_time=0.0, limit=100, position=None):
    device = AuditDevice(uuid="u", path="file/", type="file", options={"file_path": str(log), "prefix": "@"})
    pages = []
    while not pages or position:
        query = SearchQuery("file/", paths, start_time, end_time, limit, position)
        pages.append(search_device(device, AllowedDirectories((log.parent,)), query))
        position = pages[-1].position
    return pages


def list_ids(pages):
    return [int(access.request_id) for page in pages for access in page.accesses]


@pytest.mark.parametrize("block_bytes", [1, 300, 1000, 1 << 20])
@pytest.mark.parametrize(("limit", "scan_bytes"), [(1, 1 << 20), (7, 1), (100, 2000)])
def test_each_match_is_returned_once_newest_first(log, monkeypatch, block_bytes, limit, scan_bytes):
    monkeypatch.setattr(scan, "BLOCK_BYTES", block_bytes)
    monkeypatch.setattr(scan, "SCAN_BYTES_MAX", scan_bytes)
    pages = search_pages(log, "kv/a", limit=limit)
    assert list_ids(pages) == list(range(57, -1, -3))
    assert b"s3cret" not in msgspec.json.encode(pages)


def test_search_filters_by_prefix_and_time_range(log, monkeypatch):
    monkeypatch.setattr(scan, "BLOCK_BYTES", 1000)
    (page,) = search_pages(log, "kv/a*", start_time=START + 60 * 50, end_time=START + 60 * 55)
    assert list_ids([page]) == [55, 54, 52, 51]
    assert page.searched_from > format_micros(seconds_to_micros(START + 60 * 40))


def test_login_is_reported_as_allowed_although_it_has_no_policy_results(log):
    log.write_text(format_records(1, "auth/up/login/ann").replace(',"policy_results":{"allowed":true}', ""))
    assert "policy_results" not in log.read_text()
    assert search_pages(log, "auth/*")[0].accesses[0].allowed


def test_search_reports_a_rotated_missing_or_symlinked_log(log):
    assert "rotated" in search_pages(log, "kv/a", position=(log.stat().st_ino + 1, 10))[0].error
    log.rename(log.with_name("old.log"))
    assert "cannot be read" in search_pages(log, "kv/a")[0].error
    log.symlink_to("old.log")
    assert "cannot be read" in search_pages(log, "kv/a")[0].error


@pytest.mark.parametrize(("display_name", "role"), [("approle", "payments"), ("token", ""), ("token-approle", "")])
def test_role_name_from_caller_supplied_token_metadata_is_not_reported(log, display_name, role):
    caller = f'"{display_name}","metadata":{{"role_name":"payments"}}'
    log.write_text(format_records(1, "kv/a").replace('"ann"', caller))
    assert search_pages(log, "kv/a")[0].accesses[0].role == role
