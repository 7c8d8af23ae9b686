"""Confinement of automated snapshots to the allowed directories, whatever a schedule specifies."""

import os
import re
from pathlib import Path

import pytest

from strongroom_node.backup.snapshots.directory import (
    AllowedDirectories,
    ConfinedPath,
    DirectoryNotAllowed,
    SnapshotDirectory,
)

ANY = re.compile(r"s-.*\.snap")


@pytest.fixture
def storage(tmp_path):
    directory = tmp_path / "data"
    directory.mkdir()
    return directory


@pytest.fixture
def allowed(storage, tmp_path):
    (tmp_path / "backup").mkdir()
    return AllowedDirectories(storage, (str(tmp_path / "backup"), "relative/is/ignored"))


def test_relative_paths_resolve_below_the_storage_directory(allowed, storage):
    for prefix in ("daily", "daily/", "a/b", "./a"):
        assert allowed.resolve(prefix).path.is_relative_to(storage / "snapshots")
    assert allowed.resolve(".").path == storage / "snapshots"
    assert allowed.resolve(str(storage / "snapshots" / "x")).path == storage / "snapshots" / "x"
    assert allowed.resolve(str(storage / "snapshots")).path == storage / "snapshots"


@pytest.mark.guarantee(label="G23")
def test_paths_outside_the_allowed_directories_are_rejected(allowed, storage, tmp_path):
    assert allowed.resolve(f"{tmp_path}/backup/x/").path == tmp_path / "backup" / "x"
    for prefix in (
        "/", "/etc", str(storage), str(storage / "journal"), f"{tmp_path}/backup2", f"{tmp_path}/backup/../data",
        f"{storage}/snapshots/../journal", "../x", "a/../../x", "", "a\x00b", "a\nb", "a/" * 40, "a" * 300,
        f"{storage}/snapshotsx", "//etc",
    ):  # fmt: skip
        with pytest.raises(DirectoryNotAllowed):
            allowed.resolve(prefix)


def test_directories_are_created_with_mode_0700(allowed, storage):
    with SnapshotDirectory(allowed.resolve("a/b")) as directory:
        assert directory.path == storage / "snapshots" / "a" / "b"
        assert directory.free_bytes() > 0
    for path in (storage / "snapshots", storage / "snapshots" / "a", storage / "snapshots" / "a" / "b"):
        assert path.stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("link_path", ["snapshots", "snapshots/a", "snapshots/a/b"])
def test_symlink_at_any_level_is_not_followed(allowed, storage, tmp_path, link_path):
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    (storage / link_path).parent.mkdir(parents=True, exist_ok=True)
    (storage / link_path).symlink_to(elsewhere)
    with pytest.raises(DirectoryNotAllowed, match="links are not followed"):
        SnapshotDirectory(allowed.resolve("a/b"))
    assert not list(elsewhere.iterdir())


def test_allowed_directory_that_is_a_symlink_is_rejected(allowed, tmp_path):
    (tmp_path / "backup").rmdir()
    (tmp_path / "backup").symlink_to("/tmp")
    with pytest.raises(DirectoryNotAllowed):
        SnapshotDirectory(allowed.resolve(f"{tmp_path}/backup/x"))
    with pytest.raises(DirectoryNotAllowed):
        SnapshotDirectory(ConfinedPath(tmp_path / "nothing", ()))


def test_file_in_place_of_the_directory_is_rejected(allowed, storage):
    (storage / "snapshots").write_text("x")
    with pytest.raises(DirectoryNotAllowed):
        SnapshotDirectory(allowed.resolve("a"))
    assert (storage / "snapshots").read_text() == "x"


def test_snapshot_gets_its_final_name_only_when_complete(allowed, storage):
    with SnapshotDirectory(allowed.resolve("a")) as directory:
        directory.create("s-1.snap.incomplete")
        directory.write(b"x" * 100_000)
        assert directory.list_snapshots(ANY) == []
        directory.finish("s-1.snap.incomplete", "s-1.snap")
        assert [(stored.name, stored.size) for stored in directory.list_snapshots(ANY)] == [("s-1.snap", 100_000)]
    assert (storage / "snapshots/a/s-1.snap").stat().st_mode & 0o777 == 0o600


def test_existing_file_or_symlink_is_never_written_to(allowed, storage, tmp_path):
    precious = tmp_path / "precious"
    precious.write_text("x")
    with SnapshotDirectory(allowed.resolve("a")) as directory:
        (directory.path / "link").symlink_to(precious)
        (directory.path / "file").write_text("x")
        (directory.path / "dangling").symlink_to(tmp_path / "made")
        for name in ("link", "file", "dangling"):
            with pytest.raises(OSError, match="exists"):
                directory.create(name)
    assert precious.read_text() == "x"
    assert not (tmp_path / "made").exists()


def test_only_regular_singly_linked_snapshot_files_are_listed(allowed, tmp_path):
    with SnapshotDirectory(allowed.resolve("a")) as directory:
        (directory.path / "s-1.snap").write_bytes(b"1")
        (directory.path / "s-2.snap").mkdir()
        (directory.path / "s-3.snap").symlink_to("s-1.snap")
        os.mkfifo(directory.path / "s-4.snap")
        (directory.path / "x-5.snap").write_bytes(b"1")
        outside = tmp_path / "outside"
        outside.write_text("x")
        (directory.path / "s-6.snap").hardlink_to(outside)
        assert [stored.name for stored in directory.list_snapshots(ANY)] == ["s-1.snap"]
        directory.delete("s-1.snap")
        directory.delete("s-1.snap")
        assert directory.list_snapshots(ANY) == []


def test_file_descriptors_are_closed(allowed):
    before = len(os.listdir("/proc/self/fd"))
    directory = SnapshotDirectory(allowed.resolve("a"))
    directory.create("draft")
    del directory
    with SnapshotDirectory(allowed.resolve("a")) as directory:
        directory.close()
    assert len(os.listdir("/proc/self/fd")) == before
    assert Path(allowed.resolve("a").path / "draft").exists()
