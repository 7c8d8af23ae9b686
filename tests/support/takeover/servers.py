"""A real Vault or OpenBao, its backup, and the server that replaces it at the same address."""

import asyncio
import base64
import copy
import json
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from pathlib import Path

import asyncpg
import trustme
from support.servers.conda import find_program
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment, create_offline_environment, free_port, stop
from support.servers.transit_server import running_transit_server

SOURCES = ("vault_raft", "vault_postgresql", "vault_file", "openbao_raft", "openbao_namespace")
"""Vault 2.0.1 with Shamir; with a transit seal; 1.19 after 1.1.3; OpenBao with a static seal; inside a namespace."""

UPGRADED_SOURCE = "vault_upgraded"
"""Vault 1.1.3, then 1.19, then 2.0.1. Only the tests of legacy records use it."""

_UPGRADES = {"vault_file": ("vault-1.19",), UPGRADED_SOURCE: ("vault-1.19", "vault")}

STATIC_SEAL = f'seal "static" {{\ncurrent_key_id = "one"\ncurrent_key = "{"11" * 32}"\n}}'
TIMEOUT_SECONDS = 300


class RequestFailed(AssertionError):
    def __init__(self, status, text):
        super().__init__(f"{status}: {text}")
        self.status = status


def retry(call):
    """Repeat a call until it returns something without an error."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError, RequestFailed):
            if result := call():
                return result
        time.sleep(0.1)
    return call()


class API:
    """A server's API. `get` and `list` return `data`, or None for a 404; `post` returns the whole body."""

    def __init__(self, address, product):
        self.address, self.product = address, product
        self.token = self.namespace = ""
        self.tls = None

    def with_token(self, token, namespace=None):
        other = copy.copy(self)
        other.token, other.namespace = token, self.namespace if namespace is None else namespace
        return other

    def send(self, method, path, body=None, headers=()):
        """Return the response's bytes. Raises RequestFailed."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        own = {"X-Vault-Token": self.token, "X-Vault-Namespace": self.namespace, "Content-Type": "application/json"}
        headers = {name: value for name, value in (own | dict(headers)).items() if value}
        request = urllib.request.Request(f"{self.address}/v1/{path}", data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS, context=self.tls) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            with error:
                raise RequestFailed(error.code, f"{method} {path}: {error.read()[:1000]}") from None

    def call(self, method, path, body=None, headers=()):
        return json.loads(self.send(method, path, body, headers) or "{}")

    def get(self, path, method="GET"):
        try:
            return self.call(method, path).get("data")
        except RequestFailed as error:
            if error.status != 404:
                raise
        return None

    def list(self, path):
        return self.get(path, "LIST")

    def post(self, path, /, **body):
        return self.call("POST", path, body)

    def delete(self, path):
        return self.call("DELETE", path)

    def status(self, method, path, /, **body):
        """Return the status of an error, or 200 for any success."""
        try:
            self.send(method, path, body or None)
        except RequestFailed as error:
            return error.status
        return 200

    def list_omitted(self, prefix, section="omitted"):
        """Return the report's reasons by path, below a prefix in this namespace. The reference has none."""
        entries = {entry["path"].removeprefix(self.namespace): entry["reason"] for entry in self.report[section]}
        return {path: reason for path, reason in entries.items() if path.startswith(prefix)}


class Source(API):
    """The old server. `stack` owns its processes. Some run Vault 1.1.3 until `upgrade`."""

    def __init__(self, name, directory: Path, stack: ExitStack, storage="", seal=""):
        self.port = free_port()
        super().__init__(f"http://127.0.0.1:{self.port}", name.partition("_")[0])
        self.name, self.directory, self.enter, self._stack = name, directory, stack.enter_context, stack
        self.environment = clean_environment(directory, self.enter(create_offline_environment()))
        self.program = Path(sys.executable).with_name("bao")
        if self.product == "vault":
            self.program = find_program("vault-1.1" if name in _UPGRADES else "vault", "vault")
        self.seal, self.storage, self.settings = seal, storage, ""
        self._tls_port, self._ca = free_port(), trustme.CA()
        self._ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(directory / "tls.pem")
        self._observers = []
        self.around_backup = []
        """Functions that return a context manager, which is left when the backup is taken and the server stopped."""
        if self.product == "openbao":
            self.seal = seal or STATIC_SEAL
            self.settings = "unsafe_allow_api_audit_creation = true"
        elif name == "vault_postgresql":
            self._use_postgresql_and_transit()
        elif name in _UPGRADES:
            self.storage = f'storage "file" {{ path = "{directory}/files" }}'
        self._start("old", self.program, self.storage, self.settings)
        self.keys, self.token = self._initialize()
        if name == "openbao_namespace":
            self.post("sys/namespaces/team")
            self.post("team/sys/namespaces/app")
            self.namespace = "team/app/"

    def with_certificate(self, issued):
        """Return a client of the TLS listener that presents a certificate from `support.samples.certificates`."""
        other = copy.copy(self)
        other.address, other.tls = f"https://127.0.0.1:{self._tls_port}", ssl.create_default_context()
        self._ca.configure_trust(other.tls)
        (self.directory / "client.pem").write_text(issued.pem + issued.key_pem)
        other.tls.load_cert_chain(self.directory / "client.pem")
        return other

    def upgrade(self):
        """Replace Vault 1.1.3 by its successors. Other sources stay as they are."""
        for package in _UPGRADES.get(self.name, ()):
            stop(self._process)
            self.program = find_program(package, "vault")
            self._start("old", self.program)
            self._unseal(self.keys)

    def migrate_seal(self, seal):
        """Migrate from Shamir's seal to another."""
        stop(self._process)
        self.seal = seal
        self._start("old", self.program, self.storage, self.settings)
        for key in self.keys[:2]:
            self._root.post("sys/unseal", key=key, migrate=True)
        retry(lambda: self._root.call("GET", "sys/health"))

    def _use_postgresql_and_transit(self):
        database, transit = self.enter(running_postgres()), self.enter(running_transit_server("strongroom"))
        create_table = 'CREATE TABLE vault_kv_store (parent_path TEXT COLLATE "C" NOT NULL, path TEXT COLLATE "C", key TEXT COLLATE "C", value BYTEA, PRIMARY KEY (path, key))'

        async def prepare():
            connection = await asyncpg.connect(database.url)
            await connection.execute(create_table)
            await connection.close()

        asyncio.run(prepare())
        transit.make_key("seal")
        self.storage = f'storage "postgresql" {{ connection_url = "{database.url}" }}'
        self.seal = f'seal "transit" {{\naddress = "{transit.address}"\ntoken = "{transit.make_token("seal")}"\nkey_name = "seal"\nmount_path = "transit/"\n}}'

    def _configure(self, name, storage, settings=""):
        (self.directory / name).mkdir(exist_ok=True)
        storage = (
            storage
            or f'storage "raft" {{\npath = "{self.directory / name}"\nnode_id = "one"\nperformance_multiplier = 1\n}}'
        )
        cluster = f"127.0.0.1:{free_port()}"
        listener = f'listener "tcp" {{\naddress = "127.0.0.1:{self.port}"\ncluster_address = "{cluster}"\ntls_disable = true\n}}'
        files = f'tls_cert_file = "{self.directory}/tls.pem"\ntls_key_file = "{self.directory}/tls.pem"'
        listener += f'\nlistener "tcp" {{\naddress = "127.0.0.1:{self._tls_port}"\ncluster_address = "127.0.0.1:{free_port()}"\n{files}\n}}'
        addresses = f'api_addr = "{self.address}"\ncluster_addr = "https://{cluster}"\ndisable_mlock = true'
        (self.directory / f"{name}.hcl").write_text(f"{storage}\n{self.seal}\n{listener}\n{addresses}\n{settings}\n")

    def _start(self, name, program, storage=None, settings=""):
        if storage is not None:
            self._configure(name, storage, settings)
        with (self.directory / f"{name}.log").open("ab") as log:
            command = [program, "server", f"-config={self.directory}/{name}.hcl"]
            self._process = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment, cwd=self.directory)
        self._stack.callback(stop, self._process)
        retry(lambda: self._process.poll() is not None or self._root.call("GET", "sys/seal-status"))
        assert self._process.poll() is None, (self.directory / f"{name}.log").read_text()[-2000:]

    @property
    def _root(self):
        return self.with_token(self.token, "")

    def _initialize(self):
        kind = "recovery" if self.seal else "secret"
        response = self._root.post("sys/init", **{f"{kind}_shares": 5, f"{kind}_threshold": 2})
        keys = response.get("recovery_keys") or response["keys"]
        self._unseal(keys)
        return keys, response["root_token"]

    def _unseal(self, keys):
        for key in () if self.seal else keys[-2:]:
            self._root.post("sys/unseal", key=key)
        retry(lambda: self._root.call("GET", "sys/health"))

    def observe_on_hold(self, observe):
        """Return a Future of `observe(server)`, which runs after a restart on hold. The reference has no hold."""
        self._observers.append((observe, Future()))
        return self._observers[-1][1]

    def freeze(self):
        """Take the snapshot if the storage is Raft, stop the server, and return the command's flags for the source."""
        flags = [f"-from-config={self.directory}/old.hcl"] if self.seal or self.storage else []
        with ExitStack() as stack:
            while self.around_backup:
                stack.enter_context(self.around_backup.pop()())
            if not self.storage and self._process.poll() is None:
                (self.directory / "backup.snap").write_bytes(self._root.send("GET", "sys/storage/raft/snapshot"))
            stop(self._process)
        return flags if self.storage else [*flags, f"-from-snapshot={self.directory}/backup.snap"]

    def restore_reference(self):
        """Start the old program on the backup."""
        self.freeze()
        self._start("reference", self.program, self.storage, self.settings)
        if not self.storage:
            snapshot = (self.directory / "backup.snap").read_bytes()
            self.with_token(self._initialize()[1], "").send("POST", "sys/storage/raft/snapshot-force", snapshot)
            retry(
                lambda: (
                    self._root.status("GET", "sys/mounts") == 200
                    if self.seal
                    else self._root.call("GET", "sys/seal-status")["sealed"]
                )
            )
        self._unseal(self.keys)
        return self._hand_over(self.token, {"omitted": [], "changed": []}, is_reference=True)

    def take_over(self, storage="", seal=None):
        """Convert the backup with consent to every omission, start Strongroom, restart it on hold, and activate it.

        By default, the new server has Raft storage and the old server's seal.
        """
        flags = [f"-config={self.directory}/new.hcl", "-format=json", *self.freeze()]
        self.seal = self.seal if seal is None else seal
        settings = f'audit_file_dirs = ["{self.directory}"]\nunsafe_allow_api_audit_creation = true\n'
        self._configure("new", storage, settings + 'enable_unauthenticated_access = ["generate-root"]')
        consents = [f"-omit={entry['path']}" for entry in self._run_command(2, *flags)["omitted"]]
        report = self._run_command(0, *flags, *consents, "-yes")
        self._start("new", BINARY)
        self._unseal(self.keys)
        root = self.with_token(self._generate_root(), "")
        stop(self._process)
        self._start("new", BINARY)
        self._unseal(self.keys)
        assert root.get("sys/takeover")["state"] == "held"
        server = self._hand_over(root.token, report, is_reference=False)
        root.post("sys/takeover/activate")
        return server

    def _run_command(self, code, *flags):
        command = [BINARY, "operator", "takeover", *flags]
        keys = "\n".join(self.keys[:2])
        result = subprocess.run(command, input=keys, capture_output=True, text=True, env=self.environment, check=False)
        assert result.returncode == code, result.stderr
        self.output = result.stdout + result.stderr
        return json.loads(result.stdout)

    def _generate_root(self):
        anonymous = self.with_token("", "")
        attempt = anonymous.post("sys/generate-root/attempt")
        for key in self.keys[2:4]:
            progress = anonymous.post("sys/generate-root/update", key=key, nonce=attempt["nonce"])
        encoded = base64.b64decode(progress["encoded_token"] + "==")
        return bytes(a ^ b for a, b in zip(encoded, attempt["otp"].encode(), strict=True)).decode()

    def _hand_over(self, token, report, is_reference):
        server = self.with_token(token)
        server.report, server.is_reference = report, is_reference
        for observe, future in self._observers:
            settle(future, observe, server)
        return server


def settle(future, function, *arguments):
    """Store a call's result or error, so that it fails only the tests that use it."""
    try:
        future.set_result(function(*arguments))
    except Exception as error:
        future.set_exception(error)
    return future
