"""Build Debian root file systems for test hosts and images. They are cached, so callers must not modify them."""

import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from support.servers.debian import PROJECT

CACHE = (PROJECT / ".cache").resolve() / "roots"
MIRROR = "http://deb.debian.org"
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

_INSTALL_PACKAGES = """printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io {}
apt-get clean; rm -r /usr/sbin/policy-rc.d /var/lib/apt/lists/*
"""
_HOST_PACKAGES = "systemd systemd-sysv dbus openssh-server sudo curl ca-certificates tzdata procps iproute2"
_PREPARE_HOST = """: > /etc/machine-id; rm -f /var/lib/dbus/machine-id
systemctl mask apt-daily.timer apt-daily-upgrade.timer console-getty.service systemd-binfmt.service
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
"""
_RUN_IN_LAYER = """mkdir files work root
mount -n -t overlay overlay -o "lowerdir=$1,upperdir=files,workdir=work" root
mount -n -t proc proc root/proc
mount -n --bind inputs root/mnt
cp /etc/resolv.conf /etc/hosts root/etc
exec chroot root sh -ec "$2"
"""


def build_base_root(release: str) -> Path:
    """Return a minimal root of a Debian release, such as `bookworm` or `trixie`."""

    def build(directory: Path) -> None:
        root = directory / "files"
        _run(["debootstrap", "--variant=minbase", release, root, f"{MIRROR}/debian"], directory)
        sources = (f"debian {release}", f"debian {release}-updates", f"debian-security {release}-security")
        (root / "etc/apt/sources.list").write_text("".join(f"deb {MIRROR}/{source} main\n" for source in sources))
        _run(["chroot", root, "apt-get", "clean"], directory)

    return _build_once(release, build)


def build_host_layers(release: str, packages: Sequence[str] = ()) -> str:
    """Return the `lowerdir` of an overlay that boots systemd and an SSH server."""
    layers = add_layer(str(build_base_root(release)), _INSTALL_PACKAGES.format(_HOST_PACKAGES) + _PREPARE_HOST, {})
    return add_packages(layers, packages)


def add_packages(layers: str, packages: Sequence[str]) -> str:
    return add_layer(layers, _INSTALL_PACKAGES.format(" ".join(sorted(packages))), {}) if packages else layers


def add_layer(layers: str, script: str, inputs: Mapping[str, bytes]) -> str:
    """Return a `lowerdir` with the changes of a script, which has this machine's network, and `inputs` in /mnt."""

    def build(directory: Path) -> None:
        (directory / "inputs").mkdir()
        for name, content in inputs.items():
            (directory / "inputs" / name).write_bytes(content)
        _run(["sh", "-ec", _RUN_IN_LAYER, "sh", layers, script], directory)

    digest = hashlib.sha256(b"\0".join([layers.encode(), script.encode(), *inputs.values()]))
    return f"{_build_once(digest.hexdigest()[:16], build)}:{layers}"


def _build_once(name: str, build: Callable[[Path], None]) -> Path:
    CACHE.mkdir(mode=0o700, parents=True, exist_ok=True)  # the roots have setuid programs, which get no updates
    directory = CACHE / name
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "complete").exists():
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
            build(directory)
            (directory / "complete").touch()
    return directory / "files"


def _run(command: Sequence[str | Path], directory: Path) -> None:
    """Run a build step, whose mounts and processes end with it."""
    proxies = {name: value for name, value in os.environ.items() if name.endswith("_proxy")}
    result = subprocess.run(
        ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", *command],
        cwd=directory, env={"PATH": SYSTEM_PATH, **proxies}, umask=0o022,
        stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
