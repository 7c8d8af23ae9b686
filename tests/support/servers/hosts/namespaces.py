"""Empty Linux hosts for installation tests, each with its own network, /etc, /var/lib, /var/log and /run.

The caller runs below `ISOLATE`, so the hosts reach only it and each other, the real machine does not change, and every
process ends with the caller. All share one /opt. `ssh` enters a host's namespaces, and systemd is a fake.
"""

import os
import socket
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

ISOLATE = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
_TESTS = Path(__file__).resolve().parents[3]
_SSH = """[ "$1" != -- ] || shift
host=${1#root@}; shift
exec nsenter --net --mount --target "$(cat "$(dirname "$0")/../$host/pid")" env -i PATH="$PATH" sh -c "$*"
"""
_MOUNT = """mkdir -p "$0/etc" "$0/work"
mount -n -t overlay overlay -o "lowerdir=/etc,upperdir=$0/etc,workdir=$0/work" /etc
rm -f /etc/hosts; cp "$0/../hosts" /etc/hosts
for path in "$@"; do mkdir -p "$0$path"; mount -n --bind "$0$path" "$path"; done
"""


def start_loopback() -> None:
    """Enable loopback, after checking that this process runs below `ISOLATE`."""
    assert os.getpid() == 1
    assert [name for _, name in socket.if_nameindex()] == ["lo"]
    _run_shell("ip link set lo up")


def create_hosts(directory: Path, addresses: Mapping[str, str]) -> str:
    """Make the caller the first host of `addresses`, and create the others in its /24. Return the hosts' PATH."""
    start_loopback()
    (own_name, own_address), *others = addresses.items()
    lines = [f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **addresses}.items()]
    (directory / "hosts").write_text("".join(lines))
    _run_shell(f"ip link add lan address 02:00:00:00:00:01 type bridge; ip address add {own_address}/24 dev lan")
    _run_shell('ip link set lan up; mkdir "$0"; mount -n --bind "$0" /opt', directory / "opt")
    for number, (name, address) in enumerate(others):
        command = ["unshare", "--net", "--mount", "sh", "-ec", f"{_MOUNT}echo ready; exec sleep infinity"]
        private_paths = ["/var/lib", "/var/log", "/run", "/usr/local/bin"]
        host = subprocess.Popen([*command, directory / name, *private_paths], stdout=subprocess.PIPE)
        assert host.stdout.readline() == b"ready\n"
        (directory / name / "pid").write_text(str(host.pid))
        _run_shell(f"ip link add port{number} up master lan type veth peer name eth0 netns {host.pid}")
        script = f"ip link set lo up; ip address add {address}/24 dev eth0; ip link set eth0 up"
        _run_shell(f"nsenter --net --target {host.pid} sh -ec '{script}'")
    _run_shell(_MOUNT, directory / own_name)
    install_program(directory, "ssh", _SSH)
    for name in ("systemctl", "systemd-run"):
        install_program(
            directory, name, f'PYTHONPATH="{_TESTS}" "{sys.executable}" -m support.servers.hosts.systemd {name} "$@"'
        )
    return f"{directory}/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def install_program(directory: Path, name: str, script: str) -> None:
    """Add a shell script to the hosts' PATH."""
    program = directory / "bin" / name
    program.parent.mkdir(exist_ok=True)
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)


def _run_shell(script: str, *arguments: Path) -> None:
    subprocess.run(["sh", "-ec", script, *arguments], check=True)
