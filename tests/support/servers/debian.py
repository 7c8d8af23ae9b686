"""Programs of Debian packages, unpacked below `.cache`: nothing is installed, and no root is needed."""

import fcntl
import functools
import os
import pwd
import shutil
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

PROJECT = Path(__file__).resolve().parents[3]
# Database servers refuse to run as root, and other users may be unable to read root's directories.
IS_HIDDEN = os.geteuid() == 0 and not all(folder.stat().st_mode & 1 for folder in (PROJECT, *PROJECT.parents))
CACHE = Path("/var/cache/strongroom-tests") if IS_HIDDEN else PROJECT / ".cache" / "debian"
SECONDS_MAX = 180  # in total; apt needs about ten seconds of CPU time
PROGRAMS = {
    "slapd": ("slapd", "usr/sbin/slapd"),
    "freeradius": ("freeradius", "usr/sbin/freeradius"),
    "postgres": ("postgresql", "usr/lib/postgresql/*/bin/postgres"),
    "softhsm2": ("softhsm2", "usr/bin/softhsm2-util"),
    "pgbouncer": ("pgbouncer", "usr/sbin/pgbouncer"),
    "mariadb": ("mariadb-server", "usr/sbin/mariadbd"),
    "gh": ("gh", "usr/bin/gh"),
    "haproxy": ("haproxy", "usr/sbin/haproxy"),
    "pebble": ("pebble", "usr/bin/pebble"),
    "knot": ("knot", "usr/sbin/knotd"),
    "logrotate": ("logrotate", "usr/sbin/logrotate"),
    "needrestart": ("needrestart", "usr/sbin/needrestart"),
    "nginx": ("libnginx-mod-stream", "usr/sbin/nginx"),
    "promtool": ("prometheus", "usr/bin/promtool"),
    "patroni": ("patroni", "usr/bin/patroni"),
    "docker-compose": ("docker-compose", "usr/bin/docker-compose"),
    "sshd": ("openssh-server", "usr/sbin/sshd"),
    "samba": ("samba samba-ad-provision samba-dsdb-modules samba-vfs-modules winbind", "usr/sbin/samba"),
}
"""By the name of the fixture: the packages that bring the program, separated by spaces, and its path."""


class Package:
    """An unpacked package, with the libraries that the system lacks; or the system itself, if it has the program."""

    def __init__(self, root: Path, program: Path) -> None:
        self.root = root
        self.program = program

    @classmethod
    def find(cls, root: Path, name: str) -> Package | None:
        """Return the package below `root` if it has the program, in the latest of several versions."""
        programs = sorted(root.glob(PROGRAMS[name][1]))
        return cls(root, programs[-1]) if programs else None

    def path(self, name: str) -> Path:
        """Return a file of the package by its installed path."""
        return self.root / name.removeprefix("/")

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which the package's programs find their libraries."""
        if self.root == Path("/"):
            return dict(os.environ)
        folders = sorted({str(library.parent) for library in self.root.glob("**/lib*.so*")})
        return {**os.environ, "LD_LIBRARY_PATH": ":".join(folders)}


def package(name: str) -> Package:
    """Return one of `PROGRAMS`. Skip the test, with the reason, if it is unavailable."""
    result = fetch(name)
    if isinstance(result, str):
        pytest.skip(f"NOT TESTED against {name}: neither installed nor to be had from apt ({result})")
    return result


@functools.cache
def fetch(name: str) -> Package | str:
    """Return the package, or the reason why it is unavailable."""
    if installed := Package.find(Path("/"), name):
        return installed
    root = CACHE / name
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # two test processes may unpack it concurrently
        if not root.exists():
            try:
                _unpack(name, root)
            except (OSError, subprocess.SubprocessError) as error:
                return str(error)
    return Package.find(root, name) or f"{root} lacks {PROGRAMS[name][1]}"


def without_root() -> dict[str, Any]:
    """Return `subprocess` arguments that drop root, because database servers refuse to run as root."""
    if os.geteuid():
        return {}
    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


def _unpack(name: str, root: Path) -> None:
    deadline = time.monotonic() + SECONDS_MAX
    fresh = root.with_suffix(".new")
    shutil.rmtree(fresh, ignore_errors=True)
    fresh.mkdir()
    try:
        _run(deadline, fresh, "apt-get", "download", *_list_missing_packages(deadline, name, []))
    except subprocess.CalledProcessError:  # the package lists are missing or outdated
        own = _build_apt_options()
        _run(deadline, fresh, "apt-get", *own, "update")
        _run(deadline, fresh, "apt-get", *own, "download", *_list_missing_packages(deadline, name, own))
    for archive in fresh.glob("*.deb"):
        _run(deadline, fresh, "dpkg", "-x", archive, fresh)
        archive.unlink()
    fresh.rename(root)


def _build_apt_options() -> list[str]:
    for folder in ("lists/partial", "archives/partial"):
        (CACHE / folder).mkdir(parents=True, exist_ok=True)
    return ["-o", f"Dir::State::Lists={CACHE}/lists", "-o", f"Dir::Cache={CACHE}"]


def _list_missing_packages(deadline: float, name: str, options: list[str]) -> list[str]:
    """Resolve the package and those of its dependencies that are not installed."""
    packages = PROGRAMS[name][0].split()
    plan = _run(deadline, CACHE, "apt-get", *options, "--simulate", "--no-install-recommends", "install", *packages)
    return [line.split()[1] for line in plan.splitlines() if line.startswith("Inst ")]


def _run(deadline: float, folder: Path, *command: str | Path) -> str:
    seconds = max(deadline - time.monotonic(), 0.1)
    return subprocess.run(command, check=True, cwd=folder, timeout=seconds, capture_output=True, text=True).stdout
