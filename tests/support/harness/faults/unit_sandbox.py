"""Runs a program under the restrictions of a systemd unit, without systemd: `unit_sandbox.py UNIT PROGRAM ...`.

The seccomp rules follow systemd.exec(5). `systemd-analyze` supplies the members of the system call groups.
"""

import ctypes
import errno
import os
import resource
import socket
import subprocess
import sys
from pathlib import Path

APPLIED = {
    "CapabilityBoundingSet", "LimitCORE", "LockPersonality", "MemoryDenyWriteExecute", "NoNewPrivileges",
    "RestrictAddressFamilies", "RestrictNamespaces", "RestrictRealtime", "RestrictSUIDSGID", "SystemCallArchitectures",
    "SystemCallErrorNumber", "SystemCallFilter", "UMask",
}  # fmt: skip
"""The directives that `restrict_process` applies. libseccomp itself sets no_new_privs and allows one architecture."""

_ALLOW = 0x7FFF0000
_ERRNO = 0x00050000
_NOT_EQUAL, _EQUAL, _MASKED_EQUAL = 1, 4, 7
_NAMESPACE_FLAGS = (0x20000, 0x2000000, 0x4000000, 0x8000000, 0x10000000, 0x20000000, 0x40000000)
_MODE_ARGUMENTS = {"chmod": 1, "fchmod": 1, "fchmodat": 2, "mkdir": 1, "mkdirat": 2}
_PROT_WRITE, _PROT_EXEC = 2, 4
_PR_CAPBSET_DROP = 24


class Comparison(ctypes.Structure):
    _fields_ = (("index", ctypes.c_uint), ("operator", ctypes.c_int), ("a", ctypes.c_uint64), ("b", ctypes.c_uint64))


def read_service_section(unit):
    """Return the directives of a unit's [Service] section. The values of a repeated directive are joined."""
    directives = {}
    for line in Path(unit).read_text().partition("[Service]")[2].partition("\n[")[0].splitlines():
        name, separator, value = line.partition("=")
        if separator and not name.startswith("#"):
            directives[name] = f"{directives.get(name, '')} {value}".strip()
    return directives


def expand_system_calls(names):
    """Return the system calls of a `SystemCallFilter` allow list."""
    listing = subprocess.run(["systemd-analyze", "syscall-filter"], check=True, capture_output=True, text=True).stdout
    groups = {}
    for paragraph in listing.split("\n\n"):
        group, *members = [line.strip() for line in paragraph.splitlines() if "#" not in line] or [""]
        groups[group] = members

    def expand(name):
        assert not name.startswith("~"), "deny lists are not implemented"
        return {call for member in groups[name] for call in expand(member)} if name.startswith("@") else {name}

    return {call for name in ("@default", *names) for call in expand(name)}


def load_filter(default_action, rules):
    """Install a seccomp filter. A rule is an action, a system call, and comparisons of its arguments."""
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(default_action)))
    for action, name, *comparisons in rules:
        number = library.seccomp_syscall_resolve_name(name.encode())
        if number >= 0:  # otherwise this architecture lacks the call
            array = (Comparison * len(comparisons))(*comparisons)
            assert library.seccomp_rule_add_array(context, ctypes.c_uint32(action), number, len(array), array) == 0
    assert library.seccomp_load(context) == 0


def list_denials(directives):
    """Yield the rules of the directives that deny particular arguments."""
    denied = _ERRNO | errno.EPERM
    families = {getattr(socket, name) for name in directives["RestrictAddressFamilies"].split()}
    for family in set(range(64)) - families:
        yield _ERRNO | errno.EAFNOSUPPORT, "socket", (0, _EQUAL, family, 0)
    if directives.get("RestrictNamespaces") == "true":
        yield denied, "setns"
        yield _ERRNO | errno.ENOSYS, "clone3"
        for flag in _NAMESPACE_FLAGS:
            yield from ((denied, name, (0, _MASKED_EQUAL, flag, flag)) for name in ("clone", "unshare"))
    if directives.get("RestrictSUIDSGID") == "true":
        yield _ERRNO | errno.ENOSYS, "openat2"
        for name, index in _MODE_ARGUMENTS.items():
            yield from ((denied, name, (index, _MASKED_EQUAL, bit, bit)) for bit in (0o4000, 0o2000))
    if directives.get("RestrictRealtime") == "true":
        yield from ((denied, "sched_setscheduler", (1, _EQUAL, policy, 0)) for policy in (os.SCHED_FIFO, os.SCHED_RR))
    if directives.get("LockPersonality") == "true":
        yield denied, "personality", (0, _NOT_EQUAL, 0, 0)
    if directives.get("MemoryDenyWriteExecute") == "true":
        yield denied, "mmap", (2, _MASKED_EQUAL, _PROT_WRITE | _PROT_EXEC, _PROT_WRITE | _PROT_EXEC)
        yield denied, "mprotect", (2, _MASKED_EQUAL, _PROT_EXEC, _PROT_EXEC)


def restrict_process(directives):
    """Apply the directives to this process and its future children."""
    system_calls = expand_system_calls(directives["SystemCallFilter"].split())
    os.umask(int(directives["UMask"], 8))
    resource.setrlimit(resource.RLIMIT_CORE, (int(directives["LimitCORE"]),) * 2)
    assert directives["CapabilityBoundingSet"] == ""
    for capability in range(64):  # fails for an ordinary user, who has no capability to drop
        ctypes.CDLL(None).prctl(_PR_CAPBSET_DROP, capability, 0, 0, 0)
    load_filter(_ALLOW, list_denials(directives))
    error_number = getattr(errno, directives["SystemCallErrorNumber"])
    load_filter(_ERRNO | error_number, [(_ALLOW, name) for name in system_calls])


if __name__ == "__main__":
    restrict_process(read_service_section(sys.argv[1]))
    os.execv(sys.argv[2], sys.argv[2:])
