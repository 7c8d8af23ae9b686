"""Build the image of `deploy/container` without a container engine, with debootstrap and buildah."""

import json
import os
import shlex
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[4]
CACHE = PROJECT / ".cache" / "image"
CONTAINERFILE = PROJECT / "deploy" / "container" / "Containerfile"
BASE = "docker.io/library/debian:13-slim"
MIRROR = "http://deb.debian.org"
SOURCES = {"debian": ("trixie", "trixie-updates"), "debian-security": ("trixie-security",)}
PROGRAMS = ("buildah", "debootstrap", "ip", "nsenter", "unshare")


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


def _make_base():
    """Build the Debian base image from Debian's mirror."""
    root = CACHE / "base"
    shutil.rmtree(root, ignore_errors=True)
    subprocess.run(
        ["debootstrap", "--variant=minbase", "trixie", root, f"{MIRROR}/debian"],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    lines = [f"deb {MIRROR}/{archive} {suite} main\n" for archive, suites in SOURCES.items() for suite in suites]
    (root / "etc/apt/sources.list").write_text("".join(lines))
    container = buildah("from", "scratch")
    buildah("add", "--quiet", container, root, "/")
    buildah("config", "--env", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", container)
    buildah("commit", "--quiet", "--rm", container, BASE)
    shutil.rmtree(root)


def _build_ca_options():
    """Support a machine whose package index uses a private CA."""
    if "PIP_CERT" not in os.environ:
        return []
    (CACHE / "pip.conf").write_text("[global]\ncert = /run/pip.pem\n")
    return [f"--volume={CACHE}/pip.conf:/etc/pip.conf:ro", f"--volume={os.environ['PIP_CERT']}:/run/pip.pem:ro"]


@contextmanager
def built_image():
    """Provide the image's mounted root and its environment."""
    CACHE.mkdir(parents=True, exist_ok=True)
    if not buildah("images", "--quiet", "--filter", f"reference={BASE}"):
        _make_base()
    words = ["--isolation=chroot", "--format=docker", "--pull-never", "--layers", *_build_ca_options()]
    buildah("build", *words, "--file", CONTAINERFILE, "--tag", "strongroom", PROJECT)
    about = json.loads(buildah("inspect", "--type", "image", "strongroom"))
    container = buildah("from", "--pull-never", "strongroom")
    try:
        root = Path(buildah("mount", container))
        yield root, dict(line.split("=", 1) for line in about["OCIv1"]["config"]["Env"])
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
