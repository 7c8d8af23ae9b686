"""Real programs through each kind of broker, in a network namespace that has only loopback.

`python -m support.broker.programs DIRECTORY GH` prints a JSON object with each case and its failure, or "".
The upstream demands the key. It has the names of real services, which only a fake company's proxy resolves.
"""

import asyncio
import base64
import gzip
import io
import json
import os
import re
import ssl
import subprocess
import sys
import tarfile
import threading
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.request import urlopen

from support.broker.fakes import CompanyProxy, create_ca, create_server_context, write_server_identity
from support.harness.clients.agents import Application, agent_process
from support.servers.network_namespace import enter_loopback_only
from support.servers.server import BINARY, free_port, running_dev

from strongroom_node.broker.manifest import BUNDLE_VARIABLES

MODES = ("local", "shared", "remote")
CHECKS = ("curl", "requests", "git", "gh", "npm", "events", "truncation", "other_hosts", "memory")
KEY = "MARKED-key-0123456789"
HOSTS = ("api.github.com", "github.com", "registry.npmjs.org", "other.test")
MEBIBYTE = 1 << 20
TRANSFER_MEBIBYTES = 256
GROWTH_MEBIBYTES_MAX = 32
TIMEOUT_SECONDS = 120
SERVICES = """
service "api" {{ host = "api.github.com" {secret} env = ["GH_TOKEN"] }}
service "git" {{ host = "github.com/shop/*" {secret} username = "x-access-token" }}
service "npm" {{ host = "registry.npmjs.org" {secret} }}
service "direct" {{ host = "localhost:{port}" {secret} }}
"""
READ_EVENTS = """
import requests
for line in requests.get("https://api.github.com/events", stream=True).iter_lines(None):
    print(line.decode())
    requests.post("https://api.github.com/acknowledge").raise_for_status()
"""


def build_package() -> bytes:
    content, archive = json.dumps({"name": "@shop/cart", "version": "1.0.0"}).encode(), io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        member = tarfile.TarInfo("package/package.json")
        member.size = len(content)
        tar.addfile(member, io.BytesIO(content))
    return gzip.compress(archive.getvalue())


class Upstream(BaseHTTPRequestHandler):
    """A little of GitHub and of npm's registry, with `git http-backend`."""

    protocol_version = "HTTP/1.1"
    acknowledgements = threading.Semaphore(0)

    def log_message(self, *_) -> None:
        pass

    def iterate_body(self) -> Iterator[bytes]:
        if "Transfer-Encoding" in self.headers:
            while size := int(self.rfile.readline(), 16):
                yield self.rfile.read(size + 2)[:-2]
            self.rfile.readline()
        for remaining in range(int(self.headers.get("Content-Length", 0)), 0, -MEBIBYTE):
            yield self.rfile.read(min(remaining, MEBIBYTE))

    def respond(self, body, status=200, content_type="application/json", length=None) -> None:
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(length or len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        host, authorization = self.headers["Host"], self.headers.get_all("Authorization")
        basic = "Basic " + base64.b64encode(f"x-access-token:{KEY}".encode()).decode()
        if host == "other.test":
            self.respond({"authorization": authorization})
        elif authorization != [basic if host == "github.com" else f"Bearer {KEY}"]:
            self.respond({"message": "Bad credentials"}, 401)
        elif host == "github.com":
            self.serve_git()
        else:
            self.serve_api(sum(map(len, self.iterate_body())))

    do_POST = do_PUT = do_GET

    def serve_api(self, size: int) -> None:
        match self.path:
            case "/@shop%2fcart":
                version = {"name": "@shop/cart", "version": "1.0.0"}
                version["dist"] = {"tarball": "https://registry.npmjs.org/@shop/cart/-/cart-1.0.0.tgz"}
                self.respond({"name": "@shop/cart", "dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": version}})
            case "/@shop/cart/-/cart-1.0.0.tgz":
                self.respond(build_package(), content_type="application/octet-stream")
            case "/graphql":
                self.respond({"data": {"viewer": {"login": "ann"}}})
            case "/large":
                self.respond(b"", length=TRANSFER_MEBIBYTES * MEBIBYTE)
                for _ in range(TRANSFER_MEBIBYTES):
                    self.wfile.write(bytes(MEBIBYTE))
            case "/truncated":
                self.respond(b"part", length=99)
                self.close_connection = True
            case "/events":
                self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                for number in range(3):
                    self.wfile.write(b"2\r\n%d\n\r\n" % number)
                    assert self.acknowledgements.acquire(timeout=TIMEOUT_SECONDS)
                self.wfile.write(b"0\r\n\r\n")
            case path:
                if path == "/acknowledge":
                    self.acknowledgements.release()
                self.respond({"login": "ann", "size": size, "echo": self.headers["Authorization"]})

    def serve_git(self) -> None:
        path, _, query = self.path.partition("?")
        variables = {"PATH_INFO": path, "QUERY_STRING": query, "REQUEST_METHOD": self.command, "REMOTE_USER": "ann"}
        variables |= {"GIT_PROJECT_ROOT": str(self.server.directory), "GIT_HTTP_EXPORT_ALL": "1", "PATH": os.defpath}
        variables |= {"HTTP_" + name.upper().replace("-", "_"): value for name, value in self.headers.items()}
        variables["CONTENT_TYPE"] = self.headers.get("Content-Type", "")
        output = subprocess.check_output(["git", "http-backend"], input=b"".join(self.iterate_body()), env=variables)
        head, _, body = output.partition(b"\r\n\r\n")
        self.respond(body, content_type=re.search(r"Content-Type: (.*)", head.decode())[1].strip())


class Programs:
    """The checks, for one kind of broker."""

    def __init__(self, mode: str, directory: Path, prefix: list, environment: dict, port: int, shared_pid: int) -> None:
        self.mode, self.prefix, self.port, self.shared_pid = mode, prefix, port, shared_pid
        self.directory = directory / mode
        self.directory.mkdir()
        self.environment = {**environment, "HOME": str(self.directory)}

    def run(self, script: str, code: int = 0) -> str:
        command = [*self.prefix, "sh", "-ec", script]
        result = subprocess.run(
            command,
            env=self.environment,
            cwd=self.directory,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        assert result.returncode == code, result
        assert KEY not in result.stdout + result.stderr
        return result.stdout

    def check_curl(self) -> None:
        for host in ("api.github.com", f"localhost:{self.port}"):
            response = json.loads(self.run(f"curl -sSf --compressed -d abc https://{host}/user"))
            assert response == {"login": "ann", "size": 3, "echo": "Bearer " + "*" * len(KEY)}

    def check_requests(self) -> None:
        code = 'import requests; print(requests.put("https://api.github.com/a", iter([b"a", b"b"])).json()["size"])'
        assert self.run(f"{sys.executable} -c '{code}'") == "2\n"

    def check_git(self) -> None:
        name = f"shop/{self.mode}.git"
        subprocess.run(["git", "init", "-q", "--bare", "-b", "main", self.directory.parent / name], check=True)
        self.run(f"""
            git clone -q https://github.com/{name} first
            head -c {3 * MEBIBYTE} /dev/urandom > first/large
            git -C first add large
            git -C first -c user.name=Ann -c user.email=ann@example.test commit -qm large
            git -C first push -q origin HEAD:main
            git clone -q https://github.com/{name} second
            cmp first/large second/large
        """)

    def check_gh(self) -> None:
        script = "gh api user --jq .login; gh api graphql -f query='{viewer{login}}' --jq .data.viewer.login"
        assert self.run(script) == "ann\nann\n"

    def check_npm(self) -> None:
        self.run("echo {} > package.json; npm install --no-audit --no-update-notifier @shop/cart")
        assert (self.directory / "node_modules/@shop/cart/package.json").exists()

    def check_events(self) -> None:
        assert self.run(f"{sys.executable} -c '{READ_EVENTS}'") == "0\n1\n2\n"

    def check_truncation(self) -> None:
        self.run("curl -sS https://api.github.com/truncated", code=18)

    def check_other_hosts(self) -> None:
        if self.mode == "shared":
            assert self.run("curl -s -w '%{http_connect}' https://other.test/", code=56) == "403"
        else:
            assert json.loads(self.run("curl -sSf https://other.test/")) == {"authorization": None}

    def check_memory(self) -> None:
        """Compare the brokers' peak memory before and after a transfer in each direction, with a slow reader."""
        size = TRANSFER_MEBIBYTES * MEBIBYTE
        files = [f"/proc/{self.shared_pid}/status"]
        if self.prefix:  # the parent of the program is the supervisor's helper, whose parent is `run`
            files.append("/proc/$(cut -d' ' -f4 /proc/$PPID/stat)/status")
        print_peaks = f"awk '/VmHWM/ {{print $2}}' {' '.join(files)}"
        lines = self.run(f"""
            curl -sSf -o /dev/null https://api.github.com/user
            {print_peaks}
            curl -sSf https://api.github.com/large | (sleep 1; wc -c)
            head -c {size} /dev/zero | curl -sSf -T - https://api.github.com/upload | grep -o {size}
            {print_peaks}
        """).split()
        before, sizes, after = lines[: len(files)], lines[len(files) : -len(files)], lines[-len(files) :]
        assert sizes == [str(size)] * 2
        growth = [(int(new) - int(old)) / 1024 for old, new in zip(before, after, strict=True)]
        print(f"{self.mode}: peaks of {before} KiB grew by {growth} MiB", file=sys.stderr)
        assert max(growth) < GROWTH_MEBIBYTES_MAX


@contextmanager
def running_upstream(directory: Path, context: ssl.SSLContext) -> Iterator[tuple[int, int]]:
    """Yield the ports of the upstream and of the company's proxy. Their threads end with the process."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Upstream)
    server.socket, server.directory = context.wrap_socket(server.socket, server_side=True), directory
    threading.Thread(target=server.serve_forever, daemon=True).start()
    company, loop = CompanyProxy({f"{host}:443": server.server_port for host in HOSTS}), asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    asyncio.run_coroutine_threadsafe(company.open(), loop).result()
    yield server.server_port, company.port
    asyncio.run_coroutine_threadsafe(company.close(), loop).result()


def start_brokers(directory: Path, gh: Path, stack: ExitStack) -> list[Programs]:
    ca, roots = create_ca(directory)
    identity = write_server_identity(ca, directory / "upstream.pem", *HOSTS, "localhost")
    port, company_port = stack.enter_context(running_upstream(directory, create_server_context(identity)))
    server = stack.enter_context(running_dev())
    app = Application(server.address, server.token, directory)
    app.put("key", KEY)
    app.write("sys/policies/acl/caller", policy='path "broker/*" { capabilities = ["read", "update"] }')
    token = app.root.call("PUT", "auth/token/create", {"policies": ["caller"]}).json()["auth"]["client_token"]
    services = SERVICES.format(secret=f'secret = "secret/{app.name}/key" field = "value"', port=port)
    (directory / "broker.hcl").write_text(f"broker {{ {services} }}")

    plain_port, tls_port = free_port(), free_port()
    outbound = {"SSL_CERT_FILE": str(roots), "HTTPS_PROXY": f"http://127.0.0.1:{company_port}"}
    proxies = []
    for address, tls in ((plain_port, ""), (tls_port, f'tls_cert_file = "{identity}" tls_key_file = "{identity}"')):
        block = f'broker {{ address = "127.0.0.1:{address}" ca_key_file = "{directory}/ca.key" {tls} {services} }}'
        config = app.configure(app.auto_auth(), block, name=f"proxy{address}.hcl")
        proxy = stack.enter_context(agent_process(config, command="proxy", **outbound))
        proxy.wait_for(lambda proxy=proxy: "logged in" in proxy.log)
        proxies.append(proxy.process.pid)
    with urlopen(f"http://127.0.0.1:{plain_port}/ca.pem") as response:
        (directory / "ca.pem").write_bytes(response.read())

    common = {"PATH": f"{gh.parent}:{os.environ['PATH']}", "GH_NO_UPDATE_NOTIFIER": "1"}
    user = {**common, **outbound, "VAULT_ADDR": server.address}
    direct = {**common, **dict.fromkeys(BUNDLE_VARIABLES, f"{directory}/ca.pem"), "GH_TOKEN": "placeholder"}
    direct["HTTPS_PROXY"] = f"http://any:{token}@127.0.0.1:{plain_port}"
    local = [BINARY, "run", f"-broker={directory}/broker.hcl", "--"]
    remote = [BINARY, "run", f"-broker=https://localhost:{tls_port}", "--"]
    return [
        Programs("local", directory, local, {**user, "VAULT_TOKEN": server.token}, port, proxies[0]),
        Programs("shared", directory, [], direct, port, proxies[0]),
        Programs("remote", directory, remote, {**user, "VAULT_TOKEN": token}, port, proxies[1]),
    ]


def main() -> None:
    enter_loopback_only("support.broker.programs")
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    failures = {}
    with ExitStack() as stack:
        for programs in start_brokers(Path(sys.argv[1]), Path(sys.argv[2]), stack):
            for check in CHECKS:
                failures[f"{programs.mode}-{check}"] = ""
                try:
                    getattr(programs, f"check_{check}")()
                except Exception:
                    failures[f"{programs.mode}-{check}"] = traceback.format_exc()
    print(json.dumps(failures))


if __name__ == "__main__":
    main()
