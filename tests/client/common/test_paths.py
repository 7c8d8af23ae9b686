"""Only a missing entry is an absence. Every other error is raised with its path, and the linters enforce it."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.harness.faults.unreachable import create_loop, restrict

from strongroom_client.common.paths import is_directory, is_file, is_symlink, list_matching, path_exists, walk_files

PROJECT = Path(__file__).resolve().parents[3]
PREDICATES = (path_exists, is_file, is_directory, is_symlink)
LISTINGS = (lambda path: list_matching(path, "*"), lambda path: list(walk_files(path)))


@pytest.fixture
def tree(tmp_path):
    (tmp_path / "directory").mkdir()
    for name in ("file", "directory/b.log", "directory/a.log", "directory/a.new"):
        (tmp_path / name).touch()
    (tmp_path / "link").symlink_to("directory")
    (tmp_path / "dangling").symlink_to("missing")
    os.mkfifo(tmp_path / "pipe")
    return tmp_path


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("file", {path_exists, is_file}),
        ("directory", {path_exists, is_directory}),
        ("link", {path_exists, is_directory, is_symlink}),
        ("dangling", {is_symlink}),
        ("pipe", {path_exists}),
        ("missing", set()),
        ("file/below", set()),
        ("a\0b", set()),
    ],
)
def test_predicates_distinguish_the_kinds_of_path(tree, name, expected):
    assert {predicate for predicate in PREDICATES if predicate(tree / name)} == expected


def test_dangling_link_exists_if_links_are_not_followed(tree):
    assert path_exists(tree / "dangling", follow_symlinks=False)


def test_listings_are_sorted_and_empty_for_an_absent_directory(tree):
    assert list_matching(tree / "directory", "*.log") == [tree / "directory/a.log", tree / "directory/b.log"]
    assert [os.path.basename(path) for path in walk_files(tree)] == [
        "dangling",
        "file",
        "pipe",
        "a.log",
        "a.new",
        "b.log",
    ]
    assert [listing(tree / name) for listing in LISTINGS for name in ("missing", "file")] == [[]] * 4


@pytest.mark.parametrize("function", [*PREDICATES, *LISTINGS])
def test_error_is_raised_with_its_path(tree, function):
    path = tree / "directory/a.log"
    with restrict(path.parent), pytest.raises(PermissionError) as raised:
        function(path)
    assert raised.value.filename == str(path)
    with pytest.raises(OSError, match="Too many levels"):
        function(create_loop(tree / "loop") / "below")


def test_walk_does_not_skip_an_unreadable_subdirectory(tree):
    with restrict(tree / "directory"), pytest.raises(PermissionError):
        list(walk_files(tree))


@pytest.mark.parametrize("predicate", [path_exists, is_file, is_directory])
@pytest.mark.parametrize("on_error", [False, True])
def test_on_error_replaces_an_error_but_not_an_absence(tree, predicate, on_error):
    assert predicate(create_loop(tree / "loop"), on_error=on_error) is on_error
    assert predicate(tree / "missing", on_error=on_error) is False


def list_reported_lines(marker, *arguments, source=None):
    command = [sys.executable, "-m", *arguments]
    output = subprocess.run(command, cwd=PROJECT, input=source, capture_output=True, text=True, check=False).stdout
    return [int(number) for number in re.findall(rf":(\d+):.*{marker}", output)]


@pytest.mark.integration
def test_ruff_rejects_the_functions():
    names = ("path.exists", "path.lexists", "path.isfile", "path.isdir", "path.islink", "walk")
    source = "\n".join(["import os", "import glob", *(f"os.{name}" for name in names)])
    arguments = ("ruff", "check", "--output-format=concise", "--stdin-filename=node/strongroom_node/example.py")
    assert list_reported_lines("common.paths", *arguments, source=source) == list(range(2, 9))


@pytest.mark.integration
def test_mypy_rejects_the_methods_of_path(tmp_path):
    rejected = ["path.exists()", "(path / 'a').is_file()", "path.parent.is_dir()", "path.is_symlink()"]
    rejected += ["path.glob('*')", "path.rglob('*')", "filter(Path.is_file, [path])", "either.exists()"]
    header = ["from pathlib import Path", "class Store:", "    def exists(self) -> bool: return True"]
    header += ["path: Path", "either: Path | Store", "Store().exists()", "path.stat()"]
    (tmp_path / "example.py").write_text("\n".join(header + rejected))
    lines = list_reported_lines("common.paths", "mypy", f"--cache-dir={tmp_path}/cache", f"{tmp_path}/example.py")
    assert lines == [len(header) + number + 1 for number in range(len(rejected))]
