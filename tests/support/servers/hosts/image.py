"""Build the image of `deploy/container` without a container engine, with debootstrap and buildah."""

import json
import os
import shlex
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

from support.servers.hosts.roots import SYSTEM_PATH, build_base_root

PROJECT = Path(__file__).resolve().parents[4]
CACHE = PROJECT / ".cache" / "image"
CONTAINERFILE = PROJECT / "deploy" / "container" / "Containerfile"
BASE = "docker.io/library/debian:13-slim"
MICROMAMBA = "docker.io/mambaorg/micromamba:2"
PROGRAMS = ("buildah", "debootstrap", "ip", "micromamba", "nsenter", "unshare")


def missing():
    """Return what this machine lacks to build the image and run its pods."""
    lacks = [f"the program {name}" for name in PROGRAMS if shutil.which(name) is None]
    return lacks if os.geteuid() == 0 else ["the rights of root", *lacks]


def buildah(*words):
    """Run buildah, with its images stored below `.cache`."""
    folders = ["--root", CACHE / "store", "--runroot", CACHE / "run"]
    done = subprocess.run(["buildah", *folders, *words], cwd=PROJECT, check=False, capture_output=True, text=True)
    assert done.returncode == 0, f"buildah {words[0]}: {done.stdout[-2000:]}{done.stderr[-2000:]}"
    return done.stdout.strip()


def _create_base_images():
    """Create the two images that the Containerfile would pull, from Debian's mirror and this machine's micromamba."""
    sources = {BASE: (build_base_root("trixie"), "/"), MICROMAMBA: (shutil.which("micromamba"), "/bin/micromamba")}
    for name, paths in sources.items():
        if not buildah("images", "--quiet", "--filter", f"reference={name}"):
            container = buildah("from", "scratch")
            buildah("add", "--quiet", container, *paths)
            buildah("config", "--env", f"PATH={SYSTEM_PATH}", container)
            buildah("commit", "--quiet", "--rm", container, name)


def _build_ca_options():
    """Support a machine whose package indexes use a private CA."""
    if "PIP_CERT" not in os.environ:
        return []
    (CACHE / "pip.conf").write_text("[global]\ncert = /run/ca.pem\n")
    (CACHE / "condarc").write_text("ssl_verify: /run/ca.pem\n")
    volumes = {
        CACHE / "pip.conf": "/etc/pip.conf",
        CACHE / "condarc": "/etc/conda/condarc",
        os.environ["PIP_CERT"]: "/run/ca.pem",
    }
    return [f"--volume={source}:{target}:ro" for source, target in volumes.items()]


def read_image_config():
    """Return the built image's user, variables, entry point, command and health check."""
    return json.loads(buildah("inspect", "--type", "image", "strongroom"))["Docker"]["config"]


@contextmanager
def built_image():
    """Provide the image's mounted root and its environment."""
    CACHE.mkdir(parents=True, exist_ok=True)
    _create_base_images()
    words = ["--isolation=chroot", "--format=docker", "--pull-never", "--layers", *_build_ca_options()]
    buildah("build", *words, "--file", CONTAINERFILE, "--tag", "strongroom", PROJECT)
    container = buildah("from", "--pull-never", "strongroom")
    try:
        root = Path(buildah("mount", container))
        yield root, dict(line.split("=", 1) for line in read_image_config()["Env"])
    finally:
        buildah("umount", container)
        buildah("rm", container)


def build_launcher(root, directory, volumes):
    """Return a command prefix that runs a command in the image: as user 100, read-only, and without capabilities.

    Each volume is a path below both `directory` and the image's root. The command shares the host's network.
    """
    for volume in volumes:
        (root / volume).mkdir(parents=True, exist_ok=True)
    mounts = [
        ["mount", "--bind", root, root],
        ["mount", "-o", "remount,bind,ro", root],
        ["mount", "--rbind", "/dev", root / "dev"],
        *(["mount", "--bind", directory / volume, root / volume] for volume in volumes),
    ]
    script = " && ".join([*(shlex.join(map(str, mount)) for mount in mounts), 'exec "$@"'])
    return [
        "unshare", "--mount", "sh", "-c", script, "sh", "chroot", str(root),
        "setpriv", "--reuid=100", "--regid=1000", "--clear-groups", "--inh-caps=-all", "--bounding-set=-all", "--no-new-privs",
    ]  # fmt: skip
