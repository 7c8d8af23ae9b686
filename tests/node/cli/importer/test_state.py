"""The state file of an import."""

import pytest

from strongroom_node.cli.importer.decision import Baseline
from strongroom_node.cli.importer.servers import ImportFailed
from strongroom_node.cli.importer.state import ImportState

BASELINE = Baseline("a", "b", ("c",))


def open_state(path, source="source", key=b"key"):
    state = ImportState(str(path), source, key)
    state.open_for_writing()
    return state


def test_state_file_truncated_in_its_last_line_resumes_from_the_previous_line(tmp_path):
    state = open_state(tmp_path / "state")
    state.put("kv", "line\nbreak", BASELINE)
    state.put("kv", "torn", BASELINE)
    (tmp_path / "killed").write_bytes((tmp_path / "state").read_bytes()[:-5])
    state.close()

    resumed = open_state(tmp_path / "killed")
    resumed.put("kv", "next", BASELINE)
    reader = ImportState(str(tmp_path / "killed"), "source", b"key")
    reader.load()
    resumed.close()

    assert reader.list_names("kv") == ["line\nbreak", "next"]
    assert reader.get("kv", "next") == BASELINE
    assert (tmp_path / "killed").stat().st_mode & 0o777 == 0o600


def test_state_file_in_use_by_a_running_import_is_rejected(tmp_path):
    state = open_state(tmp_path / "state")
    with pytest.raises(ImportFailed, match="another import is using"):
        open_state(tmp_path / "state")
    state.close()


@pytest.mark.parametrize(
    ("change", "message"), [({"source": "x"}, "another source"), ({"key": b"x"}, "another target")]
)
def test_state_file_of_another_import_is_rejected(tmp_path, change, message):
    open_state(tmp_path / "state").close()
    with pytest.raises(ImportFailed, match=message):
        open_state(tmp_path / "state", **change)


@pytest.mark.parametrize(
    "content",
    [b"notes", b"notes\n", b"{}\n", b"\xff\n", b"[1]\n", pytest.param(b'{"a":' + b"[" * 100_000 + b"\n", id="nested")],
)
def test_file_that_is_not_a_state_file_is_rejected_and_left_unchanged(tmp_path, content):
    (tmp_path / "state").write_bytes(content)
    with pytest.raises(ImportFailed, match="not a state file"):
        open_state(tmp_path / "state")
    assert (tmp_path / "state").read_bytes() == content


def test_fingerprints_depend_on_the_key_and_not_on_the_order_of_fields():
    first, second = ImportState("", "", b"1"), ImportState("", "", b"2")
    assert first.fingerprint({"a": 1, "b": 2}) == first.fingerprint({"b": 2, "a": 1})
    assert first.fingerprint({"a": 1}) != second.fingerprint({"a": 1})
