"""The guide's cutover without a failed request: its HAProxy configuration and its script, between real clusters."""

import csv
import json
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, closing
from http.client import HTTPSConnection
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.harness.clients.agents import agent_process
from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.polling import wait_for
from support.servers.conda import find_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment, create_offline_environment, free_port
from support.takeover.catch_up import held_node
from support.takeover.cluster import start_on_hold
from support.takeover.cutover import can_log_in
from support.takeover.servers import API, Source, retry

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]

GUIDE = (Path(__file__).parents[4] / "docs" / "moving.md").read_text().partition("## An outage of seconds")[2]
CONFIGURATION, SCRIPT = re.findall(r"```(?:haproxy|sh)\n(.*?)```", GUIDE, re.DOTALL)[:2]
CREATE_USER = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"""
SOCAT = """import socket, sys
with socket.socket(socket.AF_UNIX) as connection:
    connection.connect(sys.argv[2])
    connection.sendall(sys.stdin.buffer.read())
    print(connection.makefile().read())
"""


class Writer(threading.Thread):
    """Writes, creates and revokes on one keep-alive connection, without retries. Any error ends it."""

    def __init__(self, site, name):
        super().__init__(name=name)
        self._connection = HTTPSConnection("127.0.0.1", site.port, timeout=60, context=site.api.tls)
        self._token = site.api.token
        self.version, self.longest_seconds = 0, 0.0
        self.tokens, self.revoked_tokens, self.errors = [], [], []
        self._is_stopping = threading.Event()
        self.start()

    def _post(self, path, **body):
        start_time = time.monotonic()
        self._connection.request("POST", f"/v1/{path}", json.dumps(body), {"X-Vault-Token": self._token})
        response = self._connection.getresponse()
        text = response.read()
        self.longest_seconds = max(self.longest_seconds, time.monotonic() - start_time)
        assert response.status in {200, 204}, (path, response.status, text)
        return json.loads(text or "{}")

    def run(self):
        try:
            while not self._is_stopping.wait(0.1):
                # Check-and-set fails if the previous acknowledged write is lost.
                self._post(f"kv/data/{self.name}", data={"n": self.version}, options={"cas": self.version})
                self.tokens.append(self._post("auth/token/create", policies=["default"])["auth"]["client_token"])
                if self.version % 2:
                    self._post("auth/token/revoke", token=self.tokens[0])
                    self.revoked_tokens.append(self.tokens.pop(0))
                self.version += 1
        except Exception as error:
            self.errors.append(repr(error))

    def close(self):
        self._is_stopping.set()
        self.join()
        self._connection.close()


class Site:
    """Three Vault nodes and three of ours behind HAProxy. `api` goes through HAProxy."""

    def __init__(self, directory, stack):
        self.directory, self.enter = directory, stack.enter_context
        self.vault = find_program("vault", "vault")
        self.offline = self.enter(create_offline_environment())
        self.postgres = self.enter(running_postgres())
        options = {"seal": SHAMIR, "tls": "required", "environment": self.offline}
        self.old = self.enter(closing(Cluster(directory / "old", binary=self.vault, **options)))
        self.new = self.enter(closing(Cluster(directory / "new", **options)))
        self.admin_socket = self.enter(tempfile.TemporaryDirectory()) + "/haproxy.sock"
        self.old.bootstrap()
        self._start_haproxy()
        self.api = self.connect(f"https://127.0.0.1:{self.port}")
        retry(lambda: self.api.get("sys/mounts"))

    def connect(self, address):
        api = API(address, "vault").with_token(self.old.token)
        api.tls = self.old.create_tls_context()
        return api

    def _start_haproxy(self):
        directory = self.old.folder
        (directory / "vault.pem").write_text((directory / "crt.pem").read_text() + (directory / "key.pem").read_text())
        (file := directory / "guide.cfg").write_text(CONFIGURATION)
        replacements = {"/etc/ssl": str(directory), "/run/haproxy.sock": self.admin_socket, ":8199": f":{free_port()}"}
        for name, cluster in (("old", self.old), ("new", self.new)):
            for number, node in enumerate(cluster, 1):
                replacements[f"{name}{number}:8200"] = f"127.0.0.1:{node.port}"
        self.port = self.enter(running_haproxy(directory, configuration=file, replacements=replacements)).port
        wait_for(Path(self.admin_socket).exists)
        self.wait_for_active_node("old")

    def read_statistics(self):
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile() as output:
            connection.connect(self.admin_socket)
            connection.sendall(b"show stat\n")
            return {(row["# pxname"], row["svname"]): row for row in csv.DictReader(output)}

    def wait_for_active_node(self, cluster_name):
        def list_states():
            return sorted(self.read_statistics()["vault", cluster_name + number]["status"] for number in "123")

        wait_for(lambda: list_states() == ["DOWN", "DOWN", "UP"], list_states)

    def configure_vault(self):
        api = self.api
        api.post("sys/mounts/kv", type="kv", options={"version": "2"})
        api.post("sys/mounts/database", type="database")
        url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{self.postgres.address}/app?sslmode=disable"
        login = {"connection_url": url, "username": ADMIN, "password": ADMIN_PASSWORD, "allowed_roles": "*"}
        api.post("database/config/shop", plugin_name="postgresql-database-plugin", **login)
        for role in ("agent", "vault", "takeover"):
            api.post(f"database/roles/{role}", db_name="shop", creation_statements=CREATE_USER, default_ttl="1h")
        api.post("sys/policies/acl/shop", policy='path "*" { capabilities = ["read"] }')
        api.post("sys/auth/approle", type="approle")
        api.post("auth/approle/role/agent", role_id="agent", token_policies="shop", token_ttl="1h")
        retry(lambda: api.post("kv/data/shop", data={"stage": "vault"}))

    def start_agent(self):
        (self.directory / "role-id").write_text("agent")
        (self.directory / "secret-id").write_text(
            self.api.post("auth/approle/role/agent/secret-id")["data"]["secret_id"]
        )
        shutil.copy(self.old.ca_file, self.directory / "ca.pem")
        config = Path(shutil.copy(Path(__file__).with_name("cutover_agent.hcl"), self.directory))
        return self.enter(agent_process(config, binary=self.vault, VAULT_ADDR=self.api.address, **self.offline))

    def read_file(self, name):
        return (self.directory / name).read_text() if (self.directory / name).exists() else ""

    def run_script(self):
        """Run the guide's script. A few lines of Python stand in for socat."""
        (self.directory / "omit.txt").touch()
        (self.directory / "socat.py").write_text(SOCAT)
        pids = " ".join(str(node.pid) for node in self.old)
        functions = f"""socat() {{ {sys.executable} -S socat.py "$@"; }}
            vault() {{ {self.vault} "$@"; }}
            strongroom() {{ {BINARY} "$@"; }}
            stop_every_vault_node() {{ kill -KILL {pids}; }}
        """
        addresses = {"OLD": self.old.leader().address, "NEW": self.new.standbys()[0].address}
        client = {"VAULT_TOKEN": self.old.token, "VAULT_CACERT": str(self.old.ca_file)}
        return subprocess.run(
            [shutil.which("bash"), "-c", functions + SCRIPT.replace("/run/haproxy.sock", self.admin_socket)],
            cwd=self.directory,
            env=clean_environment(self.directory, self.offline | addresses | client),
            capture_output=True,
            text=True,
            check=False,
        )


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def wait_for_writes(writers):
    versions = [writer.version + 5 for writer in writers]
    wait_for(lambda: all(w.errors or w.version > v for w, v in zip(writers, versions, strict=True)), lambda: versions)
    assert [error for writer in writers for error in writer.errors] == []


def count_failed_requests(site):
    row = site.read_statistics()["vault", "FRONTEND"]
    return int(row["hrsp_4xx"]) + int(row["hrsp_5xx"]) + int(row["hrsp_other"])


def test_cutover_fails_no_request_and_loses_no_write(site):
    site.configure_vault()
    agent = site.start_agent()
    agent.wait_for(lambda: site.read_file("stage").startswith("vault ") and site.read_file("login"))
    agent_token, agent_login = site.read_file("token"), site.read_file("login")
    writers = [site.enter(closing(Writer(site, f"writer{number}"))) for number in range(3)]
    wait_for_writes(writers)
    failures_before = count_failed_requests(site)

    (site.directory / "early.snap").write_bytes(site.api.send("GET", "sys/storage/raft/snapshot"))
    start_on_hold(site.new, site.directory / "early.snap", site.old.shares, site.old.token)
    held = site.connect(site.new.leader().address)
    trial = held.get("database/creds/takeover")
    assert can_log_in(site.postgres, **trial)
    site.api.post("sys/rotate")
    site.wait_for_active_node("new")

    held.post("kv/data/test", data={"written": "on hold"})
    result = site.run_script()
    assert (result.returncode, "sys/takeover/writes/kv/" in result.stderr) == (1, True), result.stderr
    wait_for_writes(writers)  # Vault still serves

    (site.directory / "omit.txt").write_text("sys/takeover/writes/kv/\n")
    result = site.run_script()
    assert result.returncode == 0, result.stderr
    wait_for_writes(writers)
    site.api.post("kv/data/shop", data={"stage": "takeover"})
    agent.wait_for(lambda: site.read_file("stage").startswith("takeover "))
    for writer in writers:
        writer.close()

    assert (count_failed_requests(site), [writer.errors for writer in writers]) == (failures_before, [[]] * 3)
    assert site.api.get("sys/takeover")["state"] == "active"
    assert (site.read_file("token"), site.read_file("login")) == (agent_token, agent_login)
    assert not can_log_in(site.postgres, **trial)
    site.api.post("sys/leases/renew", lease_id=agent_login.split()[0])
    for writer in writers:
        assert site.api.get(f"kv/data/{writer.name}")["metadata"]["version"] == writer.version
        for tokens, status in ((writer.tokens, 200), (writer.revoked_tokens, 403)):
            assert {site.api.with_token(token).status("GET", "auth/token/lookup-self") for token in tokens} == {status}
    print(result.stdout, f"The longest request took {max(writer.longest_seconds for writer in writers):.1f} s.")


@pytest.mark.parametrize("name", ["vault_raft", "openbao_raft"])
async def test_catch_up_with_a_real_source_has_the_report_and_data_of_a_fresh_takeover(name, tmp_path):
    with ExitStack() as stack:
        source = Source(name, tmp_path, stack)
        for path in ("kv", "moved", "gone"):
            source.post(f"sys/mounts/{path}", type="kv", options={"version": "2"})
            for secret in "abc":
                retry(lambda path=path, secret=secret: source.post(f"{path}/data/{secret}", data={"value": "old"}))
        source.post("sys/mounts/pki", type="pki")
        source.post("pki/root/generate/internal", common_name="ca", key_type="ec", ttl="700h")
        source.post("pki/roles/app", allow_any_name=True, key_type="ec", ttl="1h")
        serials = [source.post("pki/issue/app", common_name="a")["data"]["serial_number"] for _ in range(2)]
        kept, revoked = (source.post("auth/token/create", ttl="1h")["auth"]["client_token"] for _ in range(2))
        early = source.send("GET", "sys/storage/raft/snapshot")
        source.post("sys/rotate")
        source.post("kv/data/a", data={"value": "new"})
        source.delete("kv/metadata/b")
        source.delete("sys/mounts/gone")
        source.post("sys/remount", **{"from": "moved", "to": "here"})
        retry(lambda: source.get("here/data/a"))
        source.post("pki/revoke", serial_number=serials[0])
        source.post("auth/token/revoke", token=revoked)
        source.with_token(kept).post("cubbyhole/a", value="late")
        final = source.send("GET", "sys/storage/raft/snapshot")
    reads = [(f"{path}/data/{secret}", None) for path in ("kv", "moved", "here", "gone") for secret in "abc"]
    reads += [*((f"pki/cert/{serial}", None) for serial in serials), ("cubbyhole/a", kept), ("cubbyhole/a", revoked)]
    keys = SimpleNamespace(shares=source.keys[:3], root_token=source.token)
    options = {"now": time.time(), "old_config": [f"{tmp_path}/old.hcl"]}

    async def observe(node):
        return [await node.try_read(*read) for read in reads], node.core.components.takeover_hold.read_report()

    async with (
        held_node(keys, early, tmp_path, **options) as node,
        held_node(keys, final, tmp_path, **options) as fresh,
    ):
        data = await node.catch_up(final)
        assert (data["applied"], await node.read_secret("a")) == (True, "new")
        assert data["reused_records"] >= 5  # an unchanged secret, the certificates and the root token
        assert await observe(node) == await observe(fresh)
