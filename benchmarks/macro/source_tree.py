"""Run the server of another source tree, such as that of an earlier commit, with the installed dependencies."""

import compileall
import subprocess
from pathlib import Path

from benchmarks.results import PROJECT

PACKAGE_DIRECTORIES = ("client", "cluster", "node", "storage")


def export_commit(commit: str, folder: Path) -> Path:
    """Write the files of a commit to a new folder and return it."""
    archive = subprocess.run(["git", "-C", PROJECT, "archive", commit], stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        raise SystemExit(f"cannot export the commit {commit}")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder


def prepare_source(source: Path) -> tuple[str, ...]:
    """Compile a source tree, and return the command prefix with which a server imports it."""
    directories = [source / name for name in PACKAGE_DIRECTORIES if (source / name).exists()]
    for directory in directories:
        compileall.compile_dir(directory, quiet=1)  # compiling under valgrind would take a minute
    return "env", f"PYTHONPATH={':'.join(map(str, directories))}"
