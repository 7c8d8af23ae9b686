"""Extract an earlier release from the repository's history, to run it with the current dependencies."""

import shlex
import subprocess
import sys
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[3]
FIRST = "3d9ad31"
PREVIOUS = "14ba79d"
"""The latest release with an earlier storage format."""
RELEASE_COMMITS = {
    "0.1.0": FIRST,
    "0.2.0": "7ce299e",
    "0.3.0": "64e7ff1",
    "0.4.0": "11689e0",
    "0.5.0": "1680784",
    "0.6.0": "a1c4abd",
    "0.7.0": "707d4c0",
    "0.8.0": PREVIOUS,
    "0.9.0": "5a070e7",
}
LATEST = [*RELEASE_COMMITS.values()][-1]
STORAGE_FORMATS = {
    FIRST: 1,
    RELEASE_COMMITS["0.5.0"]: 5,
    RELEASE_COMMITS["0.6.0"]: 6,
    RELEASE_COMMITS["0.7.0"]: 7,
    RELEASE_COMMITS["0.8.0"]: 7,
    RELEASE_COMMITS["0.9.0"]: 8,
}
"""The storage formats of the releases that tests upgrade from, by commit."""
LAYERS = ("storage", "cluster", "node", "client")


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
    command = folder / "strongroom"
    paths = ":".join(str(folder / layer) for layer in LAYERS)
    command.write_text(
        f'#!/bin/sh\nPYTHONPATH={shlex.quote(paths)} exec {shlex.quote(sys.executable)} -P -m strongroom_node "$@"\n'
    )
    command.chmod(0o755)
    return command
