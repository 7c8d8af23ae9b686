"""`audit verify`: locating faults by file and line, and comparing the log with the cluster's chain."""

import json

import pytest

from strongroom_node.audit import chain
from strongroom_node.audit.chain import ChainLink

ID, OTHER = "ab" * 8, "cd" * 8


@pytest.fixture
def log(vault, tmp_path):
    """Return the paths of two files of one audit log, whose last record the cluster has stored."""
    lines, last = [], ChainLink()
    for _ in range(5):
        [line], last = chain.extend_chain(ID, last, [b'{"time":"now"}'])
        lines.append(line + b"\n")
    paths = [tmp_path / "old", tmp_path / "new"]
    for path, file_lines in zip(paths, (lines[:3], lines[3:]), strict=True):
        path.write_bytes(b"".join(file_lines))
    link = {"node": "n1", "device": "file/", "number": 5, "hash": last.hash, "time": "2026-01-02T03:04:05Z"}
    vault.add_response("GET", f"sys/audit-chains/{ID}", {"data": {"links": [link]}})
    vault.add_response("LIST", "sys/audit-chains", {"data": {"keys": [ID], "key_info": {ID: link, OTHER: link}}})
    return paths


def test_intact_log_is_verified(strongroom, log):
    outcome = strongroom("audit", "verify", *map(str, log))
    assert outcome.code == 0
    assert "n1      file/     1        5       5" in outcome.out
    assert "Success! 5 records" in outcome.out
    assert f"These files do not include chain {OTHER}" in outcome.err


@pytest.mark.parametrize(("may_list", "text"), [(True, f"do not include chain {OTHER}"), (False, "may be missing")])
def test_json_output_warns_of_a_missing_chain(strongroom, vault, log, may_list, text):
    if not may_list:
        del vault.responses["LIST", "sys/audit-chains"]
        vault.add_response("LIST", "sys/audit-chains", {"errors": ["permission denied"]}, status=403)
    outcome = strongroom("audit", "verify", "-format=json", *map(str, log))
    (warning,) = json.loads(outcome.out)["warnings"]
    assert (outcome.code, text in warning) == (0, True)


def test_audit_verify_shows_the_progress_of_each_file_on_a_terminal(strongroom, log):
    progress = strongroom("audit", "verify", *map(str, log), is_terminal=True).err
    assert "\rStep 1 of 2: Verifying: 33%" in progress
    assert "\rStep 2 of 2: Verifying: 50%" in progress


def test_modified_record_is_reported_with_file_and_line(strongroom, log):
    log[1].write_bytes(log[1].read_bytes().replace(b"now", b"old", 1))
    outcome = strongroom("audit", "verify", *map(str, log))
    assert outcome.code == 2
    assert f"{log[1]}:1: record 4 was changed\n" in outcome.err
    report = json.loads(strongroom("audit", "verify", "-format=json", *map(str, log)).out)
    assert report["faults"] == [f"{log[1]}:1: record 4 was changed"]


def test_partial_log_on_stdin_passes_only_with_the_archive_flag(strongroom, log):
    data = log[0].read_bytes()
    assert "records 4 to 5" in strongroom("audit", "verify", "-", stdin=data).err
    assert strongroom("audit", "verify", "-archive", "-", stdin=data).code == 0
    assert "no record" in strongroom("audit", "verify", "-").err
    assert "No such file" in strongroom("audit", "verify", "/nonexistent").err


def test_verify_waits_for_a_partially_written_last_record(strongroom, log, monkeypatch):
    complete = log[1].read_bytes()
    log[1].write_bytes(complete[:-10])
    monkeypatch.setattr("time.sleep", lambda _: log[1].write_bytes(complete))
    assert "Success! 5 records" in strongroom("audit", "verify", *map(str, log)).out
