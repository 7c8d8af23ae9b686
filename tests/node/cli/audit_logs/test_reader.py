"""The commands that read audit files include rotated ones, and `audit verify` tells retention from a removal."""

import gzip
import json
from pathlib import Path

import pytest
from support.samples.audit_logs import CHAIN, RECORDS, SALT, TWO_RECORDS, build_records, deliver, list_rotated

from strongroom_node.audit.chain import parse_chain_fields
from strongroom_node.audit.files.manifest import derive_public_key

OPTIONS = {"max_bytes": TWO_RECORDS, "max_files": "3"}


@pytest.fixture
def manifest_key():
    return derive_public_key(SALT)


@pytest.fixture
def log(vault, tmp_path, manifest_key):
    link = {"node": "n1", "device": "file/", "number": 12, "hash": parse_chain_fields(RECORDS[11][:-1]).link.hash}
    data = {"links": [link], "manifest_key": manifest_key}
    vault.add_response("GET", f"sys/audit-chains/{CHAIN}", {"data": data})
    vault.add_response("LIST", "sys/audit-chains", {"data": {}})
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs" / "audit.log"


@pytest.fixture
def verify(strongroom):
    def run(*arguments, **keywords):
        outcome = strongroom("audit", "verify", "-format=json", *map(str, arguments), **keywords)
        report = json.loads(outcome.out)
        assert outcome.code == (2 if report["faults"] else 0)
        return report

    return run


def write_logrotate_files(log):
    for index, record in enumerate(RECORDS[:11]):
        Path(f"{log}.{11 - index}.gz").write_bytes(gzip.compress(record))
    log.write_bytes(RECORDS[11])


def test_files_that_retention_deleted_are_no_fault(strongroom, verify, log):
    deliver(log, RECORDS[:12], **OPTIONS)
    for arguments in ([log], sorted(log.parent.iterdir())):
        report = verify(*arguments)
        assert (report["faults"], report["records"], report["deleted_by_retention"]) == ([], 8, 2)
    warning = "WARNING! The audit log does not cover the time before 2023-11-14T22:17:20Z: retention deleted 2 files.\n"
    assert strongroom("audit", "verify", str(log)).err == warning
    report = verify(list_rotated(log)[-1], log)
    assert (report["faults"], "retention" in report["uncovered"][0]["reason"]) == ([], False)


@pytest.mark.parametrize("indexes", [[0], [1], [2], [0, 1, 2]])
def test_removed_file_is_a_fault_even_after_a_restart(verify, log, indexes):
    deliver(log, RECORDS[:11], **OPTIONS)
    paths = [list_rotated(log)[index] for index in indexes]
    for path in paths:
        path.unlink()
    deliver(log, RECORDS[11:12], **OPTIONS)
    for arguments in ([log], sorted(log.parent.glob("audit*"))):
        faults = verify(*arguments)["faults"]
        assert [fault.split()[0] for fault in faults if "retention did not" in fault] == list(map(str, paths))


@pytest.mark.parametrize(("later_records", "starts"), [([], ["2023-11-14T22:24:20.000000Z"]), (RECORDS[12:], [])])
def test_period_before_a_new_chain_is_uncovered_unless_the_old_one_continues(verify, log, later_records, starts):
    log.write_bytes(b"".join([*RECORDS[:12], *build_records([11.5], "cd" * 8), *later_records]))
    assert [row["from"] for row in verify(log)["uncovered"]] == starts


def test_archived_file_is_no_fault_if_it_is_named_or_retention_is_skipped(verify, log, tmp_path):
    deliver(log, RECORDS[:12], **OPTIONS)
    archived = list_rotated(log)[0].rename(tmp_path / "archived")
    assert verify(archived, log)["faults"] == verify("-skip-retention", log)["faults"] == []


@pytest.mark.parametrize("change", ["edited", "deleted", "corrupt"])
def test_changed_manifest_does_not_hide_a_removed_file(verify, log, change):
    deliver(log, RECORDS[:12], **OPTIONS)
    oldest = list_rotated(log)[0]
    oldest.unlink()
    path = log.with_name(".audit.log.retention")
    content, signature = path.read_text().split()
    manifest = json.loads(content)
    del manifest["retained"][oldest.name]
    path.write_text(f"{json.dumps(manifest)}\n{signature}\n" if change == "edited" else "{")
    if change == "deleted":
        path.unlink()
    [fault] = verify(log)["faults"]
    assert fault.startswith(str(path))
    deliver(log, RECORDS[12:13], **OPTIONS)
    [warning] = verify(log)["warnings"]
    assert "does not account for the records before" in warning


def test_verify_orders_and_decompresses_the_files_of_logrotate(verify, log):
    write_logrotate_files(log)
    for arguments in ([log], sorted(log.parent.iterdir()), ["-"]):
        report = verify(*arguments, stdin=gzip.compress(b"".join(RECORDS[:12])))
        assert (report["faults"], report["uncovered"], report["records"]) == ([], [], 12)


@pytest.mark.parametrize(
    "content",
    [
        b"\x1f\x8b",
        b"\x28\xb5\x2f\xfd",
        RECORDS[2],
        RECORDS[3] + RECORDS[4],
        RECORDS[3] + b"{}\n" * 200,
        *build_records([0], "cd" * 8),
    ],
    ids=["truncated", "zstd", "copytruncate", "redelivered", "foreign lines", "earlier cluster"],
)
@pytest.mark.parametrize("manifest_key", [""], ids=["device does not rotate"])
def test_unverifiable_file_of_logrotate_changes_the_exit_code_only_if_named(strongroom, vault, verify, log, content):
    vault.add_response("GET", f"sys/audit-chains/{'cd' * 8}", {"data": {}})
    Path(f"{log}.1").write_bytes(content)
    log.write_bytes(b"".join(RECORDS[4:12]))
    report = verify(log)
    assert (report["faults"], bool(report["warnings"] or report["uncovered"][1:])) == ([], True)
    assert "none were modified or are missing. The warnings" in strongroom("audit", "verify", str(log)).out
    assert strongroom("audit", "verify", f"{log}.1", str(log)).code != 0


@pytest.mark.parametrize("line", [b"", b"{}\n", RECORDS[1].replace(b"ann", b"bob")])
def test_edit_within_a_file_of_logrotate_is_a_fault(verify, log, line):
    Path(f"{log}.1").write_bytes(RECORDS[0] + line + RECORDS[2])
    log.write_bytes(b"".join(RECORDS[3:12]))
    [fault] = verify(log)["faults"]
    assert "record 2" in fault


@pytest.mark.parametrize("uses_logrotate", [False, True])
def test_removed_latest_file_is_uncovered_while_the_current_file_is_empty(verify, log, uses_logrotate):
    if uses_logrotate:
        write_logrotate_files(log)
    else:
        deliver(log, RECORDS[:12], max_bytes=TWO_RECORDS)
    log.write_bytes(b"")
    assert verify(log)["uncovered"] == []
    (Path(f"{log}.1.gz") if uses_logrotate else list_rotated(log)[-1]).unlink()
    report = verify(log)
    assert ([period["to"] for period in report["uncovered"]], "at the end" in report["faults"][0]) == ([None], True)


@pytest.mark.parametrize("names", ["audit.log.1 audit.log.2", "audit.log.2 other", "other audit.log.1", "a b"])
def test_files_named_in_chronological_order_are_verified_once_whatever_their_names(verify, log, names):
    paths = [*map(log.with_name, names.split()), log]
    for index, path in enumerate(paths):
        path.write_bytes(b"".join(RECORDS[4 * index : 4 * index + 4]))
    Path(f"{log}.3").write_bytes(paths[0].read_bytes())
    report = verify(*paths)
    assert (report["faults"], report["records"]) == ([], 12)


def test_rotated_file_of_vault_is_skipped_with_a_warning(verify, log):
    Path(f"{log}.1").write_text('{"request":{},"time":"2020-01-01T00:00:00Z","type":"request"}\n')
    deliver(log, RECORDS)
    report = verify(log)
    assert (report["faults"], "no hash chain" in report["uncovered"][0]["reason"]) == ([], True)


def test_policy_try_reads_rotated_files_and_warns_of_a_gap(strongroom, vault, log):
    write_logrotate_files(log)
    Path(f"{log}.5.gz").unlink()
    totals = dict.fromkeys(("denied", "unknown", "hidden", "allowed", "requests"), 0)
    vault.add_response("PUT", "sys/policies/try", {"data": {"totals": totals, "changes": []}})
    outcome = strongroom("policy", "try", "-format=json", "-delete", f"-audit={log}", "app")
    assert vault.requests[-1].json["requests"][0]["requests"] == 11
    assert (outcome.code, len(json.loads(outcome.out)["uncovered"]), outcome.err) == (0, 1, "")
    outcome = strongroom("policy", "try", "-delete", f"-audit={log}", "app")
    assert "WARNING! The audit log does not cover 2023-11-14T22:18:20Z to 2023-11-14T22:20:20Z" in outcome.err


def prepare_search(vault, uncovered):
    page = {"entries": [], "nodes": [], "next": "", "hidden": 0, "remaining_bytes": 0, "uncovered": uncovered}
    vault.add_response("PUT", "sys/audit-find", {"data": page})


def test_audit_find_warns_of_an_uncovered_period_and_succeeds(strongroom, vault):
    prepare_search(vault, [{"node_id": "n1", "from": None, "to": None, "reason": "x"}])
    outcome = strongroom("audit", "find", "kv/a")
    assert (outcome.code, "incomplete" in outcome.out, outcome.err.startswith("WARNING!")) == (0, True, True)
    assert len(json.loads(strongroom("audit", "find", "-format=json", "kv/a").out)["uncovered"]) == 1


@pytest.mark.parametrize(("path", "has_hint"), [("kv/hr/", True), ("kv/hr", True), ("kv/hr/*", False)])
def test_audit_find_suggests_the_pattern_for_a_folder(strongroom, vault, path, has_hint):
    prepare_search(vault, [])
    assert strongroom("audit", "find", path).out.partition("search for ")[2] == "'kv/hr/*'\n" * has_hint


@pytest.mark.parametrize("name", ["audit.log.1", "audit.log.1.gz", "audit.log-20231114", "audit.1.log"])
@pytest.mark.parametrize("own_file", ["unchanged", "renamed", "archived"])
def test_file_with_a_name_of_logrotate_hides_no_gap_after_the_device_has_rotated(verify, log, name, own_file):
    deliver(log, RECORDS[:4], **OPTIONS)
    [rotated] = list_rotated(log)
    content = log.read_bytes()
    log.with_name(name).write_bytes(gzip.compress(content) if name.endswith(".gz") else content)
    log.write_bytes(b"".join(RECORDS[8:12]))
    if own_file == "renamed":
        rotated.rename(f"{log}.2")
    archived = [rotated.rename(log.parent.parent / rotated.name)] if own_file == "archived" else []
    assert verify(*archived, log)["faults"] == [f"{log}:1: records 5 to 8 are missing"]


def test_gap_between_earlier_files_of_logrotate_and_those_of_the_device_is_no_fault(verify, log):
    Path(f"{log}.1").write_bytes(RECORDS[0])
    deliver(log, RECORDS[1:12], **OPTIONS)
    assert verify(log)["faults"] == []


@pytest.mark.parametrize("count", [1, 4])
def test_gap_is_a_fault_if_a_rotating_device_has_neither_a_rotated_file_nor_a_manifest(verify, log, count):
    Path(f"{log}.1").write_bytes(b"".join(RECORDS[:count]))
    log.write_bytes(b"".join(RECORDS[8:12]))
    assert verify(log)["faults"] == [f"{log}:1: records {count + 1} to 8 are missing"]
