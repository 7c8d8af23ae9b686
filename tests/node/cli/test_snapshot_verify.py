"""`operator raft snapshot verify` with a server. `tests/node/recovery/verification` tests it without one."""

import json

import msgspec
import pytest

from strongroom_node.backup.snapshots.verdict import Verdict

VERIFY = ("operator", "raft", "snapshot", "verify")


@pytest.mark.parametrize(("result", "code"), [("good", 0), ("bad", 1), ("not_verified", 2)])
def test_file_is_uploaded_and_the_verdict_sets_the_exit_code(strongroom, vault, tmp_path, result, code):
    verdict = msgspec.structs.asdict(Verdict(result=result, records=3))
    vault.add_response("PUT", "sys/storage/raft/snapshot-verify", {"data": verdict})
    file = tmp_path / "backup.snap"
    file.write_bytes(b"archive")
    outcome = strongroom(*VERIFY, "-format=json", str(file))
    assert (outcome.code, json.loads(outcome.out), vault.requests[-1].body) == (code, verdict, b"archive")


def test_error_explains_a_missing_file_a_missing_flag_or_a_server_without_verification(strongroom, tmp_path):
    file = tmp_path / "backup.snap"
    assert "file name is required" in strongroom(*VERIFY).err
    assert "needs -config or -unseal-keys" in strongroom(*VERIFY, "-boot", str(file)).err
    assert "no such file" in strongroom(*VERIFY, str(file)).err
    file.write_bytes(b"archive")
    outcome = strongroom(*VERIFY, str(file))  # a server without the path
    assert outcome.code == 2
    assert "To verify without a server" in outcome.err
