"""A server that can no longer work exits, even if its event loop is blocked."""

import signal
import subprocess
import sys

import pytest
from support.servers.server import clean_environment

pytestmark = pytest.mark.integration

SERVER = """
import asyncio, ctypes, sys
from strongroom_node.config.options import ServerOptions
from strongroom_node.process import exit_deadline
from strongroom_node.server import start

def hang_with_the_gil():
    while True:
        ctypes.PyDLL(None).pause()

def raise_memory_error():
    raise MemoryError

async def start_and_fail(node):
    async def hang():
        hang_with_the_gil()

    if sys.argv[2] == "hangs":
        exit_deadline.EXIT_DEADLINE_SECONDS = 2
        node.stop = hang
    unseal_key = await node.start()
    eval(sys.argv[1])
    return unseal_key

start.start_unless_stopped = start_and_fail
raise SystemExit(start.run(ServerOptions(dev=True, dev_listen_address="127.0.0.1:0")))
"""


def run_server(directory, failure, shutdown):
    return subprocess.run(
        [sys.executable, "-c", SERVER, failure, shutdown],
        cwd=directory,
        env=clean_environment(directory),
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
    )


@pytest.mark.parametrize(
    "failure",
    ["node.fail(OSError()), hang_with_the_gil()", "node._fail_self_init('denied')", "raise_memory_error()"],
)
def test_server_exits_at_the_deadline_if_it_hangs_after_an_error(tmp_path, failure):
    process = run_server(tmp_path, failure, "hangs")
    assert process.returncode == signal.SIGALRM, process.stderr  # not negative: PID 1 ignores a default action


@pytest.mark.parametrize(
    "failure", ["asyncio.get_running_loop().call_soon(raise_memory_error)", "raise_memory_error()"]
)
def test_server_without_memory_logs_the_error_and_exits(tmp_path, failure):
    process = run_server(tmp_path, failure, "completes")
    assert process.returncode == 1, process.stderr
    assert any("[ERROR]" in line and "error=MemoryError" in line for line in process.stderr.splitlines())
    assert "out of memory: raise" in process.stderr


def test_deadline_needs_its_handler_and_is_not_postponed_by_a_later_error():
    script = """
import signal
from strongroom_node.process import exit_deadline
exit_deadline.start_exit_deadline()
assert signal.alarm(0) == 0
exit_deadline.install_exit_handler()
exit_deadline.start_exit_deadline()
exit_deadline.EXIT_DEADLINE_SECONDS = 1000
exit_deadline.start_exit_deadline()
assert 0 < signal.alarm(0) <= 30
"""
    subprocess.run([sys.executable, "-c", script], check=True, timeout=100)
