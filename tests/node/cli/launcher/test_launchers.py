"""`run -watch` with the launchers that developers use, typed into an interactive bash on a pseudo-terminal."""

import json
import os
import pty
import re
import select
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.harness.clients.threaded_node import running_threaded_node
from support.harness.polling import TIMEOUT_SECONDS, wait_for
from support.servers.server import BINARY

pytestmark = pytest.mark.integration

RUN = f"{BINARY} run -watch -path=kv/app --"
SERVE = f"{sys.executable} -S server.py"
# Like a port, the lock makes a server fail while its predecessor runs.
SERVER = """
import fcntl, os, signal, sys, time
lock = open("lock", "w")
fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
def stop(number, _):
    time.sleep(0.2)
    os.write(2, f"handled {number}.".encode())
    if "stubborn" not in sys.argv:
        os._exit(0)
signal.signal(signal.SIGTERM, stop)
signal.signal(signal.SIGINT, stop)
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.1, 0.1)  # Python misses a signal that arrives just before a read
print(f"serving {os.environ['A']} as {os.getpid()}.", flush=True)
for line in sys.stdin:
    print("read", line, flush=True)
"""


class Terminal:
    def __init__(self, descriptor):
        self._descriptor = descriptor
        self._output = ""

    def type(self, text):
        os.write(self._descriptor, text.encode())

    def expect(self, pattern):
        while not (match := re.search(pattern, self._output)):
            assert select.select([self._descriptor], [], [], TIMEOUT_SECONDS)[0], self._output
            self._output += os.read(self._descriptor, 4096).decode(errors="replace")
        self._output = self._output[match.end() :]
        return match

    def expect_server(self, value):
        return Path("/proc", self.expect(rf"serving {value} as (\d+)\.")[1])


@pytest.fixture(scope="module")
def node():
    with running_threaded_node() as node:
        node.write("sys/mounts/kv", type="kv")
        yield node


@pytest.fixture
def terminal(node, tmp_path):
    node.write("kv/app", A="0")
    (tmp_path / "server.py").write_text(SERVER)
    (tmp_path / "package.json").write_text(json.dumps({"scripts": {"start": SERVE}}))
    (tmp_path / ".npmrc").write_text("update-notifier=false\noffline=true\n")
    (tmp_path / "Makefile").write_text(f"serve:\n\ttrue && {SERVE}\n")
    (tmp_path / "start.sh").write_text(f'{SERVE} "$@"\necho done\n')
    (tmp_path / "start.sh").chmod(0o700)
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "PS1": "prompt>", "TERM": "dumb"}
    environment |= {"VAULT_ADDR": node.address, "VAULT_TOKEN": "root"}
    controller, device = pty.openpty()
    command = ["env", "--default-signal", "setsid", "--ctty", "bash", "--norc", "--noediting", "-i"]
    with subprocess.Popen(command, stdin=device, stdout=device, stderr=device, env=environment, cwd=tmp_path):
        os.close(device)
        try:
            yield Terminal(controller)
        finally:
            os.close(controller)


@pytest.mark.parametrize(
    "launcher",
    [
        "make",
        *(pytest.param(line, marks=pytest.mark.slow) for line in ("npm start", "./start.sh", "sh start.sh | cat")),
    ],
)
def test_server_is_replaced_and_keeps_the_terminal(node, terminal, launcher):
    if launcher == "npm start" and not shutil.which("npm"):
        pytest.skip("needs npm")
    terminal.type(f"{RUN} {launcher}\n")
    server = terminal.expect_server(0)
    for value in "12":
        node.write("kv/app", A=value)
        terminal.expect("handled 15")
        previous_server = server
        server = terminal.expect_server(value)
        assert not previous_server.exists()
        terminal.type("\x1a")
        terminal.expect("(?s)Stopped.*prompt>")
        wait_for(lambda: "State:\tT" in (server / "status").read_text())
        terminal.type("fg\nhello\n")
        terminal.expect("read hello")
    terminal.type("\x03")
    terminal.expect("(?s)handled 2.*prompt>")
    assert not server.exists()


@pytest.mark.slow
def test_keys_work_while_a_restart_waits_for_a_server_that_ignores_signals(node, terminal):
    terminal.type(f"{RUN} ./start.sh stubborn\n")
    server = terminal.expect_server(0)
    node.write("kv/app", A="1")
    terminal.expect("handled 15")
    terminal.type("\x1a")
    terminal.expect("(?s)Stopped.*prompt>")
    wait_for(lambda: "State:\tT" in (server / "status").read_text())
    terminal.type("fg\nhello\n")
    terminal.expect("read hello")
    terminal.type("\x03")
    terminal.expect("handled 2")
    terminal.type("\x03")
    assert "Killing" not in terminal.expect("(?s).*prompt>")[0]
    assert not server.exists()


@pytest.mark.slow
def test_restart_spares_a_child_that_the_command_inherited_from_the_shell(node, terminal):
    terminal.type(f"{RUN} ./start.sh > >(cat)\n")
    terminal.expect_server(0)
    node.write("kv/app", A="1")
    server = terminal.expect_server(1)
    terminal.type("\x04")
    terminal.expect("prompt>")
    assert not server.exists()
