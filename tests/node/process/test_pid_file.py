import os

import pytest

from strongroom_node.process.pid_file import PidFile


def test_pid_file_is_written_and_removed(tmp_path):
    path = tmp_path / "pid"
    file = PidFile(str(path))
    file.write()
    assert path.read_text() == f"{os.getpid()}\n"
    file.remove()
    assert not path.exists()
    file.remove()


def test_pid_file_of_another_process_is_not_removed(tmp_path):
    path = tmp_path / "pid"
    file = PidFile(str(path))
    file.write()
    path.write_text("1\n")
    file.remove()
    assert path.exists()


def test_empty_path_writes_no_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    PidFile("").write()
    assert not list(tmp_path.iterdir())
    PidFile("").remove()


def test_symlink_in_place_of_the_pid_file_is_not_followed(tmp_path):
    victim, path = tmp_path / "shadow", tmp_path / "pid"
    victim.write_text("root:x")
    victim.chmod(0o600)
    path.symlink_to(victim)
    with pytest.raises(OSError, match="symbolic links"):
        PidFile(str(path)).write()
    assert victim.read_text() == "root:x"
    assert victim.stat().st_mode & 0o777 == 0o600


def test_fifo_in_place_of_the_pid_file_fails_without_blocking(tmp_path):
    path = tmp_path / "pid"
    os.mkfifo(path)
    with pytest.raises(OSError, match="pid"):
        PidFile(str(path)).write()


def test_stale_pid_file_is_overwritten(tmp_path):
    path = tmp_path / "pid"
    path.write_text("123456789012\n")
    PidFile(str(path)).write()
    assert path.read_text() == f"{os.getpid()}\n"
    assert path.stat().st_mode & 0o777 == 0o644
