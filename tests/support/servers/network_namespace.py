"""Runs a program where Vault cannot reach a real cloud or a metadata address."""

import os
import socket
import sys

_MARK = "STRONGROOM_TEST_NAMESPACE_ENTERED"


def build_loopback_only_prefix():
    """Return the start of a command that runs the rest in a new network namespace."""
    unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
    return [*unshare, "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


def enter_loopback_only(module):
    """Restart `python -m module` in a new network namespace. Return only in one that has nothing but loopback."""
    if _MARK not in os.environ:
        command = [*build_loopback_only_prefix(), sys.executable, "-m", module, *sys.argv[1:]]
        os.execvpe("unshare", command, {**os.environ, _MARK: "1"})
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        sys.exit("this network namespace has other interfaces than loopback")
