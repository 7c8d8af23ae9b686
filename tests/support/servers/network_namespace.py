"""Runs a program where Vault cannot reach a real cloud or a metadata address."""

import os
import socket
import sys

_MARK = "STRONGROOM_TEST_NAMESPACE_ENTERED"


def enter_loopback_only(module):
    """Restart `python -m module` in a new network namespace. Return only in one that has nothing but loopback."""
    if _MARK not in os.environ:
        unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
        command = ["sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, "-m", module, *sys.argv[1:]]
        os.execvpe("unshare", [*unshare, *command], {**os.environ, _MARK: "1"})
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        sys.exit("this network namespace has other interfaces than loopback")
