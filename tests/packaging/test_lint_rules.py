"""The linters reject every way to test or list a path that reports an error as an absence."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration
PROJECT = Path(__file__).resolve().parents[2]


def list_reported_lines(marker, *arguments, source=None):
    command = [sys.executable, "-m", *arguments]
    output = subprocess.run(command, cwd=PROJECT, input=source, capture_output=True, text=True, check=False).stdout
    return [int(number) for number in re.findall(rf":(\d+):.*{marker}", output)]


def test_ruff_rejects_the_functions():
    names = ("path.exists", "path.lexists", "path.isfile", "path.isdir", "path.islink", "walk")
    source = "\n".join(["import os", "import glob", *(f"os.{name}" for name in names)])
    arguments = ("ruff", "check", "--output-format=concise", "--stdin-filename=node/strongroom_node/example.py")
    assert list_reported_lines("common.paths", *arguments, source=source) == list(range(2, 9))


def test_mypy_rejects_the_methods_of_path(tmp_path):
    rejected = ["path.exists()", "(path / 'a').is_file()", "path.parent.is_dir()", "path.is_symlink()"]
    rejected += ["path.glob('*')", "path.rglob('*')", "filter(Path.is_file, [path])", "either.exists()"]
    header = ["from pathlib import Path", "class Store:", "    def exists(self) -> bool: return True"]
    header += ["path: Path", "either: Path | Store", "Store().exists()", "path.stat()"]
    (tmp_path / "example.py").write_text("\n".join(header + rejected))
    lines = list_reported_lines("common.paths", "mypy", f"--cache-dir={tmp_path}/cache", f"{tmp_path}/example.py")
    assert lines == [len(header) + number + 1 for number in range(len(rejected))]
