"""The restrictions that the supervisor applies to a plugin."""

import socket
import subprocess
import sys

import pytest

from strongroom_node.plugin_host.logs import parse_log_line

pytestmark = pytest.mark.integration

SCRIPT = """
import ctypes, os, sys
from strongroom_node.plugin_host import supervisor

class Libc:
    def __init__(self, *_arguments, **_keywords): pass
    def prctl(self, option, *_arguments):
        ctypes.set_errno(1)
        return -1 if option == {failing_option} else {has_ptrace} if option == 23 else 0

ctypes.CDLL = Libc
os.geteuid = lambda: {user_id}
supervisor.supervise(os.open("/bin/true", os.O_RDONLY), sys.argv[1], "/bin")
"""


@pytest.mark.parametrize(
    ("failing_option", "user_id", "has_ptrace", "warning"),
    [
        (None, 0, 1, ""),
        (1, 1000, 1, "PR_SET_PDEATHSIG"),
        (38, 1000, 1, "PR_SET_NO_NEW_PRIVS"),
        (24, 0, 1, "PR_CAPBSET_DROP"),
        (24, 0, 0, ""),
        (24, 1000, 1, ""),
    ],
)
def test_failed_prctl_causes_a_warning_unless_it_was_not_needed(tmp_path, failing_option, user_id, has_ptrace, warning):
    script = SCRIPT.format(failing_option=failing_option, user_id=user_id, has_ptrace=has_ptrace)
    node_socket, supervisor_socket = socket.socketpair()
    with node_socket, supervisor_socket:  # the supervisor kills the plugin as soon as its input is closed
        node_socket.sendall(b'[["true"], {}]\n')
        result = subprocess.run(
            [sys.executable, "-c", script, tmp_path / "plugin"],
            stdin=supervisor_socket,
            capture_output=True,
            start_new_session=True,  # the supervisor kills its process group
            timeout=30,
            check=False,
        )
    lines = [parse_log_line(line) for line in result.stderr.splitlines()]
    assert [(level, warning in text) for level, text in lines] == ([("warning", True)] if warning else [])
