"""A file is replaced atomically, with its owner and mode."""

import errno
import os
import stat
from pathlib import Path

import pytest

from strongroom_node.agent.atomic_file import FileOptions, StaleTemporaryFiles, replace_file

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file to another user")


def get_mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_new_file_is_created_with_its_parent_directories_and_the_default_mode(tmp_path):
    path = tmp_path / "a" / "b" / "file"
    assert replace_file(path, b"one", FileOptions())
    assert (path.read_bytes(), get_mode(path)) == (b"one", 0o600)


def test_parent_directories_are_not_created_if_create_directories_is_false(tmp_path):
    with pytest.raises(FileNotFoundError):
        replace_file(tmp_path / "a" / "file", b"one", FileOptions(create_directories=False))
    assert not list(tmp_path.iterdir())


def test_an_existing_file_keeps_its_mode_unless_one_is_set(tmp_path):
    path = tmp_path / "file"
    replace_file(path, b"one", FileOptions(mode=0o600))
    replace_file(path, b"two", FileOptions())
    assert get_mode(path) == 0o600
    assert replace_file(path, b"two", FileOptions(mode=0o440))
    assert get_mode(path) == 0o440


def test_an_unchanged_file_is_not_rewritten(tmp_path):
    path = tmp_path / "file"
    options = FileOptions(mode=0o640, user=str(os.geteuid()), backup=True)
    replace_file(path, b"one", options)
    inode = path.stat().st_ino
    assert not replace_file(path, b"one", options)
    assert path.stat().st_ino == inode
    assert os.listdir(tmp_path) == ["file"]


def test_the_backup_holds_the_previous_version_with_its_mode(tmp_path):
    path = tmp_path / "file"
    for contents in (b"one", b"two", b"three"):
        replace_file(path, contents, FileOptions(mode=0o600, backup=True))
    assert ((tmp_path / "file.bak").read_bytes(), get_mode(tmp_path / "file.bak")) == (b"two", 0o600)


@needs_root
def test_owner_and_mode_are_set_before_the_rename_and_kept_afterwards(tmp_path, monkeypatch):
    path, seen, rename = tmp_path / "file", [], os.replace

    def observe(source, target):
        status = Path(source).stat()
        seen.append((status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)))
        rename(source, target)

    monkeypatch.setattr(os, "replace", observe)
    replace_file(path, b"one", FileOptions(mode=0o440, user="1234", group="4321"))
    replace_file(path, b"two", FileOptions(preserve_owner=True))
    assert seen == [(1234, 4321, 0o440)] * 2


@pytest.mark.parametrize(
    ("call", "code"),
    [("fsync", errno.ENOSPC), ("fchown", errno.EPERM), ("open", errno.EACCES), ("replace", errno.EBUSY)],
)
def test_failed_write_keeps_the_old_file_and_leaves_no_temporary_file(tmp_path, monkeypatch, call, code):
    path = tmp_path / "file"
    replace_file(path, b"old", FileOptions(mode=0o600))

    def fail(*_):
        raise OSError(code, os.strerror(code))

    with monkeypatch.context() as patch:
        patch.setattr(os, call, fail)
        with pytest.raises(OSError, match=os.strerror(code)):
            replace_file(path, b"new", FileOptions(user=str(os.geteuid())))
    assert (path.read_bytes(), get_mode(path), os.listdir(tmp_path)) == (b"old", 0o600, ["file"])


@pytest.mark.parametrize("options", [FileOptions(user="no-such-user"), FileOptions(group="9" * 30)])
def test_an_unknown_owner_is_an_error(tmp_path, options):
    with pytest.raises(OSError, match="unknown"):
        replace_file(tmp_path / "file", b"one", options)


def test_only_a_regular_file_is_replaced(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(OSError, match="not a regular file"):
        replace_file(tmp_path / "pipe", b"one", FileOptions())


def test_file_name_of_maximum_length_can_be_written(tmp_path):
    assert replace_file(tmp_path / ("é" * 127), b"one", FileOptions())


def test_only_the_temporary_files_of_the_destination_are_removed(tmp_path):
    kept = [".file.swp", ".other.0123456789abcdef.tmp", "file"]
    for name in (*kept, ".file.0123456789abcdef.tmp", ".file.bak.0123456789abcdef.tmp"):
        (tmp_path / name).touch()
    StaleTemporaryFiles().remove(tmp_path / "file")
    assert sorted(os.listdir(tmp_path)) == kept


def test_directory_is_listed_once_for_all_its_destinations(tmp_path, monkeypatch):
    listed_directories = []
    iterdir = Path.iterdir
    monkeypatch.setattr(Path, "iterdir", lambda path: listed_directories.append(path) or iterdir(path))
    for name in "abc":
        (tmp_path / f".{name}.0123456789abcdef.tmp").touch()
    stale_files = StaleTemporaryFiles()
    for name in "abc":
        stale_files.remove(tmp_path / name)
    assert (os.listdir(tmp_path), listed_directories) == ([], [tmp_path])


@needs_root
def test_replacement_does_not_inherit_the_owner_of_a_file_that_another_user_created(tmp_path):
    path = tmp_path / "token"
    path.touch()
    os.chown(path, 1234, 4321)
    replace_file(path, b"secret", FileOptions(mode=0o640))
    assert (path.stat().st_uid, path.stat().st_gid) == (0, os.getegid())


@needs_root
def test_the_backup_has_its_owner_before_the_rename_and_is_never_setuid(tmp_path, monkeypatch):
    path, seen, rename = tmp_path / "file", [], os.replace
    replace_file(path, b"program", FileOptions(mode=0o4755, user="1234"))

    def observe(source, target):
        seen.append((Path(source).stat().st_uid, get_mode(Path(source))))
        rename(source, target)

    monkeypatch.setattr(os, "replace", observe)
    replace_file(path, b"new", FileOptions(backup=True, preserve_owner=True))
    assert seen == [(1234, 0o755)] * 2


def test_a_symbolic_link_is_replaced_and_its_target_is_not_copied(tmp_path):
    path, target = tmp_path / "file", tmp_path / "private"
    target.write_bytes(b"private")
    path.symlink_to(target)
    replace_file(path, b"new", FileOptions(backup=True))
    assert (path.read_bytes(), target.read_bytes()) == (b"new", b"private")
    assert sorted(os.listdir(tmp_path)) == ["file", "private"]
