from pathlib import Path

import pytest
from support.harness.clocks import FakeClock

from strongroom_node.telemetry.log_file import LogFile, resolve_log_path


@pytest.fixture
def clock():
    return FakeClock()


def list_rotated_files(directory):
    return sorted(path.name for path in directory.iterdir() if path.name != "vault.log")


@pytest.mark.parametrize(
    ("configured", "path"),
    [("/l/vault.log", "/l/vault.log"), ("/l/", "/l/vault.log"), ("/l/node", "/l/node.log"), ("/l/a.txt", "/l/a.txt")],
)
def test_log_path_gets_a_default_name_and_extension(configured, path):
    assert resolve_log_path(configured) == Path(path)


def test_log_file_has_mode_0600(tmp_path, clock):
    LogFile(tmp_path / "vault.log", 0, 0, 0, clock).close()
    assert (tmp_path / "vault.log").stat().st_mode & 0o777 == 0o600


def test_file_is_rotated_by_size_with_a_timestamped_name(tmp_path, clock):
    log = LogFile(tmp_path / "vault.log", 20, 0, 0, clock)
    log.write("twelve bytes\n")
    log.write("the next line\n")
    assert list_rotated_files(tmp_path) == ["vault-1700000000000000000.log"]
    assert (tmp_path / "vault.log").read_text() == "the next line\n"
    log.close()


def test_file_is_rotated_by_age(tmp_path, clock):
    log = LogFile(tmp_path / "vault.log", 0, 60, 0, clock)
    log.write("one\n")
    clock.now += 59
    log.write("two\n")
    assert list_rotated_files(tmp_path) == []
    clock.now += 1
    log.write("three\n")
    assert len(list_rotated_files(tmp_path)) == 1
    assert (tmp_path / "vault.log").read_text() == "three\n"
    log.close()


@pytest.mark.parametrize(("files_max", "expected_count"), [(0, 5), (2, 2), (-1, 0)])
def test_rotation_retains_the_configured_number_of_files_and_ignores_unrelated_ones(
    tmp_path, clock, files_max, expected_count
):
    (tmp_path / "vault-notes.log").write_text("mine")
    log = LogFile(tmp_path / "vault.log", 5, 0, files_max, clock)
    for number in range(6):
        clock.now += 1
        log.write(f"line {number}\n")
    names = list_rotated_files(tmp_path)
    assert "vault-notes.log" in names
    assert len(names) - 1 == expected_count
    if 0 < expected_count < 5:
        assert (tmp_path / names[-2]).read_text() == "line 4\n"
    log.close()


def test_reopen_creates_a_new_file_after_a_move(tmp_path, clock):
    log = LogFile(tmp_path / "vault.log", 0, 0, 0, clock)
    log.write("before\n")
    (tmp_path / "vault.log").rename(tmp_path / "moved")
    log.reopen()
    log.write("after\n")
    assert (tmp_path / "vault.log").read_text() == "after\n"
    log.close()


def test_lines_are_counted_as_lost_while_the_directory_is_missing(tmp_path, clock):
    directory = tmp_path / "logs"
    directory.mkdir()
    log = LogFile(directory / "vault.log", 0, 0, 0, clock)
    log.close()
    (directory / "vault.log").unlink()
    directory.rmdir()
    log.write("lost\n")
    assert log.lines_lost == 1
    directory.mkdir()
    log.write("back\n")
    assert (directory / "vault.log").read_text() == "back\n"
    log.close()


def test_rotation_recreates_a_file_that_was_moved(tmp_path, clock):
    log = LogFile(tmp_path / "vault.log", 0, 60, 0, clock)
    log.write("before\n")
    (tmp_path / "vault.log").rename(tmp_path / "moved")
    clock.now += 61
    log.write("after\n")
    assert (log.lines_lost, (tmp_path / "vault.log").read_text()) == (0, "after\n")
    log.close()
