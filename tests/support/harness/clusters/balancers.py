"""HAProxy and nginx with the files of `deploy/balancers`. Only their addresses are replaced."""

import csv
import re
import socket
import subprocess
import tempfile
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from support.harness.polling import wait_for
from support.servers.debian import PROJECT, package
from support.servers.server import free_port, stop

HAPROXY_CONFIGURATION = PROJECT / "deploy/balancers/haproxy.cfg"
NGINX_CONFIGURATION = PROJECT / "deploy/balancers/nginx.conf"
MANUAL_PAGE = PROJECT / "docs/operations/load-balancers.md"
SERVER_NAMES = ("one", "two", "three")
BACKENDS = ("nodes", "fallback")


class Balancer:
    def __init__(self, log: Path, port: int = 0) -> None:
        self.log = log
        self.port = port or free_port()
        self.address = f"https://127.0.0.1:{self.port}"


class HAProxy(Balancer):
    def __init__(self, log: Path, server_count: int, port: int = 0) -> None:
        super().__init__(log, port)
        self.admin_port = free_port()
        self.server_names = [*SERVER_NAMES, *map(str, range(len(SERVER_NAMES) + 1, server_count + 1))][:server_count]

    def block_clients(self, *server_names: str) -> None:
        """Disable the named servers, or else all, and close their connections."""
        self._change_servers("disable server", server_names)
        self._change_servers("shutdown sessions server", server_names)

    def admit_clients(self, *server_names: str) -> None:
        self._change_servers("enable server", server_names)

    def run_command(self, command: str) -> str:
        """Send a command to the admin socket, and return its output."""
        with socket.create_connection(("127.0.0.1", self.admin_port)) as connection, connection.makefile() as output:
            connection.sendall(f"{command}\n".encode())
            return output.read().strip()

    def wait_for_addresses(self, addresses: Sequence[str | None]) -> None:
        """Wait until the servers of both backends pass their checks at these IP addresses. None is a server that fails."""
        wait_for(lambda: all(self._list_addresses(name) == list(addresses) for name in BACKENDS), self.log.read_text)

    def _list_addresses(self, backend: str) -> list[str | None]:
        rows = csv.DictReader(self.run_command(f"show stat {backend} 4 -1").splitlines())  # 4: only the servers
        return [
            row["addr"].rpartition(":")[0] if row["status"] == "UP" and row["check_code"] == "200" else None
            for row in rows
        ]

    def _change_servers(self, command: str, server_names: Sequence[str]) -> None:
        servers = [f"{backend}/{name}" for backend in reversed(BACKENDS) for name in server_names or self.server_names]
        output = self.run_command("; ".join(f"{command} {server}" for server in servers))
        assert not output, output


@contextmanager
def running_haproxy(
    directory: Path,
    endpoints: Sequence[str] = (),
    *,
    configuration: Path = HAPROXY_CONFIGURATION,
    replacements: Mapping[str, str] | None = None,
    instances: int = 1,
    prefix: Sequence[str] = (),
    port: int = 0,
) -> Iterator[HAProxy]:
    """Run HAProxy with an admin socket. `endpoints` are the nodes' `host:port`, unless the file already has them.

    Several `instances` share all ports, so an admin command reaches only one. `prefix` is prepended to their command.
    """
    balancer = HAProxy(directory / "haproxy.log", len(endpoints or SERVER_NAMES), port)
    text = configuration.read_text().replace("127.0.0.1:8405", f"127.0.0.1:{free_port()}")
    text = text.replace("bind 127.0.0.1:8200", "bind :8200")  # from `operator new-cluster -local`
    if endpoints:
        # Every backend has the same lines.
        ((lines, options),) = set(re.findall(r"(    server one +\S+ +(.*)\n(?:    server .*\n)*)", text))
        servers = zip(balancer.server_names, endpoints, strict=True)
        text = text.replace(lines, "".join(f"    server {name} {endpoint} {options}\n" for name, endpoint in servers))
    text += f"global\n    stats socket ipv4@127.0.0.1:{balancer.admin_port} level admin\n"
    file = directory / "haproxy.cfg"
    file.write_text(_replace_all(text, {"bind :8200": f"bind 127.0.0.1:{balancer.port}", **(replacements or {})}))
    haproxy = package("haproxy")
    with _running(balancer, [*prefix, haproxy.program, "-db", "-f", file], haproxy.environment, instances):
        yield balancer


@contextmanager
def running_nginx(
    directory: Path,
    endpoints: Sequence[str] = (),
    second_endpoints: Sequence[str] = (),
    *,
    configuration: Path = NGINX_CONFIGURATION,
    prefix: Sequence[str] = (),
) -> Iterator[Balancer]:
    """Run nginx. The endpoints are the `host:port` of each node's first listener, and of its listener for nginx."""
    balancer, nginx = Balancer(directory / "nginx.log"), package("nginx")
    replacements = {
        "listen 8200": f"listen 127.0.0.1:{balancer.port}",
        **_map_examples(8200, endpoints),
        **_map_examples(8202, second_endpoints),
    }
    file = directory / "nginx.conf"
    file.write_text(_replace_all(configuration.read_text(), replacements))
    home = nginx.path("/usr/share/nginx")  # the default of Debian's build
    options = ["-p", home, "-e", "stderr", "-c", file, "-g", f"daemon off; pid {directory}/nginx.pid;"]
    with _running(balancer, [*prefix, nginx.program, *options], nginx.environment):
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


@contextmanager
def running_terminating_nginx(directory: Path, ports: Sequence[int]) -> Iterator[Balancer]:
    """Run the manual's nginx that terminates TLS. `directory` has a cluster's files, `proxy.pem` and `proxy.key`."""
    with tempfile.TemporaryDirectory() as run_directory:
        Path(run_directory).chmod(0o755)  # the workers of a root nginx run as another user
        # Debian's defaults exist only if the package is installed.
        modules = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        temp_paths = "".join(f"{module}_temp_path {run_directory}/{module};" for module in modules)
        replacements = {
            "/run/": f"{run_directory}/",
            "http {": f"http {{ {temp_paths}",
            "/etc/nginx/tls.pem": f"{directory}/crt.pem",
            "/etc/nginx/tls.key": f"{directory}/key.pem",
            "/etc/nginx": str(directory),
            "vault.example.com": "localhost",
            **_map_examples(8203, [f"127.0.0.1:{ports[index % len(ports)]}" for index in range(len(SERVER_NAMES))]),
        }
        file = Path(run_directory, "terminating.conf")
        file.write_text(_replace_all(_read_terminating_block("nginx"), replacements))
        with running_nginx(file.parent, configuration=file) as balancer:
            yield balancer


def render_terminated_listener(port: int, directory: Path) -> str:
    """Return the manual's listener for that nginx. `directory` has a cluster's files and `proxy-ca.pem`."""
    replacements = {
        ":8203": f"127.0.0.1:{port}",
        "10.0.0.5": "127.0.0.1",
        "tls.pem": "crt.pem",
        "tls.key": "key.pem",
        "/etc/strongroom": str(directory),
    }
    return _replace_all(_read_terminating_block("hcl"), replacements)


def _read_terminating_block(language: str) -> str:
    section = MANUAL_PAGE.read_text().partition("## A proxy that terminates TLS")[2]
    return section.partition(f"```{language}\n")[2].partition("```")[0]


def _map_examples(port: int, endpoints: Sequence[str]) -> dict[str, str]:
    examples = [f"{name}.example.com:{port}" for name in SERVER_NAMES]
    return dict(zip(examples, endpoints, strict=True)) if endpoints else {}


def _replace_all(text: str, replacements: Mapping[str, str]) -> str:
    for old, new in replacements.items():
        assert old in text
        text = text.replace(old, new)
    return text


@contextmanager
def _running(
    balancer: Balancer, command: Sequence[str | Path], environment: Mapping[str, str], instances: int = 1
) -> Iterator[None]:
    def is_listening() -> bool:
        assert all(process.poll() is None for process in processes), balancer.log.read_text()
        with suppress(OSError), socket.create_connection(("127.0.0.1", balancer.port), 1):
            return True
        return False

    processes = []
    with balancer.log.open("wb") as log, ExitStack() as stack:
        for _ in range(instances):
            processes.append(subprocess.Popen(command, env=environment, stdout=log, stderr=log))
            stack.callback(stop, processes[-1])
        wait_for(is_listening, balancer.log.read_text)
        yield
