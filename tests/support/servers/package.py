"""The files of `make package` for tests, cached until their source changes.

`STRONGROOM_PACKAGES=dist` tests the files in that directory instead.
"""

import fcntl
import functools
import hashlib
import os
import subprocess
import sys
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[3]
CACHE = PROJECT / ".cache/package/tests"
PATTERNS = {"deb": "strongroom_*.deb", "tarball": "strongroom-*-linux-*.tar.gz", "sbom": "strongroom-*.cdx.json"}
SOURCES = ("client", "cluster", "deploy", "docs", "node", "packager", "requirements", "storage")


def hash_sources() -> str:
    digest = hashlib.sha256((PROJECT / "pyproject.toml").read_bytes())
    for path in sorted(path for name in SOURCES for path in (PROJECT / name).rglob("*")):
        if path.is_file() and path.suffix != ".pyc":
            digest.update(bytes(path) + path.read_bytes())
    return digest.hexdigest()


@functools.cache
def build_packages() -> Path:
    """Return the directory with the packages, the SBOM and the checksums."""
    if directory := os.environ.get("STRONGROOM_PACKAGES"):
        return PROJECT / directory
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "stamp").open("a+") as stamp:
        fcntl.flock(stamp, fcntl.LOCK_EX)  # stages run in parallel
        stamp.seek(0)
        digest = hash_sources()
        if stamp.read() != digest:
            stamp.truncate(0)
            subprocess.run([sys.executable, "-m", "packager", "--output", CACHE / "dist"], cwd=PROJECT, check=True)
            stamp.write(digest)
    return CACHE / "dist"


def build_package(kind: str) -> Path:
    """Return the file of one kind in `PATTERNS`."""
    [path] = build_packages().glob(PATTERNS[kind])
    return path
