"""Real programs from conda-forge for the tests marked `interop`, installed into a cache directory on first use."""

import fcntl
import functools
import os
import shutil
import subprocess
from pathlib import Path

from support.servers import debian

CACHE = Path(os.environ.get("STRONGROOM_CONDA_CACHE") or debian.CACHE / "conda")
INSTALL_TIMEOUT_SECONDS = 900
ENVIRONMENTS = {
    "vault": ("vault=2.0.1", "terraform=1.15.5", "terraform-provider-vault=5.9.0"),
    "vault-1.1": ("vault==v1.1.3",),  # this one version is published with a "v"
    "vault-1.19": ("vault=1.19.0",),
    "services": ("kubernetes-server=1.34", "etcd", "consul"),
    "kubectl": ("kubernetes-client=1.34",),
    "helm": ("kubernetes-helm=3",),
    "java": ("openjdk=25",),
    "mysql": ("mysql-server=9",),
    "mysql-8": ("mysql-server=8.0",),
    "minio": ("minio-server=2025.01.20",),
    "mongodb": ("mongodb=8",),
    "nomad": ("nomad=1.11",),
    "openssl": ("openssl=3.5",),
    "redis": ("redis-server=8",),
    "seaweedfs": ("seaweedfs=4.18",),
    "shellcheck": ("shellcheck",),
    "valkey": ("valkey-server=9",),
    "postgresql-13": ("postgresql=13",),
    "postgresql-18": ("postgresql=18",),
    "encryption": ("age=1.3.1", "go-sops=3.13.1"),
    "actionlint": ("actionlint=1.7",),
    "javascript": ("biome=2.4.10", "typescript=5.9.3"),
}
"""The packages of each environment. `docs/compatibility.md` lists these versions as tested."""


@functools.cache
def install_environment(name: str) -> Path:
    """Return the prefix of an environment, and install it first if the cache lacks it."""
    prefix = CACHE / name
    stamp, packages = prefix / ".packages", " ".join(ENVIRONMENTS[name])
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # test processes run in parallel
        if stamp.exists() and stamp.read_text() == packages:
            return prefix
        micromamba = shutil.which("micromamba")
        if micromamba is None:
            raise RuntimeError(f"micromamba is needed to install {packages}, and is not on PATH")
        shutil.rmtree(prefix, ignore_errors=True)
        command = [micromamba, "create", "--yes", "--quiet", "--root-prefix", CACHE / ".mamba", "--prefix", prefix]
        command += ["--channel", "conda-forge", *ENVIRONMENTS[name]]
        subprocess.run(command, check=True, timeout=INSTALL_TIMEOUT_SECONDS)
        stamp.write_text(packages)
    return prefix


def find_program(environment: str, program: str) -> Path:
    """Return the path of a program in one of `ENVIRONMENTS`."""
    return install_environment(environment) / "bin" / program
