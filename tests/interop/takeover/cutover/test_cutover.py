"""The documented cutover from three Vault nodes behind HAProxy, while Vault Agent and an hvac application run."""

import json
import shutil
import subprocess
import time
from contextlib import ExitStack, closing
from datetime import datetime
from pathlib import Path

import pytest
from support.harness.clients.agents import agent_process
from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.polling import wait_for
from support.servers.conda import find_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment, create_offline_environment
from support.servers.terraform import Terraform
from support.takeover.cutover import HvacApplication, can_log_in
from support.takeover.servers import API, retry

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]

AGENT_TTL_SECONDS = 90
"""The agent's token and lease must outlast the cutover. The agent renews them after two thirds of this."""


class Site:
    """Vault behind HAProxy, configured by Terraform. `api` goes through HAProxy, as every program does."""

    def __init__(self, directory, stack):
        self.directory, self._enter = directory, stack.enter_context
        self._vault = find_program("vault", "vault")
        self._offline = self._enter(create_offline_environment())
        self.postgres = self._enter(running_postgres())
        options = {"seal": SHAMIR, "tls": "required", "environment": self._offline}
        self.old = self._enter(closing(Cluster(directory / "old", binary=self._vault, **options)))
        self.new = self._enter(closing(Cluster(directory / "new", **options)))
        for old, new in zip(self.old, self.new, strict=True):
            new.port, new.cluster_port = old.port, old.cluster_port
        self.balancer = self._enter(running_haproxy(directory, self.old.tls_endpoints))
        self.old.bootstrap()
        self.new.token, self.new.shares = self.old.token, self.old.shares
        self.api = API(self.balancer.address, "vault").with_token(self.old.token)
        self.api.tls = self.old.create_tls_context()
        retry(lambda: self.api.get("sys/mounts"))
        self.terraform = self._apply_terraform()
        self.api.post("database/rotate-root/shop")
        retry(lambda: self.api.post("kv/data/shop", data={"stage": "vault"}))

    def _apply_terraform(self):
        (directory := self.directory / "terraform").mkdir()
        shutil.copy(Path(__file__).with_name("cutover.tf"), directory)
        ca_file = str(self.old.ca_file)
        provider = {"VAULT_ADDR": self.api.address, "VAULT_TOKEN": self.api.token, "VAULT_CACERT": ca_file}
        terraform = Terraform.initialize(directory, self._offline | provider)
        login = {"address": self.postgres.address, "username": ADMIN, "password": ADMIN_PASSWORD}
        terraform.variables = {"postgresql": login, "agent_ttl": AGENT_TTL_SECONDS}
        terraform.apply()
        return terraform

    def _create_secret_id(self, role):
        return self.api.post(f"auth/approle/role/{role}/secret-id")["data"]["secret_id"]

    def start_application(self):
        arguments = self.api.address, self.old.ca_file, self.postgres, "app", self._create_secret_id("app")
        return self._enter(closing(HvacApplication(*arguments)))

    def start_agent(self):
        (self.directory / "role-id").write_text("agent")
        (self.directory / "secret-id").write_text(self._create_secret_id("agent"))
        shutil.copy(self.old.ca_file, self.directory / "ca.pem")
        config = Path(shutil.copy(Path(__file__).with_name("cutover_agent.hcl"), self.directory))
        return self._enter(agent_process(config, binary=self._vault, VAULT_ADDR=self.api.address, **self._offline))

    def read_agent_file(self, name):
        path = self.directory / name
        return path.read_text() if path.exists() else ""

    def save_snapshot(self):
        snapshot = self.old.root(self.old.leader(), "GET", "sys/storage/raft/snapshot")
        (self.directory / "backup.snap").write_bytes(snapshot.raw)

    def run_takeover(self, exit_code, *flags):
        """Run the command for the first new node, and return the report."""
        node = self.new["n0"]
        (node.folder / "server.hcl").write_text(self.new.configuration(node))
        command = [BINARY, "operator", "takeover", f"-config={node.folder}/server.hcl", "-format=json", *flags]
        result = subprocess.run(
            [*command, f"-from-snapshot={self.directory}/backup.snap"],
            input="\n".join(self.old.shares[1:]),
            env=clean_environment(self.directory, self._offline),
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == exit_code, result.stderr
        return json.loads(result.stdout)

    def cut_over(self):
        """Freeze Vault, convert its snapshot, start the new nodes, and admit the clients again."""
        self.balancer.block_clients()
        self.save_snapshot()
        for node in self.old:
            self.old.kill(node)
        self.run_takeover(0, "-yes")
        for node in self.new:
            self.new.start(node)
            self.new.unseal(node)
        self.new.wait(lambda: self.new.voters() == set(self.new.nodes), "all new nodes vote")
        self.balancer.admit_clients()


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def assert_agent_renders(site, agent, stage):
    """Change the secret, whose template then requests new database credentials."""
    retry(lambda: site.api.post("kv/data/shop", data={"stage": stage}))
    agent.wait_for(lambda: site.read_agent_file("stage").startswith(f"{stage} "))
    _, username, password = site.read_agent_file("stage").split()
    assert can_log_in(site.postgres, username, password)


def assert_agent_renews(site, agent, token, login, since):
    """Wait until the agent has renewed both its first token and its first database lease after a time."""
    lease_id, username, password = login.split()

    def is_renewed(path, **body):
        renewal_time = site.api.post(path, **body)["data"].get("last_renewal")
        return renewal_time and datetime.fromisoformat(renewal_time).timestamp() > since

    while not (is_renewed("auth/token/lookup", token=token) and is_renewed("sys/leases/lookup", lease_id=lease_id)):
        assert time.time() < since + AGENT_TTL_SECONDS, agent.log
        time.sleep(0.5)
    assert (site.read_agent_file("token"), site.read_agent_file("login")) == (token, login)
    assert can_log_in(site.postgres, username, password)


def test_agent_application_and_terraform_keep_working_through_a_cutover_and_a_failover(site):
    application = site.start_application()
    application.wait_for_tasks()
    site.save_snapshot()
    assert site.run_takeover(2)["omitted"] == []
    agent = site.start_agent()
    assert_agent_renders(site, agent, "vault")
    token, login = (wait_for(lambda: site.read_agent_file(name), lambda: agent.log) for name in ("token", "login"))
    assert_agent_renews(site, agent, token, login, since=time.time() - AGENT_TTL_SECONDS / 2)  # it renews on receipt

    site.cut_over()
    cutover_time = time.time()
    assert retry(lambda: site.api.get("sys/takeover"))["state"] == "held"
    application.wait_for_tasks("renew_token", "decrypt")
    assert site.api.status("GET", "database/creds/app") == 200

    site.api.post("sys/takeover/activate")
    application.wait_for_tasks()
    site.terraform.assert_plan_is_empty()
    assert_agent_renders(site, agent, "takeover")
    assert_agent_renews(site, agent, token, login, since=cutover_time)

    site.new.kill(site.new.leader())
    failover_time = time.time()
    application.wait_for_tasks()
    assert_agent_renders(site, agent, "failover")
    site.terraform.assert_plan_is_empty()
    assert_agent_renews(site, agent, token, login, since=failover_time)

    lease_id, username, password = login.split()
    site.api.post("sys/leases/revoke", lease_id=lease_id, sync=True)
    assert not can_log_in(site.postgres, username, password)
    application.wait_for_tasks()
    assert agent.process.poll() is None
