"""Runs a program as another user in the namespaces of a systemd unit: `unit_namespaces.py UNIT FOLDER PROGRAM ...`.

It needs root, and follows systemd.exec(5). FOLDER stands for /etc/strongroom, and is read-only except for its
subdirectories in `DIRECTORIES`. Every mount is private to the program. `unit_sandbox.py` then applies the other rules.
"""

import ctypes
import os
import runpy
import sys
from pathlib import Path

APPLIED = {
    "Group", "PrivateDevices", "PrivateTmp", "PrivateUsers", "ProtectControlGroups", "ProtectHome", "ProtectHostname",
    "ProtectKernelTunables", "ProtectProc", "ProtectSystem", "User",
}  # fmt: skip
DIRECTORIES = {"StateDirectory": "data", "LogsDirectory": "logs", "RuntimeDirectory": "run"}
USER_ID = 61_234
"""Stands for `User` and `Group`. It is in systemd's range for dynamic users, so it owns no files."""

_PROJECT = Path(__file__).resolve().parents[4]
_DEVICES = ("null", "zero", "full", "random", "urandom", "tty")
_NEW_MOUNTS, _NEW_UTS, _NEW_USERS = 0x20000, 0x4000000, 0x10000000
_BIND, _RECURSIVE, _PRIVATE = 0x1000, 0x4000, 0x40000
_MOUNT_SETATTR, _AT_FDCWD, _AT_RECURSIVE, _READ_ONLY = 442, -100, 0x8000, 1
_PR_SET_DUMPABLE = 4
_libc = ctypes.CDLL(None, use_errno=True)


def check(result):
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def mount(source, target, kind="", flags=0, options=""):
    check(_libc.mount(os.fsencode(source), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), options.encode()))


def set_read_only(path, *, is_read_only=True):
    """Change the mounts at and below a path. Unlike a remount, this never affects another namespace."""
    attributes = (ctypes.c_uint64 * 4)(*((_READ_ONLY, 0) if is_read_only else (0, _READ_ONLY)))
    arguments = (_AT_FDCWD, os.fsencode(path), _AT_RECURSIVE, attributes, ctypes.c_size_t(ctypes.sizeof(attributes)))
    check(_libc.syscall(_MOUNT_SETATTR, *arguments))


def mount_private_devices():
    descriptors = {name: os.open(f"/dev/{name}", os.O_PATH) for name in _DEVICES}
    mount("tmpfs", "/dev", "tmpfs", options="mode=755")
    for name, descriptor in descriptors.items():
        Path("/dev", name).touch()
        mount(f"/proc/self/fd/{descriptor}", f"/dev/{name}", flags=_BIND)
    Path("/dev/fd").symlink_to("/proc/self/fd")
    Path("/dev/shm").mkdir()
    mount("tmpfs", "/dev/shm", "tmpfs")


def mount_file_systems(directives, folder):
    """Build the unit's view of the file systems. The program and FOLDER stay visible, wherever they are."""
    check(_libc.unshare(_NEW_MOUNTS | _NEW_UTS))
    mount("none", "/", flags=_RECURSIVE | _PRIVATE)
    assert directives["ProtectSystem"] == "strict"
    set_read_only("/")  # with /sys, as ProtectKernelTunables and ProtectControlGroups require
    visible = {path: os.open(path, os.O_PATH) for path in (Path(sys.base_prefix), _PROJECT, Path(sys.prefix), folder)}
    for path in filter(os.path.isdir, ("/home", "/root", "/run/user", "/tmp", "/var/tmp")):
        mount("tmpfs", path, "tmpfs", options="mode=1777" if path.endswith("tmp") else "mode=711")
    for path, descriptor in visible.items():
        if not path.exists():
            path.mkdir(parents=True)
            mount(f"/proc/self/fd/{descriptor}", path, flags=_BIND)
    for path in (folder / name for directive, name in DIRECTORIES.items() if directive in directives):
        mount(path, path, flags=_BIND)
        set_read_only(path, is_read_only=False)
        os.chown(path, USER_ID, USER_ID)
    mount_private_devices()
    mount("proc", "/proc", "proc", options=f"hidepid={directives['ProtectProc']}")
    mount("/proc/sys", "/proc/sys", flags=_BIND)
    set_read_only("/proc/sys")
    os.chdir("/")


def become_user():
    """Change the user, and enter a user namespace that maps only that user."""
    os.setgroups([])
    os.setgid(USER_ID)
    os.setuid(USER_ID)
    check(_libc.prctl(_PR_SET_DUMPABLE, 1, 0, 0, 0))  # otherwise the files in /proc/self belong to root
    check(_libc.unshare(_NEW_USERS))
    Path("/proc/self/setgroups").write_text("deny")
    for name in ("uid_map", "gid_map"):
        Path("/proc/self", name).write_text(f"{USER_ID} {USER_ID} 1")


if __name__ == "__main__":
    sandbox = runpy.run_path(str(Path(__file__).with_name("unit_sandbox.py")))
    service = sandbox["read_service_section"](sys.argv[1])
    os.umask(0o022)
    mount_file_systems(service, Path(sys.argv[2]))
    become_user()
    sandbox["restrict_process"](service)
    os.execv(sys.argv[3], sys.argv[3:])
