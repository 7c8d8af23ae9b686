"""Boot Debian hosts with systemd and SSH, on a bridge that has no route to anything else.

See docs/design/structure.md#hosts-with-systemd.

One process holds the namespaces of the bridge, the mounts and all processes. It exits when its standard input closes,
so the hosts also end with a test process that is killed.
"""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from support.harness.polling import wait_for
from support.servers.hosts.host import Host
from support.servers.hosts.namespaces import ISOLATE
from support.servers.hosts.roots import SYSTEM_PATH, build_host_layers

_PROGRAMS = ("debootstrap", "systemd-nspawn", "ip")
_HOLD_NAMESPACES = """mount -n -t tmpfs tmpfs /run
ip link add lan up type bridge
echo ready
while read -r directory; do sh -e "$directory/boot.sh" > "$directory/console.log" 2>&1 & done
"""
# Without its own cgroup, each systemd would manage the services of all hosts. Exit code 133 requests a reboot.
# The disk is in memory, because dpkg syncs each of 14,000 files, which takes minutes beside other tests.
_BOOT = """cd "$(dirname "$0")"
echo $$ > cgroup/cgroup.procs
mkdir disk root
mount -n -t tmpfs -o size=32G tmpfs disk
mkdir -p disk/work disk/files/etc
echo {name} > disk/files/etc/hostname; touch disk/files/etc/resolv.conf
mount -n -t overlay overlay -o "lowerdir=$(cat layers),upperdir=disk/files,workdir=disk/work" root
ip netns add {name}
ip link add port{number} up master lan type veth peer name eth0 netns {name}
ip -n {name} address add {address}/24 dev eth0
ip -n {name} link set eth0 up
ip -n {name} link set lo up
exec unshare --cgroup --pid --fork --mount-proc sh -c '
    mount -n -t tmpfs tmpfs /sys/fs/cgroup && mount -n -t cgroup2 cgroup2 /sys/fs/cgroup &&
    while SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --boot --register=no --keep-unit --resolv-conf=off \\
        --link-journal=no --console=read-only --network-namespace-path=/run/netns/{name} --machine={name} -D root
        [ $? = 133 ]
    do :; done'
"""


class Network:
    """Hosts that resolve each other's names, and accept each other's root over SSH."""

    def __init__(self, directory: Path, cgroup: Path, holder: subprocess.Popen) -> None:
        self.hosts: list[Host] = []
        self._directory = directory
        self._cgroup = cgroup
        self._holder = holder

    def boot(self, name: str, release: str = "bookworm", packages: Sequence[str] = ()) -> Host:
        """Boot a new host with additional Debian packages. Addresses start at 192.0.2.10."""
        return self.boot_layers(name, build_host_layers(release, packages))

    def boot_layers(self, name: str, layers: str) -> Host:
        """Boot a new host from layers of `roots.py`."""
        number = 10 + len(self.hosts)
        host = Host(name, f"192.0.2.{number}", self._cgroup / name)
        directory = self._directory / name
        directory.mkdir()
        (self._cgroup / name).mkdir()
        (directory / "cgroup").symlink_to(self._cgroup / name)
        (directory / "layers").write_text(layers)
        (directory / "boot.sh").write_text(_BOOT.format(name=name, number=number, address=host.address))
        print(directory, file=self._holder.stdin, flush=True)
        try:
            host.wait_for_boot()
        except AssertionError as error:
            error.add_note((directory / "console.log").read_text())
            raise
        self.hosts.append(host)
        self._introduce_hosts()
        return host

    def print_journals(self) -> None:
        for host in self.hosts:
            print(f"--- {host.name}\n{host.try_run('journalctl --no-hostname -n 60 -u strongroom* -u haproxy')[1]}")

    def _introduce_hosts(self) -> None:
        names = "".join(f"{host.address} {host.name}\n" for host in self.hosts)
        user_keys = {host.path("/root/.ssh/id_ed25519.pub").read_text() for host in self.hosts}
        host_keys = {host.path("/etc/ssh/ssh_host_ed25519_key.pub").read_text() for host in self.hosts}
        for host in self.hosts:
            host.path("/etc/hosts").write_text(f"127.0.0.1 localhost\n{names}")
            host.path("/root/.ssh/authorized_keys").write_text("".join(user_keys))
            host.path("/etc/ssh/ssh_known_hosts").write_text("".join(f"* {key}" for key in host_keys))


@contextmanager
def running_network() -> Iterator[Network]:
    """Provide an empty network. At the end, print its hosts' journals, which pytest shows for a failed test."""
    if os.geteuid() or not all(map(shutil.which, _PROGRAMS)) or subprocess.call([*ISOLATE, "true"]):
        pytest.skip(f"NOT TESTED: hosts with systemd need root, namespaces and {', '.join(_PROGRAMS)}")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strongroom-hosts-")))
        cgroup = _find_own_cgroup() / directory.name
        cgroup.mkdir()
        stack.callback(_remove_cgroup, cgroup)
        holder = subprocess.Popen(
            [*ISOLATE, "sh", "-ec", _HOLD_NAMESPACES], env={"PATH": SYSTEM_PATH}, umask=0o022,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
        )  # fmt: skip
        stack.enter_context(holder)
        assert holder.stdout.readline() == "ready\n"
        network = Network(directory, cgroup, holder)
        stack.callback(network.print_journals)
        yield network


def _find_own_cgroup() -> Path:
    mount_point = re.search(r"(?m)^\S+ (\S+) cgroup2 ", Path("/proc/mounts").read_text())[1]
    return Path(mount_point, re.search(r"(?m)^0::/(.*)", Path("/proc/self/cgroup").read_text())[1])


def _remove_cgroup(cgroup: Path) -> None:
    wait_for(lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
    for directory, _, _ in os.walk(cgroup, topdown=False):
        Path(directory).rmdir()
