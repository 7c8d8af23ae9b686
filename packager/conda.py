"""Lock and install Python and its C libraries from conda-forge. `python -m packager.conda` updates the lock file."""

import json
import shutil
from pathlib import Path
from typing import Any, NamedTuple

from packager.commands import ARCHITECTURES, CACHE, GLIBC_MINOR_MIN, PROJECT, require_programs, run

PYTHON_VERSION = "3.15"
LOCK = PROJECT / "requirements/conda.lock"

COMPILED_PREFIX = "/usr"
"""The prefix of the libraries' default paths. Only root can write there, and it has the host's time zones."""

_OMITTED_PACKAGES = {
    *("ca-certificates", "libgcc", "libstdcxx", "tzdata"),  # the host provides them
    *(
        "_openmp_mutex",
        "ld_impl_linux-64",
        "ld_impl_linux-aarch64",
        "libgomp",
        "libpython",
        "python_abi",
    ),  # for compilers
    *("icu", "libedit", "libsqlite", "ncurses", "readline", "tk"),  # for modules that the tree omits
}


class LockedPackage(NamedTuple):
    """One line of the lock file. It has no address, so any mirror can supply the package."""

    platform: str
    name: str
    version: str
    build: str
    sha256: str


def read_lock(platform: str) -> list[LockedPackage]:
    """Return the locked packages of a conda platform."""
    packages = (LockedPackage(*line.split()) for line in LOCK.read_text().splitlines())
    return [package for package in packages if package.platform == platform]


def update_lock() -> None:
    """Lock the latest patch release of Python, and its libraries."""
    require_programs("micromamba")
    packages = [
        LockedPackage(architecture.conda, record["name"], record["version"], record["build"], record["sha256"])
        for architecture in ARCHITECTURES
        for record in _resolve(architecture.conda, f"python={PYTHON_VERSION}", "pip")
        if record["name"] not in _OMITTED_PACKAGES
    ]
    LOCK.write_text("".join(" ".join(package) + "\n" for package in sorted(packages)))


def select_locked_records(packages: list[LockedPackage], records: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the channel's record of each locked package. Exit if a hash differs."""
    records_by_hash = {record["sha256"]: record for record in records}
    if changed := [package.name for package in packages if package.sha256 not in records_by_hash]:
        raise SystemExit(f"conda-forge's hash differs from that in {LOCK.name}: {', '.join(changed)}")
    return [records_by_hash[package.sha256] for package in packages]


def install_packages(tree: Path, platform: str) -> list[dict[str, Any]]:
    """Install the locked packages and their licenses in a new directory, and return their records."""
    packages = read_lock(platform)
    specs = [f"{package.name}=={package.version}={package.build}" for package in packages]
    records = select_locked_records(packages, _resolve(platform, *specs))
    downloads = tree.with_name("downloads.txt")  # micromamba verifies each download against the hash after its URL
    downloads.write_text("@EXPLICIT\n" + "".join(f"{record['url']}#{record['sha256']}\n" for record in records))
    _create_environment(tree, "--always-copy", "--no-pyc", "--relocate-prefix", COMPILED_PREFIX, "--file", downloads)
    downloads.unlink()
    for path in (tree / "conda-meta").glob("*.json"):
        record = json.loads(path.read_text())
        shutil.copytree(Path(record["extracted_package_dir"], "info/licenses"), tree / "licenses" / record["name"])
    return records


def _resolve(platform: str, *specs: str) -> list[dict[str, Any]]:
    options = ("--dry-run", "--json", "--platform", platform, "--override-channels", "--channel", "conda-forge")
    return json.loads(_create_environment(CACHE / "dry-run", *options, *specs))["actions"]["LINK"]


def _create_environment(prefix: Path, *options: str | Path) -> str:
    command = ("micromamba", "create", "--yes", "--root-prefix", CACHE / "mamba", "--prefix", prefix)
    return run(*command, *options, CONDA_OVERRIDE_GLIBC=f"2.{GLIBC_MINOR_MIN}")


if __name__ == "__main__":
    update_lock()
