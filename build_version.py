"""The version of a build, which hatchling computes when it builds the server or the client.

Only the branch `main` is published, so the version cannot come from a tag. A build has the version `RELEASE` if its
source is that of the release, even without a repository. Any other build is `RELEASE.postTIME+gCOMMIT`, where TIME is
the commit's time in UTC: a later commit has a higher version, even in a shallow clone. If the source differs from the
commit, or there is no repository, the part after `+` is a hash of the source instead.
"""

import hashlib
import subprocess
from datetime import UTC, datetime
from pathlib import Path

# `make release VERSION=...` writes these two lines.
RELEASE = "0.10.0"
RELEASE_SOURCE_SHA256 = "c601de767840371d819f055a3bf85272ff62c229017e352d975a1126677d4b62"

SOURCE_DIRECTORIES = ("client", "cluster", "node", "storage")


def compute_version(project: Path) -> str:
    """Return the version of the source tree at `project`."""
    source_hash = hash_source(project)
    if source_hash == RELEASE_SOURCE_SHA256:
        return RELEASE
    head = _run_git(project, "log", "-1", "--abbrev=8", "--format=%ct %h")
    if not head:
        return f"{RELEASE}.post0+src{source_hash[:8]}"
    seconds, commit = head.split()[-2:]
    is_modified = _run_git(project, "status", "--porcelain", "--", "pyproject.toml", *SOURCE_DIRECTORIES)
    local = f"src{source_hash[:8]}" if is_modified else f"g{commit}"
    return f"{RELEASE}.post{datetime.fromtimestamp(int(seconds), UTC):%Y%m%d%H%M%S}+{local}"


def _run_git(project: Path, *arguments: str) -> str:
    """Return git's output, or "" if git is missing or `project` is not the root of a repository."""
    if not (project / ".git").exists():
        return ""
    try:
        return subprocess.check_output(["git", *arguments], cwd=project, text=True)  # noqa: S603, S607 -- fixed arguments
    except OSError, subprocess.CalledProcessError:
        return ""


def hash_source(project: Path) -> str:
    """Return the SHA-256 hash of the names and contents of the packages' files, and of their requirements."""
    digest = hashlib.sha256()
    for pattern in ("pyproject.toml", *(f"{directory}/strongroom_*/**/*" for directory in SOURCE_DIRECTORIES)):
        for path in sorted(project.glob(pattern)):
            if path.is_file() and path.suffix != ".pyc":
                digest.update(path.relative_to(project).as_posix().encode() + b"\0" + path.read_bytes() + b"\0")
    return digest.hexdigest()


VERSION = compute_version(Path(__file__).resolve().parent)
