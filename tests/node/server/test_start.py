"""The server process: its output, signals and exit status."""

import asyncio
import json
import re
import secrets
import signal
import socket
import ssl
import subprocess
import sys
import threading
import urllib.request

import pytest
from support.fakes.consul import FakeConsul
from support.fakes.vault import running_fake
from support.servers.server import clean_environment

from strongroom_node.server.start import start_unless_stopped

pytestmark = pytest.mark.integration

SECONDS_MAX = 120


class Process:
    """Runs `python -m strongroom_node server ...` and collects its stdout and stderr."""

    def __init__(self, home, *arguments, **environment):
        self.home = home
        command = [sys.executable, "-m", "strongroom_node", "server", *arguments]
        self.popen = subprocess.Popen(
            command,
            cwd=home,
            env=clean_environment(home, environment),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.output = ""
        self._changed = threading.Condition()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self):
        for line in self.popen.stdout:
            with self._changed:
                self.output += line
                self._changed.notify_all()
        with self._changed:
            self._changed.notify_all()

    def wait_for(self, text):
        with self._changed:
            is_ready = self._changed.wait_for(
                lambda: text in self.output or self.popen.poll() is not None, timeout=SECONDS_MAX
            )
        assert is_ready, self.output
        assert text in self.output, self.output

    def read_rest_of_line(self, text):
        """Return the rest of the output line that follows `text`."""
        self.wait_for(text)
        self.wait_for("Development mode should NOT")
        return self.output.split(text)[1].split("\n")[0].strip()

    def terminate(self, number=signal.SIGTERM):
        if self.popen.poll() is None:
            self.popen.send_signal(number)
        return self.finish()

    def finish(self):
        status = self.popen.wait(SECONDS_MAX)
        self._reader.join(SECONDS_MAX)
        self.popen.stdout.close()
        return status


@pytest.fixture
def start(tmp_path):
    started = []

    def start_process(*arguments, **environment):
        process = Process(tmp_path, *arguments, **environment)
        started.append(process)
        return process

    yield start_process
    for process in started:
        if process.popen.poll() is None:
            process.popen.kill()
            process.finish()


def get_json(url, token, context=None):
    request = urllib.request.Request(url, headers={"X-Vault-Token": token})
    with urllib.request.urlopen(request, timeout=SECONDS_MAX, context=context) as response:
        return json.load(response)


def test_dev_server_starts_stores_its_token_and_exits_cleanly(start, tmp_path):
    server = start("-dev", "-dev-listen-address=127.0.0.1:0")
    token = server.read_rest_of_line("Root Token: ")
    address = server.read_rest_of_line("export VAULT_ADDR='").rstrip("'")
    assert token.startswith("hvs.")
    assert server.read_rest_of_line("Unseal Key: ")
    assert (tmp_path / ".vault-token").read_text() == token
    assert (tmp_path / ".vault-token").stat().st_mode & 0o777 == 0o600
    assert get_json(f"{address}/v1/auth/token/lookup-self", token)["data"]["policies"] == ["root"]
    assert server.terminate() == 0
    assert "==> Vault server started! Log data will stream in below:" in server.output
    assert "==> Vault shutdown triggered" in server.output


@pytest.mark.parametrize("is_abstract", [False, True])
def test_systemd_is_notified_of_ready_reloading_and_stopping(start, tmp_path, is_abstract):
    path = f"@strongroom-{secrets.token_hex(8)}" if is_abstract else str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(path.replace("@", "\0", 1))
        systemd.settimeout(SECONDS_MAX)
        (tmp_path / "server.hcl").write_text(
            'storage "inmem" {}\nlistener "tcp" { address = "127.0.0.1:0" tls_disable = true }\n'
        )
        server = start("-config=server.hcl", NOTIFY_SOCKET=path)
        messages = iter(lambda: systemd.recv(1000), None)
        states = (message for message in messages if not message.startswith((b"STATUS=", b"WATCHDOG=")))
        assert [next(messages) for _ in range(3)] == [b"READY=1", b"WATCHDOG=1", b"STATUS=not initialized"]
        server.popen.send_signal(signal.SIGHUP)
        assert re.fullmatch(rb"RELOADING=1\nMONOTONIC_USEC=\d+", next(states))
        assert next(states) == b"READY=1"
        assert server.terminate() == 0
        assert next(states) == b"STOPPING=1"


def test_server_is_registered_in_consul_while_it_runs(start, tmp_path):
    fake = FakeConsul()
    with running_fake(vault=fake):
        (tmp_path / "server.hcl").write_text(
            'storage "inmem" {}\nlistener "tcp" { address = "127.0.0.1:0" tls_disable = true }\n'
            f'api_addr = "http://one:8200"\nservice_registration "consul" {{ address = "{fake.address}" }}\n'
        )
        server = start("-config=server.hcl")
        with fake.changed:
            assert fake.changed.wait_for(lambda: "vault:one:8200" in fake.services, SECONDS_MAX), server.output
            assert fake.status("vault:one:8200:vault-sealed-check") == "critical"
        assert server.terminate() == 0
        assert fake.services == {}


def test_kubernetes_registration_outside_a_pod_stops_the_start(start, tmp_path):
    (tmp_path / "server.hcl").write_text(
        'storage "inmem" {}\nlistener "tcp" { address = "127.0.0.1:0" tls_disable = true }\n'
        'api_addr = "http://one:8200"\nservice_registration "kubernetes" {}\n'
    )
    server = start("-config=server.hcl")
    assert server.finish() == 1
    assert "namespace or VAULT_K8S_NAMESPACE must be set" in server.output


def test_address_in_use_is_reported_and_exits_with_1(start):
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        server = start("-dev", f"-dev-listen-address={address}")
        assert server.finish() == 1
    assert f"error starting the server: {address}: Address already in use" in server.output


def test_dev_flags_set_the_root_token_skip_storing_it_and_enable_tls(start, tmp_path):
    server = start(
        "-dev", "-dev-root-token-id=mine", "-dev-no-store-token", "-dev-tls", "-dev-listen-address=127.0.0.1:0"
    )
    ca_file = server.read_rest_of_line("export VAULT_CACERT='").rstrip("'")
    address = server.read_rest_of_line("export VAULT_ADDR='").rstrip("'")
    assert address.startswith("https://")
    context = ssl.create_default_context(cafile=ca_file)
    assert get_json(f"{address}/v1/auth/token/lookup-self", "mine", context)["data"]["path"] == "auth/token/create"
    assert not (tmp_path / ".vault-token").exists()
    assert server.terminate(signal.SIGINT) == 0


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('storage "inmem" {}\nlistener "tcp" {\n', "server.hcl:3:"),
        ('storage "inmem" {}\nlistener "tcp" { tls_disable = true }\nmax_lease_ttl = "soon"\n', "server.hcl:3:17"),
        ('listener "tcp" { tls_disable = true }\n', "A storage backend must be specified"),
    ],
)
def test_invalid_configuration_exits_with_1_and_reports_the_error_location(start, tmp_path, text, message):
    (tmp_path / "server.hcl").write_text(text)
    server = start("-config=server.hcl")
    assert server.finish() == 1
    assert message in server.output
    assert "Traceback" not in server.output


def test_second_server_cannot_open_the_store_and_sighup_reloads_the_first(start, tmp_path):
    text = 'storage "file" { path = "data" }\nlistener "tcp" { address = "127.0.0.1:0" tls_disable = true }\n'
    (tmp_path / "server.hcl").write_text(text + 'pid_file = "pid"\n')
    (tmp_path / "other.hcl").write_text(text)
    server = start("-config=server.hcl")
    server.wait_for("==> Vault server started!")
    assert (tmp_path / "pid").read_text() == f"{server.popen.pid}\n"

    second = start("-config=other.hcl")
    assert second.finish() == 1
    assert "Traceback" not in second.output

    (tmp_path / "server.hcl").write_text(text + 'log_level = "debug"\n')
    server.popen.send_signal(signal.SIGHUP)
    server.wait_for("configuration reloaded")
    assert server.terminate() == 0
    assert not (tmp_path / "pid").exists()


def test_recovery_mode_is_rejected(start):
    server = start("-dev", "-recovery")
    assert server.finish() == 1
    assert "recovery mode" in server.output


class StartingNode:
    """A node whose start waits for an external system."""

    def __init__(self):
        self.shutdown_requested = asyncio.Event()
        self.result = asyncio.get_running_loop().create_future()
        self.was_cancelled = False

    async def start(self):
        try:
            return await self.result
        except asyncio.CancelledError:
            self.was_cancelled = True
            raise


async def test_blocked_startup_is_cancelled_by_a_shutdown_request():
    node = StartingNode()
    asyncio.get_running_loop().call_soon(node.shutdown_requested.set)
    assert await start_unless_stopped(node) is None
    assert node.was_cancelled


async def test_start_unless_stopped_returns_the_result_or_raises_the_error():
    node = StartingNode()
    node.result.set_result("share")
    assert await start_unless_stopped(node) == "share"
    failing = StartingNode()
    failing.result.set_exception(OSError("no port"))
    with pytest.raises(OSError, match="no port"):
        await start_unless_stopped(failing)


HANGUP_BEFORE_STEP = """
import asyncio, os, pathlib, signal, sys
from strongroom_node.config.options import ServerOptions
from strongroom_node.server import start

def hang_up_before(name):
    step = getattr(start.ServerNode, name)
    def hang_up(node, *arguments):
        pathlib.Path("extra.hcl").write_text('log_level = "error"')
        os.kill(int(pathlib.Path("pid").read_text()), signal.SIGHUP)
        return step(node, *arguments)
    setattr(start.ServerNode, name, hang_up)

async def start_and_stop(node):
    global started_node
    started_node = node
    unseal_key = await node.start()
    if sys.argv[1] == "ready":  # the loop queues the handler behind the task that completes the start
        pathlib.Path("extra.hcl").write_text('log_level = "error"')
        os.kill(os.getpid(), signal.SIGHUP)
        await asyncio.sleep(0)
    asyncio.get_running_loop().call_later(0.01, node.shutdown_requested.set)
    return unseal_key

if sys.argv[1] != "ready":
    hang_up_before(sys.argv[1])
start.start_unless_stopped = start_and_stop
status = start.run(ServerOptions(config_paths=("extra.hcl",), dev=True, dev_listen_address="127.0.0.1:0"))
print("level:", started_node.config.log_level)
raise SystemExit(status)
"""


@pytest.mark.parametrize(
    ("step", "level"), [("__init__", "error"), ("start", "error"), ("ready", "error"), ("stop", "info")]
)
def test_sighup_reloads_the_configuration_of_a_starting_server_but_not_of_a_stopping_one(tmp_path, step, level):
    (tmp_path / "extra.hcl").write_text('log_level = "info"\npid_file = "pid"')
    process = subprocess.run(
        [sys.executable, "-c", HANGUP_BEFORE_STEP, step],
        cwd=tmp_path,
        env=clean_environment(tmp_path),
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        check=False,
    )
    assert (process.returncode, f"level: {level}" in process.stdout) == (0, True), process.stdout + process.stderr
