"""HAProxy and nginx with the files of `deploy/balancers`. Only their addresses are replaced."""

import re
import socket
import subprocess
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from support.harness.polling import wait_for
from support.servers.debian import PROJECT, Package, package
from support.servers.server import free_port, stop

HAPROXY_CONFIGURATION = PROJECT / "deploy/balancers/haproxy.cfg"
NGINX_CONFIGURATION = PROJECT / "deploy/balancers/nginx.conf"
SERVER_NAMES = ("one", "two", "three")


class Balancer:
    def __init__(self, log: Path) -> None:
        self.log = log
        self.port = free_port()
        self.address = f"https://127.0.0.1:{self.port}"


class HAProxy(Balancer):
    def __init__(self, log: Path) -> None:
        super().__init__(log)
        self.admin_port = free_port()

    def block_clients(self) -> None:
        self._run_for_each_server("disable server")
        self._run_for_each_server("shutdown sessions server")

    def admit_clients(self) -> None:
        self._run_for_each_server("enable server")

    def _run_for_each_server(self, command: str) -> None:
        with socket.create_connection(("127.0.0.1", self.admin_port)) as connection, connection.makefile() as output:
            connection.sendall(("; ".join(f"{command} nodes/{name}" for name in SERVER_NAMES) + "\n").encode())
            assert not output.read().strip()


@contextmanager
def running_haproxy(
    directory: Path,
    endpoints: Sequence[str] = (),
    *,
    configuration: Path = HAPROXY_CONFIGURATION,
    replacements: Mapping[str, str] | None = None,
) -> Iterator[HAProxy]:
    """Run HAProxy with an admin socket. `endpoints` are the nodes' `host:port`, unless the file already has them."""
    balancer, haproxy = HAProxy(directory / "haproxy.log"), package("haproxy")
    replacements = {
        "bind :8200": f"bind 127.0.0.1:{balancer.port}",
        "127.0.0.1:8405": f"127.0.0.1:{free_port()}",
        "\nglobal\n": f"\nglobal\n    stats socket ipv4@127.0.0.1:{balancer.admin_port} level admin\n",
        **_map_examples(8200, endpoints),
        **(replacements or {}),
    }
    file = _write_configuration(configuration, directory, replacements)
    with _running(balancer, haproxy, ["-db", "-f", file]):
        yield balancer


@contextmanager
def running_nginx(directory: Path, endpoints: Sequence[str], second_endpoints: Sequence[str]) -> Iterator[Balancer]:
    """Run nginx. The arguments are the `host:port` of each node's first listener, and of its listener for nginx."""
    balancer, nginx = Balancer(directory / "nginx.log"), package("nginx")
    replacements = {
        "listen 8200": f"listen 127.0.0.1:{balancer.port}",
        **_map_examples(8200, endpoints),
        **_map_examples(8202, second_endpoints),
    }
    file = _write_configuration(NGINX_CONFIGURATION, directory, replacements)
    prefix = nginx.path("/usr/share/nginx")  # the default of Debian's build
    with _running(
        balancer, nginx, ["-p", prefix, "-e", "stderr", "-c", file, "-g", f"daemon off; pid {directory}/nginx.pid;"]
    ):
        yield balancer


def render_nginx_listener(endpoint: str, directory: Path, balancer_host: str) -> str:
    """Return the listener that the comment in nginx's file prescribes. `directory` has `crt.pem` and `key.pem`."""
    (stanza,) = re.findall(r'(?s)\n(#   listener "tcp" \{.*?\n#   \}\n)', NGINX_CONFIGURATION.read_text())
    replacements = {
        ":8202": endpoint,
        "/etc/strongroom/tls.pem": f"{directory}/crt.pem",
        "/etc/strongroom/tls.key": f"{directory}/key.pem",
        "ADDRESS OF THIS MACHINE": balancer_host,
    }
    return _replace_all(textwrap.dedent(re.sub(r"(?m)^#", "", stanza)), replacements)


def _map_examples(port: int, endpoints: Sequence[str]) -> dict[str, str]:
    examples = [f"{name}.example.com:{port}" for name in SERVER_NAMES]
    return dict(zip(examples, endpoints, strict=True)) if endpoints else {}


def _replace_all(text: str, replacements: Mapping[str, str]) -> str:
    for old, new in replacements.items():
        assert old in text
        text = text.replace(old, new)
    return text


def _write_configuration(source: Path, directory: Path, replacements: Mapping[str, str]) -> Path:
    file = directory / source.name
    file.write_text(_replace_all(source.read_text(), replacements))
    return file


@contextmanager
def _running(balancer: Balancer, program: Package, arguments: Sequence[str | Path]) -> Iterator[None]:
    def is_listening() -> bool:
        assert process.poll() is None, balancer.log.read_text()
        with suppress(OSError), socket.create_connection(("127.0.0.1", balancer.port), 1):
            return True
        return False

    with balancer.log.open("wb") as log:
        process = subprocess.Popen([program.program, *arguments], env=program.environment, stdout=log, stderr=log)
    try:
        wait_for(is_listening, balancer.log.read_text)
        yield
    finally:
        stop(process)
