"""Where automatic snapshots may be written: what somebody may try who may configure them."""

import os
import re
from pathlib import Path

import pytest

from strongroom_node.ha.snapshots.directory import (
    AllowedDirectories,
    ConfinedPath,
    DirectoryNotAllowed,
    SnapshotDirectory,
)

ANY = re.compile(r"s-.*\.snap")


@pytest.fixture
def storage(tmp_path):
    folder = tmp_path / "data"
    folder.mkdir()
    return folder


@pytest.fixture
def folders(storage, tmp_path):
    (tmp_path / "backup").mkdir()
    return AllowedDirectories(storage, (str(tmp_path / "backup"), "relative/is/ignored"))


def test_relative_paths_lead_below_the_storage_folder(folders, storage):
    for prefix in ("daily", "daily/", "a/b", "./a"):
        assert folders.resolve(prefix).path.is_relative_to(storage / "snapshots")
    assert folders.resolve(".").path == storage / "snapshots"
    assert folders.resolve(str(storage / "snapshots" / "x")).path == storage / "snapshots" / "x"
    assert folders.resolve(str(storage / "snapshots")).path == storage / "snapshots"


def test_absolute_paths_must_be_allowed(folders, storage, tmp_path):
    assert folders.resolve(f"{tmp_path}/backup/x/").path == tmp_path / "backup" / "x"
    for prefix in (
        "/", "/etc", str(storage), str(storage / "journal"), f"{tmp_path}/backup2", f"{tmp_path}/backup/../data",
        f"{storage}/snapshots/../journal", "../x", "a/../../x", "", "a\x00b", "a\nb", "a/" * 40, "a" * 300,
        f"{storage}/snapshotsx", "//etc",
    ):  # fmt: skip
        with pytest.raises(DirectoryNotAllowed):
            folders.resolve(prefix)


def test_folders_are_made_for_the_owner_only(folders, storage):
    with SnapshotDirectory(folders.resolve("a/b")) as folder:
        assert folder.path == storage / "snapshots" / "a" / "b"
        assert folder.free_bytes() > 0
    for path in (storage / "snapshots", storage / "snapshots" / "a", storage / "snapshots" / "a" / "b"):
        assert path.stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("at", ["snapshots", "snapshots/a", "snapshots/a/b"])
def test_no_link_is_followed(folders, storage, tmp_path, at):
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    (storage / at).parent.mkdir(parents=True, exist_ok=True)
    (storage / at).symlink_to(elsewhere)
    with pytest.raises(DirectoryNotAllowed, match="links are not followed"):
        SnapshotDirectory(folders.resolve("a/b"))
    assert not list(elsewhere.iterdir())


def test_a_configured_folder_that_is_a_link_is_refused(folders, tmp_path):
    (tmp_path / "backup").rmdir()
    (tmp_path / "backup").symlink_to("/tmp")
    with pytest.raises(DirectoryNotAllowed):
        SnapshotDirectory(folders.resolve(f"{tmp_path}/backup/x"))
    with pytest.raises(DirectoryNotAllowed):
        SnapshotDirectory(ConfinedPath(tmp_path / "nothing", ()))


def test_a_file_in_the_way_is_no_folder(folders, storage):
    (storage / "snapshots").write_text("x")
    with pytest.raises(DirectoryNotAllowed):
        SnapshotDirectory(folders.resolve("a"))
    assert (storage / "snapshots").read_text() == "x"


def test_a_file_gets_its_name_when_it_is_whole(folders, storage):
    with SnapshotDirectory(folders.resolve("a")) as folder:
        folder.create("s-1.snap.incomplete")
        folder.write(b"x" * 100_000)
        assert folder.list_snapshots(ANY) == []
        folder.finish("s-1.snap.incomplete", "s-1.snap")
        assert [(stored.name, stored.size) for stored in folder.list_snapshots(ANY)] == [("s-1.snap", 100_000)]
    assert (storage / "snapshots/a/s-1.snap").stat().st_mode & 0o777 == 0o600


def test_nothing_that_is_there_is_written_to(folders, storage, tmp_path):
    precious = tmp_path / "precious"
    precious.write_text("x")
    with SnapshotDirectory(folders.resolve("a")) as folder:
        (folder.path / "link").symlink_to(precious)
        (folder.path / "file").write_text("x")
        (folder.path / "dangling").symlink_to(tmp_path / "made")
        for name in ("link", "file", "dangling"):
            with pytest.raises(OSError, match="exists"):
                folder.create(name)
    assert precious.read_text() == "x"
    assert not (tmp_path / "made").exists()


def test_only_own_files_are_counted(folders, tmp_path):
    with SnapshotDirectory(folders.resolve("a")) as folder:
        (folder.path / "s-1.snap").write_bytes(b"1")
        (folder.path / "s-2.snap").mkdir()
        (folder.path / "s-3.snap").symlink_to("s-1.snap")
        os.mkfifo(folder.path / "s-4.snap")
        (folder.path / "x-5.snap").write_bytes(b"1")
        outside = tmp_path / "outside"
        outside.write_text("x")
        (folder.path / "s-6.snap").hardlink_to(outside)
        assert [stored.name for stored in folder.list_snapshots(ANY)] == ["s-1.snap"]
        folder.delete("s-1.snap")
        folder.delete("s-1.snap")
        assert folder.list_snapshots(ANY) == []


def test_descriptors_are_given_back(folders):
    before = len(os.listdir("/proc/self/fd"))
    folder = SnapshotDirectory(folders.resolve("a"))
    folder.create("draft")
    del folder
    with SnapshotDirectory(folders.resolve("a")) as folder:
        folder.close()
    assert len(os.listdir("/proc/self/fd")) == before
    assert Path(folders.resolve("a").path / "draft").exists()
