"""Real server processes for tests: started on a free loopback port, stopped by process id.

`STRONGROOM_TEST_BINARY` replaces the program, so that a test can be run against another server with the same command line and API
(`STRONGROOM_TEST_BINARY=.venv/bin/bao`): what fails there is a mistake of the test.
"""

import getpass
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

ROOT_TOKEN = "root"
START_SECONDS_MAX = 120.0  # allows for a busy machine
STOP_SECONDS_MAX = 60.0
POLL_SECONDS = 0.05
START_ATTEMPTS = 3  # another process may take a free port before the server binds it
PORTS = range(10_000, 30_000)
_PORT_COUNTER = Path(tempfile.gettempdir(), f"strongroom-test-ports-{getpass.getuser()}")
_PORT_STRIDE = 7919  # a prime; a server may also take the port after its own

# The command in the directory of the running interpreter, so that no activated environment is needed.
BINARY = Path(os.environ.get("STRONGROOM_TEST_BINARY") or Path(sys.executable).with_name("strongroom")).absolute()
DEV_ARGUMENTS = f"server -dev -dev-root-token-id={ROOT_TOKEN} -dev-listen-address=127.0.0.1:{{port}}"
PRODUCTION_CONFIGURATION = """
storage "raft" {{
  path    = "{data}"
  node_id = "one"
}}
listener "tcp" {{
  address         = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_disable     = true
}}
api_addr     = "http://127.0.0.1:{port}"
cluster_addr = "https://127.0.0.1:{cluster_port}"
"""


class ServerDidNotStart(Exception):
    """The process exited or did not respond in time. The message holds the tail of its log."""


@dataclass(frozen=True, slots=True)
class Server:
    """A running server process that listens at `address`."""

    address: str
    token: str
    process: subprocess.Popen[bytes]
    home: Path

    @property
    def log(self) -> str:
        return (self.home / "server.log").read_text(errors="replace")


def free_port() -> int:
    """Return a free loopback port below the ephemeral range, so that no client connection takes it."""
    while True:
        port = PORTS[_increment_port_counter() * _PORT_STRIDE % len(PORTS)]
        with socket.socket() as listener, suppress(OSError):
            listener.bind(("127.0.0.1", port))
            return port


def _increment_port_counter() -> int:
    """Return a number that no other test process gets. A port looks free until its server has started."""
    with _PORT_COUNTER.open("ab", buffering=0) as file:
        file.write(b".")
        return file.tell()


def clean_environment(home: Path, extra: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return a clean environment: an empty HOME, and no VAULT_* or BAO_* variable except VAULT_WORKERS."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("VAULT_", "BAO_"))}
    if "VAULT_WORKERS" in os.environ:
        kept["VAULT_WORKERS"] = os.environ["VAULT_WORKERS"]
    return {**kept, "HOME": str(home), **(extra or {})}


@contextmanager
def create_offline_environment() -> Iterator[dict[str, str]]:
    """Yield variables with which HTTP clients reach only loopback: their proxy is a port that accepts no connection."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        proxy = f"http://127.0.0.1:{reserved.getsockname()[1]}"
        proxies = {"HTTP_PROXY": proxy, "HTTPS_PROXY": proxy, "NO_PROXY": "127.0.0.1"}
        lower_case = {name.lower(): value for name, value in proxies.items()}
        yield {**proxies, **lower_case, "AWS_EC2_METADATA_DISABLED": "true", "CHECKPOINT_DISABLE": "1"}


@contextmanager
def running_dev(
    environment: Mapping[str, str] | None = None, binary: Path = BINARY, configuration: Path | None = None
) -> Iterator[Server]:
    """Run an unsealed in-memory server with the root token `root` until the block exits."""
    flags = [f"-config={configuration}"] if configuration else []
    with (
        tempfile.TemporaryDirectory(prefix="strongroom-test-") as folder,
        _running([f"{binary}", *DEV_ARGUMENTS.split(), *flags], Path(folder), environment) as server,
    ):
        yield server


@contextmanager
def running_production(folder: Path, extra_configuration: str = "", binary: Path = BINARY) -> Iterator[Server]:
    """Run a server with a configuration file and durable storage below `folder`. Existing data is kept."""
    data = folder / "data"
    data.mkdir(mode=0o700, parents=True, exist_ok=True)
    with _running([f"{binary}", "server", f"-config={folder}/server.hcl"], folder, None, extra_configuration) as server:
        yield server


@contextmanager
def _running(
    command: list[str], home: Path, environment: Mapping[str, str] | None, configuration: str | None = None
) -> Iterator[Server]:
    server = _start_with_retries(command, home, environment, configuration)
    try:
        yield server
    finally:
        stop(server.process)


def _start_with_retries(
    command: list[str], home: Path, environment: Mapping[str, str] | None, configuration: str | None
) -> Server:
    for attempt in range(START_ATTEMPTS):
        port = free_port()
        if configuration is not None:
            text = PRODUCTION_CONFIGURATION.format(port=port, cluster_port=free_port(), data=home / "data")
            (home / "server.hcl").write_text(text + configuration)
        try:
            return _start([part.format(port=port) for part in command], port, home, environment)
        except ServerDidNotStart as error:
            if attempt == START_ATTEMPTS - 1 or "in use" not in str(error):
                raise
    raise AssertionError("unreachable")


def _start(command: list[str], port: int, home: Path, environment: Mapping[str, str] | None) -> Server:
    with (home / "server.log").open("wb") as log:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
            cwd=home,
            env=clean_environment(home, environment),
            start_new_session=True,
        )
    server = Server(f"http://127.0.0.1:{port}", ROOT_TOKEN, process, home)
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline:
        if is_responding(server.address):
            return server
        if exits_within(process, POLL_SECONDS):
            raise ServerDidNotStart(f"the server ended with status {process.returncode}:\n{server.log[-2000:]}")
    stop(process)
    raise ServerDidNotStart(f"no answer in {START_SECONDS_MAX:.0f} s:\n{server.log[-2000:]}")


def is_responding(address: str) -> bool:
    """Return whether a server responds to HTTP at the address, even if it is sealed or uninitialized."""
    try:
        with urllib.request.urlopen(f"{address}/v1/sys/health", timeout=1):
            return True
    except urllib.error.HTTPError as error:
        error.close()
        return True
    except OSError:
        return False


def exits_within(process: subprocess.Popen[bytes], seconds: float) -> bool:
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


def stop(process: subprocess.Popen[bytes]) -> int:
    """Terminate the process, kill it after a timeout, and return its exit status."""
    if process.poll() is None:
        process.send_signal(signal.SIGTERM)
        if not exits_within(process, STOP_SECONDS_MAX):
            process.kill()
    return process.wait(STOP_SECONDS_MAX)
