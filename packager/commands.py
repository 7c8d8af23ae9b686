"""The directories and external programs of a build."""

import os
import platform
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

PROJECT = Path(__file__).resolve().parents[1]
FILES = PROJECT / "packager/files"
CACHE = PROJECT / ".cache/package"

GLIBC_MINOR_MIN = 28
"""The packages need glibc 2.28, as the wheels of `google-re2` do."""

_INSTALL_HINTS = {
    "dpkg-deb": "install the package dpkg, or build only the tarball with `make package ARGS=--format=tarball`",
    "micromamba": "see https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html",
    "strip": "install the package binutils, such as with `apt-get install binutils`",
}


class Architecture(NamedTuple):
    """The names of one processor architecture."""

    machine: str
    conda: str
    debian: str


ARCHITECTURES = (Architecture("x86_64", "linux-64", "amd64"), Architecture("aarch64", "linux-aarch64", "arm64"))


def detect_architecture() -> Architecture:
    """Return this machine's architecture. A build runs the packaged Python, so it cannot target another."""
    for architecture in ARCHITECTURES:
        if (platform.system(), platform.machine()) == ("Linux", architecture.machine):
            return architecture
    raise SystemExit("the packages are built on Linux, on x86-64 or ARM64; elsewhere, build the container image")


def require_programs(*names: str) -> None:
    """Exit with a list of the missing programs, and how to install each."""
    if missing := [name for name in names if shutil.which(name) is None]:
        raise SystemExit("\n".join(f"the build needs {name}: {_INSTALL_HINTS[name]}" for name in missing))


def run(*command: str | Path, **variables: str) -> str:
    """Run a command in the project, with additional environment variables, and return its output. Exit if it fails."""
    result = subprocess.run(  # noqa: S603 -- our own arguments
        command, cwd=PROJECT, env=os.environ | variables, stdout=subprocess.PIPE, text=True, check=False
    )
    if result.returncode:
        raise SystemExit(f"{result.stdout}failed: {' '.join(map(str, command))}")
    return result.stdout


def write_file(path: Path, text: str) -> None:
    """Write a new file and its directories. A script becomes executable."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("x") as file:  # an existing file could be a hard link into the cache
        file.write(text)
    path.chmod(0o755 if text.startswith("#!") else 0o644)


def remove_matches(directory: Path, *patterns: str) -> None:
    """Delete the files and directories that match glob patterns."""
    for pattern in patterns:
        for path in list(directory.glob(pattern)):
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)


def link_tree(source: Path, target: Path) -> None:
    """Copy a directory with hard links."""
    shutil.copytree(source, target, symlinks=True, copy_function=os.link)
