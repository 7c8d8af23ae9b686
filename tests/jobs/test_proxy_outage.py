"""An application restarts behind the proxy while the cluster is down, with the files and commands of `proxy.md`."""

import json
import re
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.harness.clients.agents import agent_process
from support.harness.manual import PROJECT, Step, read_steps, run_steps
from support.servers.conda import find_program
from support.servers.server import BINARY, clean_environment

pytestmark = pytest.mark.slow

PAGE = PROJECT / "docs/reference/proxy.md"
READER = 'path "secret/*" { capabilities = ["read", "list"] }'
TEMPORARY_ACCESS_SECONDS = 20


class Host:
    """The application's machine. `directory` stands for `/run/app`."""

    def __init__(self, deployment, directory):
        self.deployment = deployment
        self.directory = directory
        self.socket = directory / "vault.sock"
        self.environment = {"VAULT_ADDR": f"unix://{self.socket}", "VAULT_MAX_RETRIES": "0"}
        (directory / "app").write_text('#!/bin/sh\necho "$PASSWORD,$REGION,$OBSOLETE,$ADDED"\n')
        (directory / "app").chmod(0o755)

    def configure_proxy(self):
        example, cache = re.findall(r"(?s)```hcl\n(.*?)```", PAGE.read_text())
        text = re.sub(r"(?m)^cache .*", cache, example).replace("/run/app", str(self.directory))
        path = self.directory / "proxy.hcl"
        path.write_text(text.replace("https://vault.example.com:8200", self.deployment.balancer.address))
        return path

    def start_application(self, expected_output, flags=""):
        (step,) = read_steps(PAGE, "During an outage")
        command = step.commands.replace("/run/app", str(self.directory)).replace(" -- ", f" {flags} -- ")
        run_steps(
            [Step(command, expected_output)], self.directory, {"PATH": self.deployment.client_environment["PATH"]}
        )

    def run(self, command, token="", binary=BINARY, **variables):
        """Run a command through the proxy, and return its output, or None if it fails."""
        environment = clean_environment(self.directory, {**self.environment, "VAULT_TOKEN": token, **variables})
        result = subprocess.run(
            [binary, *command.split()], env=environment, capture_output=True, text=True, timeout=120, check=False
        )
        return None if result.returncode else result.stdout.strip()

    def read_password(self, **options):
        return self.run("kv get -field=PASSWORD secret/app", **options)

    def render_template(self):
        """Run an agent behind the proxy, with the same token file."""
        contents = json.dumps('{{ with secret "secret/app" }}{{ .Data.data.PASSWORD }}{{ end }}')
        (self.directory / "agent.hcl").write_text(
            f'auto_auth {{ method "token_file" {{ config = {{ token_file_path = "{self.directory}/token" }} }} }}\n'
            f'template {{\n contents = {contents}\n destination = "{self.directory}/rendered"\n}}\n'
        )
        self.run(f"agent -exit-after-auth -config={self.directory}/agent.hcl")
        return (self.directory / "rendered").read_text()


@pytest.fixture
def host(deployment):
    with tempfile.TemporaryDirectory() as directory:  # a socket's path must be short
        yield Host(deployment, Path(directory))


def administer(deployment, *commands):
    """Run commands at the cluster, past the proxy, and return the last one's output."""
    outputs = [deployment.run_cli(*command.split(), stdin=READER).stdout for command in commands]
    return outputs[-1].strip()


def populate(deployment):
    """Create the secrets, and return a token for each client."""
    administer(deployment, "namespace create team", "auth enable userpass")
    for flag in ("", "-namespace=team"):
        administer(deployment, f"secrets enable {flag} -path=secret kv-v2", f"kv put {flag} secret/app PASSWORD=first")
    administer(
        deployment,
        "kv put secret/shared/region REGION=eu",
        "kv put secret/shared/obsolete OBSOLETE=old",
        "write auth/userpass/users/ann password=correct-horse token_policies=bystander",
    )
    flags = dict.fromkeys(("app", "bystander", "revoked", "demoted", "temporary"), "") | {"locked": "-namespace=team"}
    return {
        name: administer(
            deployment, f"policy write {flag} {name} -", f"token create {flag} -policy={name} -field=token"
        )
        for name, flag in flags.items()
    }


def wait_for_reads(deployment, display_name, paths):
    """Wait until the audit log shows that the proxy has read these paths with a token."""

    def list_read_paths():
        lines = [line for node in deployment for line in (node.folder / "logs/audit.log").read_text().split("\n")[:-1]]
        records = [json.loads(line) for line in lines if display_name in line]
        return {record["request"]["path"] for record in records if record["type"] == "response"}

    deployment.wait(lambda: list_read_paths() >= paths, "the proxy has refetched the secrets")


def spend_a_day(deployment, host, tokens):
    """Cause a day's events, during which the application reads nothing."""
    token = host.run("login -token-only -method=userpass username=ann password=correct-horse")
    assert host.read_password(token=token) == "first"
    assert host.run("token revoke -self", token)
    tokens["logged out"] = token
    assert host.run("kv put secret/other VALUE=1", deployment.token)
    assert host.run("policy delete unused", deployment.token)
    administer(
        deployment,
        "kv put secret/app PASSWORD=second",
        "kv delete secret/shared/obsolete",
        "kv put secret/shared/new/key ADDED=new",
        "policy delete demoted",
        "namespace lock team",
        f"token revoke {tokens['revoked']}",
    )
    (host.directory / "token").write_text(
        administer(deployment, "token create -policy=app -display-name=next -field=token")
    )
    administer(deployment, f"token revoke {tokens['app']}")
    names = ("app", "shared/region", "shared/obsolete", "shared/new/key")
    wait_for_reads(deployment, "token-next", {f"secret/data/{name}" for name in names})


def test_application_restarts_in_an_outage_and_ended_access_stays_ended(deployment, host):
    vault = find_program("vault", "vault")
    tokens = populate(deployment)
    (host.directory / "token").write_text(tokens["app"])

    def read_as(name):
        return host.read_password(token=tokens[name], VAULT_NAMESPACE="team" if name == "locked" else "")

    with agent_process(host.configure_proxy(), command="proxy", VAULT_CACERT=str(deployment.ca_file)) as proxy:
        proxy.wait_for(host.socket.exists)
        host.start_application("first,eu,old,")
        deployment.upgrade()
        assert set(map(read_as, tokens)) == {"first"}
        spend_a_day(deployment, host, tokens)
        administer(deployment, f"write sys/policies/acl/temporary policy=- ttl={TEMPORARY_ACCESS_SECONDS}")
        expires_at = time.monotonic() + TEMPORARY_ACCESS_SECONDS
        assert read_as("bystander") == "second"

        for node in deployment.standbys():
            deployment.kill(node)
        (survivor,) = deployment.running()
        deployment.wait(lambda: deployment.health(survivor) == 503, "the quorum is lost")
        host.start_application("second,eu,,new")

        deployment.kill(survivor)
        assert host.run("write secret/data/app data=1", "invalid") is None
        host.start_application("second,eu,,new")
        host.start_application("... second,eu,,new ...", "-watch")
        assert host.read_password(binary=vault) == host.render_template() == "second"
        deployment.wait(lambda: time.monotonic() > expires_at, "the temporary policy has expired")
        with ThreadPoolExecutor(len(tokens)) as threads:
            passwords = dict(zip(tokens, threads.map(read_as, tokens), strict=True))
        assert passwords == dict.fromkeys(tokens) | {"bystander": "second"}
