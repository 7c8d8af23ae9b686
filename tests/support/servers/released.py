"""Extract an earlier release from the repository's history, to run it with the current dependencies."""

import shlex
import subprocess
import sys
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[3]
FIRST = "3d9ad31"
RELEASE_COMMITS = {
    "0.1.0": FIRST,
    "0.2.0": "7ce299e",
    "0.3.0": "64e7ff1",
    "0.4.0": "11689e0",
    "0.5.0": "1680784",
    "0.6.0": "a1c4abd",
    "0.7.0": "707d4c0",
    "0.8.0": "14ba79d",
    "0.9.0": "5a070e7",
    "0.10.0": "49a74e1",
}
PREVIOUS = RELEASE_COMMITS["0.10.0"]
"""The only release that a running cluster of this version mixes with."""
LAYERS = ("storage", "cluster", "node", "client")
SITE_CUSTOMIZATION = """\
import ctypes, os
if not hasattr(os, "memfd_create"):
    os.MFD_CLOEXEC = 1
    os.memfd_create = lambda name, flags=1: ctypes.CDLL(None).memfd_create(name.encode(), flags)
if not hasattr(os, "copy_file_range"):
    os.copy_file_range = lambda source, target, count, start, at: os.pwrite(target, os.pread(source, count, start), at)
"""
"""The first two releases need these functions, which conda-forge's Python lacks."""


class ReleaseMissing(Exception):
    """This copy of the repository has no such commit; the message says how to get it."""


def unpack(folder: Path, commit: str = FIRST) -> Path:
    """Extract a release into an empty directory, and return its command. Raises ReleaseMissing."""
    listing = subprocess.run(
        ["git", "ls-tree", "--name-only", commit, *LAYERS], cwd=PROJECT, capture_output=True, text=True, check=False
    )
    if listing.returncode:
        raise ReleaseMissing(
            f"commit {commit} is not in this copy of the repository; `git fetch --unshallow` brings it"
        )
    layers = listing.stdout.split()  # the first releases have no `client`
    archive = subprocess.check_output(["git", "archive", "--format=tar", commit, *layers], cwd=PROJECT)
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    for version in (name for name, each in RELEASE_COMMITS.items() if each == commit):
        metadata = folder / f"node/strongroom-{version}.dist-info"  # otherwise it reports the installed version
        metadata.mkdir(exist_ok=True)
        (metadata / "METADATA").write_text(f"Name: strongroom\nVersion: {version}\n")
    if commit in {RELEASE_COMMITS["0.1.0"], RELEASE_COMMITS["0.2.0"]}:
        (folder / "node/sitecustomize.py").write_text(SITE_CUSTOMIZATION)
    command = folder / "strongroom"
    paths = ":".join(str(folder / layer) for layer in LAYERS)
    command.write_text(
        f'#!/bin/sh\nPYTHONPATH={shlex.quote(paths)} exec {shlex.quote(sys.executable)} -P -m strongroom_node "$@"\n'
    )
    command.chmod(0o755)
    return command
